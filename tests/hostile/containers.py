#!/usr/bin/env python3
"""Attack pawld, in a small cgroup, with clients that stop in the middle of a protocol.

    containers.py BUILD                 the attacks that once succeeded
    containers.py BUILD SEED [SECONDS]  one seed, or the seeds from this one on

README.md describes the runs and their oracles.
"""

import base64
import contextlib
import http.client
import json
import random
import re
import resource
import shlex
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from pathlib import Path

MIB = 1 << 20
HOST = "127.0.0.1"
TIMEOUT_S = 60
DATA, HEADERS, SETTINGS, PING, WINDOW_UPDATE, CONTINUATION = 0, 1, 4, 6, 8, 9
END_STREAM, END_HEADERS = 1, 4


class Failure(Exception):
    """An oracle has found a fault."""


def pieces(data):
    return [data[i : i + 16000] for i in range(0, len(data), 16000)]


def frame(kind, flags, stream, payload):
    head = len(payload).to_bytes(3, "big") + bytes([kind, flags])
    return head + stream.to_bytes(4, "big") + payload


def hpack_string(text):
    if len(text) < 127:
        return bytes([len(text)]) + text
    n = len(text) - 127
    return bytes([127, n & 127 | 128, n >> 7 & 127 | 128, n >> 14]) + text


def call(stream, path, message=b"", fields=b"", ends=False):
    """Return the frames of a gRPC request."""
    block = b"\x83\x86\x04" + hpack_string(path) + b"\x0f\x10\x10application/grpc"
    parts = pieces(block + fields)
    out = b""
    for i, part in enumerate(parts):
        flags = END_HEADERS if i == len(parts) - 1 else 0
        out += frame(CONTINUATION if i else HEADERS, flags, stream, part)
    for part in pieces(len(message).to_bytes(5, "big") + message):
        out += frame(DATA, 0, stream, part)
    return out + (frame(DATA, END_STREAM, stream, b"") if ends else b"")


def conversations(port):
    """Return the conversations of clients, by name. An attack sends only a part of one."""
    window = (1 << 30).to_bytes(4, "big")
    h2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, b"\0\4" + window)
    h2 += frame(WINDOW_UPDATE, 0, 0, window)
    read = b"/etcdserverpb.KV/Range"
    path = b"/pawl.peer.v1.Peer/Raft" if port == "peer" else read
    hello = b"\1" + (131000).to_bytes(3, "big") + bytes(131000)
    long_field = b"\0" + 2 * hpack_string(b"a" * 60000)
    repeated_field = b"\x40\1a" + hpack_string(b"a" * 3900) + b"\xbe" * 15
    login = b"\x0a\4root\x12\1x"
    post = b"POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: 500000\r\n\r\n"

    def calls(n, *args, **options):
        return h2 + b"".join(call(2 * i + 1, *args, **options) for i in range(n))

    return {
        "idle": b"",
        "large hello": b"".join(
            b"\x16\3\1" + len(p).to_bytes(2, "big") + p for p in pieces(hello)
        ),
        "preface": h2,
        "pings": h2 + frame(PING, 0, 0, bytes(8)) * 900,
        "long header": calls(1, path, fields=long_field)[:-20],
        "long header after a call": calls(1, path) + call(3, path, fields=long_field)[:-20],
        "repeated header": calls(25, path, fields=repeated_field),
        "long path": calls(4, b"\x80" * 50000),
        "one call": calls(1, path),
        "open calls": calls(500, path),
        "large message": calls(1, path, bytes(250000)),
        "logins": calls(20, b"/etcdserverpb.Auth/Authenticate", login, ends=True),
        "unread values": calls(40, read, b"\x0a\3big", ends=True),
        "HTTP/1 target": b"GET /" + b"a" * 65000,
        "HTTP/1 headers": b"GET / HTTP/1.1\r\n" + b"a: b\r\n" * 1900,
        "HTTP/1 body": post + b'{"key":"' + b"A" * 400000,
        "unread pages": b"GET /ui/style.css HTTP/1.1\r\nHost: h\r\n\r\n" * 8000,
    }


class Cgroup:
    """A memory cgroup of v1 or v2. Raises OSError if it cannot be created."""

    def __init__(self, name, limit):
        self.limit = limit
        self.v1 = re.search(r":memory:(.*)", Path("/proc/self/cgroup").read_text())
        # In v2, only the root can have both processes and limited children.
        self.path = Path("/sys/fs/cgroup", "memory" + self.v1[1] if self.v1 else "", name)
        self.path.mkdir()
        try:
            if self.v1:
                self.write("limit_in_bytes", limit)
                self.write("swappiness", 0)
                self.write("kmem.tcp.limit_in_bytes", 4 * limit)  # starts the count
            else:
                self.write("max", limit)
                self.write("swap.max", 0)
        except OSError:
            self.path.rmdir()
            raise

    def write(self, name, value):
        with (self.path / f"memory.{name}").open("r+") as file:
            file.write(str(value))

    def read(self, name):
        return (self.path / f"memory.{name}").read_text()

    def used(self):
        """Return the bytes of the heap and the socket buffers."""
        stat = dict(line.split() for line in self.read("stat").splitlines())
        if self.v1:
            return int(stat["rss"]) + int(self.read("kmem.tcp.usage_in_bytes"))
        return int(stat["anon"]) + int(stat["sock"])


def free_ports(n):
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(socket.create_server((HOST, 0))) for _ in range(n)]
        return [server.getsockname()[1] for server in servers]


class Member(contextlib.ExitStack):
    """A pawld with one honest client. mode is "open", "users" or "starting"."""

    def __init__(self, build, mib, uses_tls, mode):
        super().__init__()
        print(f"{mib} MiB, {'TLS' if uses_tls else 'clear text'}, {mode}")
        self.build, self.limit, self.uses_tls, self.mode = build, mib * MIB, uses_tls, mode
        self.ports = dict(zip(("client", "peer", "metrics"), free_ports(3)))
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.directory = self.cgroup = self.process = self.client = None
        self.headers = {}
        self.peak = 0

    def start(self, needs_cgroup):
        # Files in /dev/shm would count as memory of the member.
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(dir=self.build)))
        certify = [self.build / "pawlctl", "cert", "all", HOST]
        subprocess.run(certify, cwd=self.directory, check=True, capture_output=True)
        self.tls.check_hostname = False
        self.tls.verify_mode = ssl.CERT_NONE
        self.tls.load_cert_chain(self.directory / "root.crt", self.directory / "root.key")
        try:
            self.cgroup = Cgroup(self.directory.name, self.limit)
            self.callback(self.cgroup.path.rmdir)
            enter = f"echo $$ >{shlex.quote(str(self.cgroup.path))}/cgroup.procs"
        except OSError as error:
            if needs_cgroup:
                raise
            print(f"the limit is RLIMIT_DATA, which does not count sockets: {error}")
            enter = f"ulimit -s 1024 -d {self.limit >> 10}"
        command = ["bash", "-c", enter + ' && exec "$0" "$@" 2>log', self.build / "pawld"]
        self.process = subprocess.Popen(command + self.flags(), cwd=self.directory)
        self.callback(self.process.wait)
        self.callback(self.process.kill)
        self.wait_until_ready()
        if self.mode != "starting":
            self.log_in()

    def flags(self):
        scheme = "https" if self.uses_tls else "http"
        peer = f"http://{HOST}:{self.ports['peer']}"
        absent = f",b=http://{HOST}:1" if self.mode == "starting" else ""
        return [
            "--name=a",
            "--bcrypt-cost=4",
            f"--listen-client-urls={scheme}://{HOST}:{self.ports['client']}",
            f"--listen-metrics-urls={scheme}://{HOST}:{self.ports['metrics']}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=a={peer}{absent}",
        ] + (["--cert-file=server.crt", "--key-file=server.key"] if self.uses_tls else [])

    def wait_until_ready(self):
        end = time.monotonic() + TIMEOUT_S
        while time.monotonic() < end:
            self.check_memory()
            with contextlib.suppress(OSError):
                if self.health("client") == 200 or self.mode == "starting":
                    return
            time.sleep(0.05)
        raise Failure("the member does not start")

    def connect(self, port):
        address = HOST, self.ports[port]
        if self.uses_tls:
            return http.client.HTTPSConnection(*address, timeout=TIMEOUT_S, context=self.tls)
        return http.client.HTTPConnection(*address, timeout=TIMEOUT_S)

    def health(self, port):
        with contextlib.closing(self.connect(port)) as connection:
            connection.request("GET", "/health")
            return connection.getresponse().status

    def post(self, connection, path, **body):
        connection.request("POST", "/v3/" + path, json.dumps(body), self.headers)
        response = connection.getresponse()
        if response.status != 200:
            raise Failure(f"{path}: {response.read()}")
        return json.load(response)

    def log_in(self):
        client = self.client = self.connect("client")
        self.callback(client.close)
        self.post(client, "kv/put", key="Ymln", value=base64.b64encode(bytes(30000)).decode())
        if self.mode == "users":
            self.post(client, "auth/user/add", name="root", password="secret")
            self.post(client, "auth/user/grant", user="root", role="root")
            self.post(client, "auth/enable")
            login = self.post(client, "auth/authenticate", name="root", password="secret")
            self.headers["Authorization"] = login["token"]

    def check_memory(self):
        if self.process.poll() is not None:
            log = (self.directory / "log").read_text()[-1000:]
            raise Failure(f"the member has ended with status {self.process.returncode}\n{log}")
        self.peak = max(self.peak, self.cgroup.used() if self.cgroup else 0)
        # The client memory budget is a quarter. Another half allows for freed pages and bursts.
        if self.peak > self.limit * 3 // 4:
            raise Failure(f"with its sockets, the member uses {self.peak // MIB} MiB")

    def check_service(self):
        self.health("client")
        self.health("metrics")
        if self.client:
            self.post(self.client, "kv/put", key="YQ==")
            with contextlib.closing(self.connect("client")) as new_client:
                self.post(new_client, "kv/range", key="YQ==")


def encrypt(member, caller, data, flights):
    """Send up to this many flights of the handshake. Return the bytes that follow."""
    received, output = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = member.tls.wrap_bio(received, output)
    while True:
        try:
            session.do_handshake()
        except ssl.SSLWantReadError:
            if flights == 0:
                return output.read()
            caller.sendall(output.read())
            if not received.write(caller.recv(65536)):
                raise ConnectionResetError from None
        else:
            if flights > 1:
                caller.sendall(output.read())
                session.write(data)
            return output.read()


def attack(member, port, name, count, part=0.995, flights=2, addresses=1, leaves=False):
    """Open count connections. Each sends a part of a conversation, and reads nothing."""
    print(f"  {port} port, {name}: {count=} {part=:.3f} {flights=} {addresses=} {leaves=}")
    text = conversations(port)[name]
    uses_tls = (member.uses_tls or port == "peer") and name not in ("idle", "large hello")
    member.peak = 0
    with contextlib.ExitStack() as callers:
        for i in range(count):
            caller = callers.enter_context(socket.socket())
            caller.settimeout(TIMEOUT_S)
            caller.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            caller.bind((f"127.98.{i % addresses // 250}.{i % addresses % 250 + 1}", 0))
            with contextlib.suppress(OSError):  # the member may close any of them
                caller.connect((HOST, member.ports[port]))
                data = encrypt(member, caller, text, flights) if uses_tls else text
                caller.setblocking(False)
                caller.send(data[: int(part * len(data))])
                if leaves:
                    caller.shutdown(socket.SHUT_WR)
            if i % 20 == 0:
                member.check_memory()
            if i % 500 == 499:
                member.check_service()
        for _ in range(10):
            member.check_service()
            member.check_memory()
    print(f"    at most {member.peak // MIB} MiB")


def run_known_attacks(build):
    with Member(build, 128, False, "open") as member:
        member.start(needs_cgroup=False)
        attack(member, "peer", "large hello", 1000)
        attack(member, "client", "long header after a call", 1500)
        attack(member, "client", "large message", 1000, part=0.001)
        attack(member, "client", "unread values", 500, addresses=100)
        attack(member, "client", "unread values", 3500, addresses=100, leaves=True)
    with Member(build, 128, True, "users") as member:
        member.start(needs_cgroup=False)
        attack(member, "client", "large hello", 1500)
    with Member(build, 128, False, "users") as member:
        member.start(needs_cgroup=False)
        attack(member, "client", "one call", 1000, addresses=1000)
        attack(member, "client", "unread pages", 1000)
    with Member(build, 128, True, "starting") as member:
        member.start(needs_cgroup=False)
        attack(member, "metrics", "large hello", 1500)


def run_seed(build, seed):
    print(f"seed {seed}: ", end="")
    rng = random.Random(seed)
    mode = rng.choice(["open", "open", "users", "users", "starting"])
    with Member(build, rng.choice([128, 256]), rng.random() < 0.5, mode) as member:
        member.start(needs_cgroup=True)
        for _ in range(6):
            port = rng.choice(["client", "client", "client", "peer", "metrics"])
            attack(
                member,
                port,
                rng.choice(list(conversations(port))),
                count=rng.choice([500, 1500, 3000]),
                part=rng.choice([1, 0.995, rng.random()]),
                flights=rng.choice([0, 1, 2, 2, 2, 2]),
                # Without users, each client with a distinct address has the same rights
                # as the honest client, and may replace it while it is idle.
                addresses=rng.choice([1, 10, 100 if mode == "open" else 3000]),
                leaves=rng.random() < 0.2,
            )


def main(build, seed=None, seconds=0):
    sys.stdout.reconfigure(line_buffering=True)
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    build = Path(build).resolve()
    if seed is None:
        run_known_attacks(build)
        return
    end = time.monotonic() + int(seconds)
    n = 0
    while n == 0 or time.monotonic() < end:
        run_seed(build, int(seed) + n)
        n += 1
    print(f"{n} passed, 0 failed")


if __name__ == "__main__":
    main(*sys.argv[1:])
