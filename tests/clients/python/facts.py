"""facts.py - what the clients' programs in Python share: facts about a client, each
reported in a line of its own, and the members of the cluster."""

import contextlib
import faulthandler
import hashlib
import os
import subprocess
import sys
import threading
import traceback

ENDPOINTS = [(host, int(port)) for host, port in (
    endpoint.split(":") for endpoint in os.environ["PAWL_ENDPOINTS"].split(","))]
CERTS = os.environ.get("PAWL_CERTS")  # None: no TLS, no users
WAIT_TIMEOUT_S = int(os.environ.get("WAIT_TIMEOUT_S", "300"))
CLIENTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__))) + os.sep
# By default, gRPC shares connections between the clients of a process. While one client waits to
# reconnect to a restarted member, the requests of the others would fail too.
OWN_CONNECTIONS = {"grpc.use_local_subchannel_pool": 1}
FACTS = []
FAILED = []


def fact(text):
    """The function that follows shows that text is true, or raises an exception."""
    def add(function):
        FACTS.append((text, function))
        return function
    return add


def with_users(text):
    """The same, for a cluster with TLS and users; else it is left out."""
    return fact(text) if CERTS else lambda function: function


@contextlib.contextmanager
def reported(text):
    """Reports text as true if the block raises no exception. One that hangs ends the
    program."""
    timer = threading.Timer(WAIT_TIMEOUT_S, hangs, [text])
    timer.daemon = True
    timer.start()
    try:
        yield
        print("ok", text, flush=True)
    except Exception as error:
        traceback.print_exc()
        line = [frame for frame in traceback.extract_tb(error.__traceback__)
                if os.path.abspath(frame.filename).startswith(CLIENTS)][-1]
        why = " ".join(f"{type(error).__name__} {error}".split())
        print(f"not ok {text}: {why} in line {line.lineno}: {line.line}", flush=True)
        FAILED.append(text)
        cluster("restart")
    finally:
        timer.cancel()


def hangs(text):
    faulthandler.dump_traceback()
    print(f"not ok {text}: still not done after {WAIT_TIMEOUT_S} s", flush=True)
    os._exit(1)


def cluster(command):
    """Runs a subcommand of tests/clients/cluster."""
    subprocess.run([os.environ["PAWL_CLUSTER"], command],
                   check=True, stdout=sys.stderr)


def port_of(url):
    return int(url.rsplit(":", 1)[1])


def is_complete_snapshot(data):
    """A snapshot ends with the SHA-256 of what comes before."""
    return len(data) > 32 and hashlib.sha256(data[:-32]).digest() == data[-32:]
