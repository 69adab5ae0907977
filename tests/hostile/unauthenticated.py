#!/usr/bin/env python3
"""Flood pawld from clients without credentials, while a real client holds a lock.

README.md describes the runs and their oracles.
"""

import argparse
import asyncio
import contextlib
import http.client
import json
import os
import random
import resource
import ssl
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import inputs
from containers import HOST, TIMEOUT_S, Failure, free_ports

# The kernel may charge a thread for work that is not its own, so a few long iterations are
# tolerated. An attack can repeat its input, and causes many.
LONG_ITERATION_MS = 50
LONG_ITERATIONS_MAX = 3
ITERATION_MS_MAX = 500

BURST_INTERVAL_S = 4

PORTS = "client", "peer", "metrics"
TOKEN_KEYS = {
    "simple": None,
    "RS256": "RSA",
    "ES256": "EC -pkeyopt ec_paramgen_curve:P-256",
    "ES512": "EC -pkeyopt ec_paramgen_curve:P-521",
}

# The attacks that once succeeded, by the cluster's transport and its kind of token.
KNOWN_ATTACKS = {
    ("mTLS", "simple"): [
        ("client peer", inputs.hello, {"group": "X25519"}),
        ("client peer", inputs.hello, {"group": "P-521"}),
        ("client peer", inputs.hello, {"group": "ffdhe8192"}),
        ("client peer", inputs.long_hello, {"n_groups": 16000, "n_shares": 6500}),
        ("client peer", inputs.long_hello, {"n_groups": 256, "n_shares": 12900}),
        ("client peer", inputs.chain, {"length": 400}),
        ("client peer", inputs.chain, {"length": 1, "key": "custom curve"}),
        ("client peer", inputs.chain, {"length": 1, "name_parts": 300, "crl_points": 250}),
        ("metrics", inputs.headers, {}),
    ],
    ("plaintext", "simple"): [
        ("peer", inputs.headers, {}),
        ("client", inputs.tokens, {"signature_bytes": 32}),
        ("client", inputs.json_body, {"value": "{}", "n": 49000}),
        ("client", inputs.json_stream, {"n": 1500}),
        ("client", inputs.message, {"n_items": 500000}),
        ("peer", inputs.message, {"n_items": 130000, "path": "/pawl.peer.v1.Peer/Forward"}),
    ],
    ("plaintext", "RS256"): [("client", inputs.tokens, {"signature_bytes": 256})],
    ("TLS", "ES256"): [("client", inputs.tokens, {"signature_bytes": 64})],
}


class Cluster(contextlib.ExitStack):
    """Members with users, a lock holder, and an authenticated connection to each member.

    transport is "plaintext", "TLS", or "mTLS", which includes a cluster secret.
    """

    def __init__(self, build, n_members, transport, token):
        super().__init__()
        print(f"{n_members} members, {transport}, {token} tokens")
        self.build, self.transport, self.token = build, transport, token
        self.scheme = "http" if transport == "plaintext" else "https"
        numbers = iter(free_ports(len(PORTS) * n_members))
        self.members = [{port: next(numbers) for port in PORTS} for _ in range(n_members)]
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.iterations, self.clients, self.headers, self.holder = [], [], {}, None

    def run(self, *command):
        subprocess.run(command, cwd=self.directory, check=True, capture_output=True)

    def spawn(self, *command, **options):
        process = self.enter_context(subprocess.Popen(command, cwd=self.directory, **options))
        self.callback(process.kill)
        return process

    def pawlctl(self, *arguments, members=None):
        ports = [member["client"] for member in members or self.members]
        endpoints = ",".join(f"{self.scheme}://{HOST}:{port}" for port in ports)
        flags = [f"--endpoints={endpoints}", f"--command-timeout={TIMEOUT_S}s"]
        if self.transport != "plaintext":
            flags += ["--cacert=ca.crt", "--cert=root.crt", "--key=root.key"]
        return self.build / "pawlctl", *flags, *arguments

    def flags(self, i):
        peers = [f"http://{HOST}:{m['peer']}" for m in self.members]
        flags = [
            f"--name=m{i}",
            "--bcrypt-cost=4",
            f"--listen-client-urls={self.scheme}://{HOST}:{self.members[i]['client']}",
            f"--listen-metrics-urls=http://{HOST}:{self.members[i]['metrics']}",
            f"--listen-peer-urls={peers[i]}",
            f"--initial-advertise-peer-urls={peers[i]}",
            "--initial-cluster=" + ",".join(f"m{j}={url}" for j, url in enumerate(peers)),
        ]
        if self.transport != "plaintext":
            flags += ["--cert-file=server.crt", "--key-file=server.key"]
        if self.transport == "mTLS":
            flags += ["--trusted-ca-file=ca.crt", "--client-cert-auth"]
            flags += ["--cluster-secret-file=secret"]
        if self.token != "simple":
            flags += [f"--auth-token=jwt,sign-method={self.token},priv-key=jwt.key,ttl=1h"]
        return flags

    def create_credentials(self):
        self.run(self.build / "pawlctl", "cert", "all", HOST)
        self.run(*"openssl rand -out secret -hex 32".split())
        request = "openssl req -x509 -newkey ed25519 -nodes"
        self.run(*f"{request} -subj /CN=issuer -keyout issuer.pem -out issuer.pem".split())
        self.run(*f"{request} -subj /CN=x -keyout x.key -out x.crt -CA issuer.pem".split())
        if self.token != "simple":
            self.run(*f"openssl genpkey -out jwt.key -algorithm {TOKEN_KEYS[self.token]}".split())

    def start(self):
        self.create_credentials()
        env = os.environ | {"LD_PRELOAD": str(self.build / "tests/e2e/preload/iterations.so")}
        for i in range(len(self.members)):
            path = self.directory / f"m{i}.iterations"
            with path.open("w") as out, path.with_suffix(".log").open("w") as log:
                self.spawn(self.build / "pawld", *self.flags(i), env=env, stdout=out, stderr=log)
            self.iterations.append(self.enter_context(path.open()))
        self.run(*self.pawlctl("user", "add", "root:secret"))
        self.run(*self.pawlctl("auth", "enable"))
        for member in self.members:
            self.log_in(member)
        lock = self.pawlctl("--user=root:secret", "lock", "job")
        self.holder = self.spawn(*lock, stdout=subprocess.PIPE)
        self.holder.stdout.readline()

    def log_in(self, member):
        # This waits until the member serves requests.
        self.run(*self.pawlctl("--user=root:secret", "get", "k", members=[member]))
        address = HOST, member["client"]
        if self.transport == "plaintext":
            client = http.client.HTTPConnection(*address, timeout=TIMEOUT_S)
        else:
            tls = self.tls_context("root.crt", "root.key")
            client = http.client.HTTPSConnection(*address, timeout=TIMEOUT_S, context=tls)
        self.clients.append(self.enter_context(contextlib.closing(client)))
        login = self.post(client, "auth/authenticate", name="root", password="secret")
        self.headers["Authorization"] = login["token"]

    def tls_context(self, certificate, key):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname = False
        tls.verify_mode = ssl.CERT_NONE
        tls.set_ciphers("DEFAULT:@SECLEVEL=0")
        tls.load_cert_chain(self.directory / certificate, self.directory / key)
        return tls

    def uses_tls(self, port):
        return port == "peer" or (port == "client" and self.transport != "plaintext")

    def post(self, client, path, **body):
        client.request("POST", "/v3/" + path, json.dumps(body), self.headers)
        response = client.getresponse()
        if response.status != 200:
            raise Failure(f"{path}: {response.read()}")
        return json.load(response)

    def put_for(self, seconds):
        """Put through each member in turn. Return the longest wait, in seconds."""
        end, longest, terms = time.monotonic() + seconds, 0, set()
        while time.monotonic() < end:
            for client in self.clients:
                start = time.monotonic()
                terms.add(self.post(client, "kv/put", key="aw==")["header"]["raft_term"])
                longest = max(longest, time.monotonic() - start)
            time.sleep(0.02)
        if len(terms) > 1:
            raise Failure("there was an election")
        return longest

    def take_iterations_ms(self):
        return [int(line) for file in self.iterations for line in file]


async def read_in_a_burst(reader, transport):
    transport.pause_reading()
    await asyncio.sleep(BURST_INTERVAL_S - time.monotonic() % BURST_INTERVAL_S)
    transport.resume_reading()
    with contextlib.suppress(asyncio.TimeoutError):
        await asyncio.wait_for(reader.read(), BURST_INTERVAL_S / 4)


async def send_repeatedly(port, source, tls, sent, counter):
    while True:
        with contextlib.suppress(OSError):  # the member may close the connection at any time
            reader, writer = await asyncio.open_connection(HOST, port, ssl=tls, local_addr=source)
            try:
                writer.write(sent.data)
                counter[0] += 1
                if sent.reads_in_bursts:
                    await read_in_a_burst(reader, writer.transport)
                else:
                    while await reader.read(65536) and not sent.is_client_hello:
                        pass
            finally:
                writer.transport.abort()
        await asyncio.sleep(0.05)  # otherwise rejected connections use up the local ports


async def flood(cluster, ports, sent, options):
    """Return the longest wait of a put, and the number of connections that sent the input."""
    chain = (cluster.directory / "x.crt").read_text()
    chain += "".join(ssl.DER_cert_to_PEM_cert(der) for der in sent.chain)
    (cluster.directory / "chain.crt").write_text(chain)
    context = None if sent.is_client_hello else cluster.tls_context("chain.crt", "x.key")
    counter, tasks = [0], []
    for i in range(options.connections):
        source = f"127.97.{i % options.addresses // 250}.{i % options.addresses % 250 + 1}", 0
        for member in cluster.members:
            for port in ports:
                tls = context if cluster.uses_tls(port) else None
                sender = send_repeatedly(member[port], source, tls, sent, counter)
                tasks.append(asyncio.create_task(sender))
    try:
        return await asyncio.to_thread(cluster.put_for, options.seconds), counter[0]
    finally:
        for task in tasks:
            task.cancel()


def attack(cluster, ports, kind, arguments, options):
    print(f"  {ports}: {kind.__name__} {arguments}")
    cluster.take_iterations_ms()
    # Failed handshakes can leave errors in OpenSSL's per-thread queue, which must not reach the
    # connections of the real client.
    with ThreadPoolExecutor() as thread:
        attackers = flood(cluster, ports.split(), kind(**arguments), options)
        wait_s, n_sent = thread.submit(asyncio.run, attackers).result()
    cluster.put_for(0.1)  # the members also have to close the connections
    iterations_ms = cluster.take_iterations_ms()
    longest_ms = max(iterations_ms, default=0)
    n_long = sum(ms > LONG_ITERATION_MS for ms in iterations_ms)
    print(f"    sent {n_sent} times; longest iteration {longest_ms} ms, put {wait_s * 1000:.0f} ms")
    if cluster.holder.poll() is not None:
        raise Failure("the holder has lost its lock")
    if longest_ms > ITERATION_MS_MAX or n_long > LONG_ITERATIONS_MAX:
        raise Failure(f"{n_long} iterations took more than {LONG_ITERATION_MS} ms of CPU time")


def run_known_attacks(options):
    for (transport, token), attacks in KNOWN_ATTACKS.items():
        with Cluster(options.build, options.members, transport, token) as cluster:
            cluster.start()
            for known in attacks:
                attack(cluster, *known, options)
    return sum(map(len, KNOWN_ATTACKS.values()))


def run_seed(seed, options):
    print(f"seed {seed}: ", end="")
    rng = random.Random(seed)
    transport, token = rng.choice(["plaintext", "TLS", "mTLS"]), rng.choice(list(TOKEN_KEYS))
    with Cluster(options.build, options.members, transport, token) as cluster:
        cluster.start()
        for kind in rng.sample(list(inputs.CHOICES), len(inputs.CHOICES)):
            arguments = {name: rng.choice(values) for name, values in inputs.CHOICES[kind].items()}
            attack(cluster, " ".join(rng.sample(PORTS, 2)), kind, arguments, options)


def run_seeds(options):
    end = time.monotonic() + options.search_seconds
    n = 0
    while n == 0 or time.monotonic() < end:
        run_seed(options.seed + n, options)
        n += 1
    return n


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=lambda path: Path(path).resolve())
    parser.add_argument("seed", type=int, nargs="?", help="default: run the known attacks")
    parser.add_argument("search_seconds", type=int, nargs="?", default=0, help="for more seeds")
    parser.add_argument("--members", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=1.5, help="duration of each flood")
    parser.add_argument("--connections", type=int, default=100, help="to each attacked port")
    parser.add_argument("--addresses", type=int, default=50, help="from which they come")
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    os.environ["OPENSSL_CONF"] = os.devnull
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    n = run_known_attacks(options) if options.seed is None else run_seeds(options)
    print(f"{n} passed, 0 failed")


if __name__ == "__main__":
    main()
