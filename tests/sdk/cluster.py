"""Three members on a loopback address of their own, and the faults that hit them."""

import base64
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import time
import urllib.request

TOP = pathlib.Path(__file__).resolve().parents[2]
BUILD = TOP / os.environ.get("B", "build/release")
PAWLD = os.environ.get("PAWLD", BUILD / "pawld")
WAIT_TIMEOUT_S = float(os.environ.get("WAIT_TIMEOUT_S", "120"))
NUMBERS = itertools.count()


def until(condition):
    """Wait until condition() is true, and return its value."""
    deadline = time.monotonic() + WAIT_TIMEOUT_S
    delay_s = 0.003
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(delay_s)
        delay_s = min(2 * delay_s, 0.05)
    return value


def clean_environment():
    return {k: v for k, v in os.environ.items() if not k.startswith(("PAWLCTL_", "ETCDCTL_"))}


def example(page, language, heading=""):
    """The first block of that language in a document, or after one of its headings."""
    text = (TOP / page).read_text()
    return re.search(rf"^```{language}\n(.*?)^```", text[text.index(heading) :], re.M | re.S)[1]


def free_addresses(count):
    """Each call gets another host of 127/8, so tests that run side by side do not collide."""
    pid = os.getpid()
    host = f"127.{1 + pid // 256 % 254}.{pid % 256}.{1 + next(NUMBERS) % 254}"
    listeners = [socket.create_server((host, 0)) for _ in range(count)]
    addresses = [listener.getsockname() for listener in listeners]
    for listener in listeners:
        listener.close()
    return addresses


class Member:
    def __init__(self, directory, name, address, peer_address):
        self.name, self.address = name, address
        self.endpoint = "{}:{}".format(*address)
        self.peer_url = "http://{}:{}".format(*peer_address)
        self.data = directory / f"{name}.data"
        self.log = directory / f"{name}.log"
        self.command = self.process = None

    def start(self, *flags):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                [*self.command, *flags], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def kill(self):
        self.process.kill()
        self.process.wait()

    def restart(self):
        self.process.terminate()
        self.process.wait()
        self.start()

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)


class Cluster:
    """With program, the members are those of etcd, which has the same flags."""

    def __init__(self, directory, flags=(), tls=False, size=3, program=PAWLD):
        self.directory = directory
        self.environment = clean_environment()
        addresses = free_addresses(2 * size)
        self.members = [
            Member(directory, f"m{i + 1}", *addresses[2 * i : 2 * i + 2]) for i in range(size)
        ]
        self.endpoints = ",".join(m.endpoint for m in self.members)
        if tls:
            flags = [*flags, *self.create_certificates(addresses[0][0])]
        for m in self.members:
            url = f"{'https' if tls else 'http'}://{m.endpoint}"
            m.command = [
                program,
                f"--name={m.name}",
                f"--data-dir={m.data}",
                f"--listen-client-urls={url}",
                f"--advertise-client-urls={url}",
                f"--listen-peer-urls={m.peer_url}",
                f"--initial-advertise-peer-urls={m.peer_url}",
                "--initial-cluster=" + ",".join(f"{o.name}={o.peer_url}" for o in self.members),
                *flags,
            ]
            m.start()

    def create_certificates(self, host):
        self.ctl("cert", "all", "127.0.0.1", "pawl.test", host)
        self.ctl("cert", "client", "app")
        self.environment |= self.certificate("root")
        return [
            f"--cert-file={self.directory}/server.crt",
            f"--key-file={self.directory}/server.key",
            f"--trusted-ca-file={self.directory}/ca.crt",
            "--client-cert-auth",
        ]

    def certificate(self, user):
        """The variables with which a client presents the certificate of that user."""
        files = {"CACERT": "ca.crt", "CERT": f"{user}.crt", "KEY": f"{user}.key"}
        return {f"PAWLCTL_{k}": str(self.directory / file) for k, file in files.items()}

    def enable_users(self):
        """A user's password is its name. app may use only the keys below app/."""
        for line in (
            "user add root:root",
            "user grant-role root root",
            "user add app:app",
            "role add app",
            "role grant-permission app readwrite app/ --prefix",
            "user grant-role app app",
            "auth enable",
        ):
            self.ctl(*line.split())
        self.environment["PAWLCTL_USER"] = "root:root"

    def run(self, *words, text="", endpoints=None):
        return subprocess.run(
            [BUILD / "pawlctl", *words],
            input=text,
            cwd=self.directory,
            env=self.environment | {"PAWLCTL_ENDPOINTS": endpoints or self.endpoints},
            capture_output=True,
            text=True,
            check=False,
        )

    def ctl(self, *words, text=""):
        """Run pawlctl, past the proxies and the paused members, and return its output."""
        running = [m.endpoint for m in self.members if not is_stopped(m.process)]
        done = self.run(*words, "--command-timeout=60s", text=text, endpoints=",".join(running))
        assert done.returncode == 0, done.stderr
        return done.stdout

    def fetch(self, path, body=None, token="", metadata=()):
        """Send an HTTP request to the first member, and return the text of the response."""
        headers = dict(metadata) | ({"Authorization": token} if token else {})
        request = urllib.request.Request(f"http://{self.members[0].endpoint}/{path}", body, headers)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            return response.read().decode()

    def post(self, path, body, token=""):
        """Call the JSON API of the first member, and return the response."""
        return json.loads(self.fetch(f"v3/{path}", json.dumps(body).encode(), token))

    def has_responded_with(self, code):
        """Has the first member ended any call with this gRPC code?"""
        counter = rf'^grpc_server_handled_total.*grpc_code="{code}".* [1-9]'
        return re.search(counter, self.fetch("metrics"), re.M) is not None

    def pairs(self, *arguments):
        pairs = json.loads(self.ctl("get", *arguments, "-w", "json")).get("kvs", [])
        for pair in pairs:
            pair["value"] = base64.b64decode(pair.get("value", "")).decode()
        return pairs

    def get(self, key):
        return next((pair["value"] for pair in self.pairs(key)), None)

    def queue(self, name):
        """The tokens of the holders and waiters of a lock, in their order."""
        return sorted(pair["create_revision"] for pair in self.pairs(f"{name}/", "--prefix"))

    def set_alarm(self, alarm, is_active):
        action = "ACTIVATE" if is_active else "DEACTIVATE"
        self.post("maintenance/alarm", {"action": action, "alarm": alarm})

    def revision(self):
        return json.loads(self.ctl("get", "any", "-w", "json"))["header"]["revision"]

    def index(self):
        """The highest index of the members' logs."""
        statuses = json.loads(self.ctl("endpoint", "status", "-w", "json"))
        return max(status["Status"]["raftIndex"] for status in statuses)

    def wait_until_healthy(self):
        until(lambda: self.run("endpoint", "health").returncode == 0)

    def leader(self):
        def find():
            rows = [line.split(", ") for line in self.run("endpoint", "status").stdout.split("\n")]
            leaders = [row[0].removeprefix("https://") for row in rows if row[4:5] == ["true"]]
            return next((m for m in self.members if m.endpoint in leaders), None)

        return until(find)

    def restore(self, backup):
        """Replace all members by those of a new cluster at the same addresses."""
        self.close()
        for member in self.members:
            shutil.rmtree(member.data)
            member.start(f"--restore-from={backup}")
            assert member.process.wait() == 0
        for member in self.members:
            member.start()
        self.wait_until_healthy()

    def close(self):
        for member in self.members:
            member.kill()


def is_stopped(process):
    if process is None or process.poll() is not None:
        return process is not None
    return pathlib.Path(f"/proc/{process.pid}/stat").read_text().rsplit(")")[-1].split()[0] == "T"
