"""What happens to a lock when its process is interrupted, forks or exits."""

import os
import re
import signal
import subprocess
import sys

from conftest import wait_until

import pawl
from pawl.testing import Server


def start(server: Server, name: str, code: str) -> subprocess.Popen[str]:
    endpoint = server.endpoint.replace("127.0.0.1", "localhost")
    head = f"""
import os, signal, sys, threading, pawl
signal.signal(signal.SIGINT, signal.default_int_handler)
client, name = pawl.connect({endpoint!r}, timeout=30), {name!r}
"""
    proxies = dict.fromkeys(("HTTP_PROXY", "http_proxy", "ALL_PROXY"), "http://127.0.0.1:1")
    return subprocess.Popen(
        [sys.executable, "-W", "ignore::DeprecationWarning", "-c", head + code, endpoint],
        env={**os.environ, **proxies, "NO_PROXY": "", "no_proxy": ""},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def test_interrupted_wait_leaves_the_queue(server: Server, client: pawl.Client, name: str) -> None:
    code = """
try:
    client.lock(name, ttl=600)
except KeyboardInterrupt:
    print(len(client.get_prefix(name)))
"""
    with client.lock(name, ttl=600):
        process = start(server, name, code)
        wait_until(lambda: len(client.get_prefix(name)) == 2)
        process.send_signal(signal.SIGINT)
        assert process.communicate()[0] == "1\n"


def test_client_stays_open_for_a_thread_that_outlasts_the_main_thread(
    server: Server, client: pawl.Client, name: str
) -> None:
    code = """
def late():
    threading.main_thread().join()
    with client.lock(name, ttl=600) as lock:
        print(lock.is_held)
threading.Thread(target=late).start()
"""
    assert start(server, name, code).communicate()[0] == "True\n"
    assert not client.get_prefix(name)


def test_exit_leaves_the_lock_of_a_daemon_thread_to_expire(
    server: Server, client: pawl.Client, name: str
) -> None:
    code = """
class Job:
    def __del__(self):  # This runs while Python finalizes, and cannot reach the client's thread.
        for _ in range(100):
            self.lock.release()
            self.client.close()

def work():
    with client.lock(name + "/daemon", ttl=600):
        working.set()
        threading.Event().wait()

working = threading.Event()
client = pawl.connect(sys.argv[1], timeout=2)
job = Job()
job.client, job.lock = client, client.lock(name + "/global", ttl=600)
threading.Thread(target=work, daemon=True).start()
working.wait()
"""
    output = start(server, name, code).communicate(timeout=60)[0]
    assert sorted(re.findall(f"'{name}/(\\w+)'", output)) == ["daemon", "global"]
    assert len(client.get_prefix(name)) == 2


def test_close_in_a_signal_handler_keeps_the_lock_of_its_thread(server: Server, name: str) -> None:
    code = """
other = pawl.connect(sys.argv[1], timeout=2)
signal.signal(signal.SIGTERM, lambda *_: other.close())
lock = other.lock(name, ttl=600)
signal.raise_signal(signal.SIGTERM)
print(lock.is_held, len(client.queue(name)))
lock.release()
print(len(client.queue(name)))
"""
    lines = start(server, name, code).communicate(timeout=60)[0].splitlines()
    assert lines[1:] == ["False 1", "0"]


def test_forked_child_leaves_the_lock_to_its_parent(server: Server, name: str) -> None:
    code = """
with client, client.lock(name, ttl=600) as lock, client.view(name) as view:
    if os.fork() == 0:
        print(lock.is_held)
        for call in (lambda: client.get(name), lambda: view.snapshot):
            try:
                call()
            except pawl.NotApplied as error:
                print(error)
        sys.exit()
    os.wait()
    lock.put(name, "")
    print(lock.is_held)
"""
    assert start(server, name, code).communicate()[0].splitlines() == [
        "False",
        *["the client cannot be used after fork(); create a new one in the child process"] * 2,
        "True",
    ]
