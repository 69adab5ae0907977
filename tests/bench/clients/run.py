#!/usr/bin/env python3
"""Compares each client of pawl with its rival, which uses etcd. See ../README.md.

A worker is started as `WORKER LIBRARY URL,...`, with pawlctl's variables for TLS. For each line
`OPERATION PREFIX KEYS BYTES CALLS` of its input, it repeats the operation CALLS times, and prints
"ok". PREFIX has KEYS keys with values of BYTES bytes, and "the key" is PREFIX + "0".

    get, put    read or write the key
    threads     read the key once in each of 16 threads
    prefix      read all keys
    backlog     receive the first KEYS changes under the prefix
    view        open a view of the prefix, and keep it
    change      write the key, and wait until the last view has it
    lock        acquire and release a lock
    take        acquire one more lock, whose name is not in use, and keep it
    release     release the last of these locks
"""

import argparse
import contextlib
import fnmatch
import json
import os
import pathlib
import resource
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

HERE = pathlib.Path(__file__).resolve().parent
TOP = HERE.parents[2]
ETCD_TOOLS = TOP / "build/bench"
sys.dont_write_bytecode = True
sys.path.insert(0, str(TOP / "tests/sdk"))
import cluster as clusters  # noqa: E402

PREFIX = "/registry/größen/東京/production/payments/settlement-workers/instance-"
LIBRARIES = "python asyncio go java node c"
VIEWS = "python asyncio go java node"
ANY = f"{LIBRARIES} json"
LOCK_PHASES = ("take", "keep", "release")
KEEP_S = 7  # It spans two renewals of a lock with the default TTL.


class Data(NamedTuple):
    """What a new cluster is filled with."""

    keys: int
    size: int  # of each value, in bytes
    versions: int = 1  # how often each key is written


class Row(NamedTuple):
    name: str
    clients: str
    operation: str  # of a worker; for ctl, the arguments of the command
    data: Data
    calls: int = 1
    grows: str = "keys"  # what is ten times as large in the second run: keys, size or calls

    def tenfold(self) -> Row:
        if self.grows == "calls":
            return self._replace(calls=10 * self.calls)
        larger = {self.grows: 10 * getattr(self.data, self.grows)}
        return self._replace(data=self.data._replace(**larger))


FEW, MANY, LARGE, HUGE = (
    Data(10, 100),
    Data(5000, 100),
    Data(500, 4000),
    Data(1, 100_000),
)
ROWS = [
    Row("start", LIBRARIES, "start", FEW, grows=""),
    Row("get", ANY, "get", FEW, 100, "calls"),
    Row("put", ANY, "put", FEW, 20, "calls"),
    Row("threads", LIBRARIES, "threads", FEW, 10, "calls"),
    Row("lock", LIBRARIES, "lock", FEW, 5, "calls"),
    Row("locks", LIBRARIES, "locks", FEW, 500, "calls"),
    Row("views", VIEWS, "view", FEW, 30, "calls"),
    Row("prefix-10", ANY, "prefix", FEW, 30, "calls"),
    Row("prefix", ANY, "prefix", MANY),
    Row("prefix-4kb", ANY, "prefix", LARGE),
    Row("backlog", ANY, "backlog", MANY),
    Row("backlog-4kb", ANY, "backlog", LARGE),
    Row("view-change", VIEWS, "change", MANY, 50),
    Row("get-large", ANY, "get", HUGE, 20, "size"),
    Row("put-large", ANY, "put", HUGE, 5, "size"),
    Row("get", "ctl", "get {prefix}0", FEW, 2, "calls"),
    Row("put", "ctl", "put {prefix}0 value", FEW, 2, "calls"),
    Row("prefix", "ctl", "get --prefix {prefix}", MANY),
    Row("hex", "ctl", "get --prefix {prefix} --hex", MANY),
    Row(
        "watch-command",
        "ctl",
        "watch --prefix --rev=1 {prefix} -- echo ran",
        Data(10, 10),
    ),
    Row(
        "old-values",
        "ctl",
        "get --prefix {prefix} --rev={loaded}",
        MANY._replace(versions=2),
    ),
    *(
        Row(name + suffix, "ctl", arguments, data)
        for suffix, data in (("", Data(20_000, 100)), ("-4kb", Data(2000, 4000)))
        for name, arguments in (
            ("save", "snapshot save {scratch}/saved"),
            ("restore", "snapshot restore {backup} --data-dir={scratch}/restored"),
            ("hashkv", "endpoint hashkv"),
        )
    ),
]

# For each client: the worker and the library of pawl's side, and of the rival's.
CLIENTS = {
    "python": (("python", "pawl"), ("python", "pyetcd")),
    "asyncio": (("python", "pawl.aio"), ("python", "aetcd")),
    "go": (("go", "pawl"), ("go", "clientv3")),
    "java": (("java", "pawl"), ("java", "jetcd")),
    "node": (("node", "pawl"), ("node", "etcd3")),
    "c": (("c", "pawl"), ("go", "clientv3")),
    "json": (("python", "http"), ("python", "http")),
}
TRANSACTION_KEYS = 128  # etcd's limit
Times = tuple[float, float, float]  # wall time, and CPU time of client and servers, in seconds
Round = dict[str, Times]  # by the suffix of the row's name, which only a row with phases has


def cpu_time(pid: int) -> float:
    return time.clock_gettime(~pid << 3 | 2)  # This is what clock_getcpuclockid() returns.


def cpu_time_of_ended_children() -> float:
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


class Side:
    """A cluster of pawl or of etcd, with its data and its command-line tools."""

    def __init__(self, cluster: clusters.Cluster, is_tls: bool, ctl: str, utl: str) -> None:
        self.cluster, self.ctl, self.utl = cluster, ctl, utl
        self.urls = ",".join(f"http{'s' * is_tls}://{m.endpoint}" for m in cluster.members)
        self.loaded = 0  # the revision at which each key had been written once

    def load(self, data: Data) -> None:
        self.cluster.wait_until_healthy()
        for version in range(data.versions):
            for first in range(0, data.keys, TRANSACTION_KEYS):
                numbers = range(first, min(first + TRANSACTION_KEYS, data.keys))
                puts = (f"put {PREFIX}{n} {os.urandom(data.size // 2).hex()}\n" for n in numbers)
                response = self.cluster.ctl("txn", "-w", "json", text=f"\n{''.join(puts)}\n\n")
            if version == 0:
                self.loaded = json.loads(response)["header"]["revision"]

    def measure(self, work: Callable[[], None], client_time: Callable[[], float]) -> Times:
        def clocks() -> Times:
            servers = sum(cpu_time(m.process.pid) for m in self.cluster.members)
            return time.perf_counter(), client_time(), servers

        before = clocks()
        work()
        after = clocks()
        return after[0] - before[0], after[1] - before[1], after[2] - before[2]

    def run_command(self, row: Row) -> Round:
        scratch = tempfile.mkdtemp(dir=self.cluster.directory)
        backup = self.cluster.directory / "backup"
        names = {
            "prefix": PREFIX,
            "loaded": self.loaded,
            "scratch": scratch,
            "backup": backup,
        }
        words = [word.format(**names) for word in row.operation.split()]
        # A snapshot needs a single endpoint.
        variables = self.cluster.environment | {"PAWLCTL_ENDPOINTS": self.urls.split(",")[0]}
        environment = {k.replace("PAWLCTL_", "ETCDCTL_"): v for k, v in variables.items()}
        quiet = {
            "env": environment,
            "stdout": subprocess.DEVNULL,
            "stderr": subprocess.DEVNULL,
        }
        if "restore" in words and not backup.exists():
            subprocess.run([self.ctl, "snapshot", "save", backup], check=True, **quiet)

        def run() -> None:
            program = self.utl if "restore" in words else self.ctl
            for _ in range(row.calls):
                subprocess.run([program, *words], check=True, **quiet)

        def watch() -> None:
            with subprocess.Popen([self.ctl, *words], **quiet | {"stdout": subprocess.PIPE}) as p:
                runs = (line for line in p.stdout if line == b"ran\n")
                for _ in range(row.data.keys):
                    next(runs)
                p.terminate()

        times = self.measure(watch if words[0] == "watch" else run, cpu_time_of_ended_children)
        shutil.rmtree(scratch)
        return {"": times}

    @contextlib.contextmanager
    def worker(self, command: list[str], row: Row) -> Iterator[tuple[int, Callable[..., None]]]:
        """Yield the process ID of a new worker, and a function that has it do an operation."""
        pipes = {
            "stdin": subprocess.PIPE,
            "stdout": subprocess.PIPE,
            "encoding": "utf-8",
        }
        with subprocess.Popen([*command, self.urls], env=self.cluster.environment, **pipes) as p:

            def do(operation: str, calls: int) -> None:
                print(operation, PREFIX, *row.data[:2], calls, file=p.stdin, flush=True)
                if p.stdout.readline() != "ok\n":
                    sys.exit(f"{' '.join(command)} failed in the row {row.name}")

            try:
                yield p.pid, do
            finally:
                p.kill()

    @contextlib.contextmanager
    def prepare(self, command: list[str], row: Row) -> Iterator[Callable[[], Round]]:
        """Yield a function that measures one round of a row in a worker."""

        def start() -> None:
            with self.worker(command, row) as (_, do):
                do("get", 1)

        if row.operation == "start":
            yield lambda: {"": self.measure(start, cpu_time_of_ended_children)}
            return
        with self.worker(command, row) as (pid, do):

            def measure(operation: str) -> Times:
                if operation == "keep":
                    return self.measure(lambda: time.sleep(KEEP_S), lambda: cpu_time(pid))
                return self.measure(lambda: do(operation, row.calls), lambda: cpu_time(pid))

            if row.operation == "change":
                do("view", 1)
            if row.operation == "locks":
                yield lambda: {f"-{phase}": measure(phase) for phase in LOCK_PHASES}
            else:
                yield lambda: {"": measure(row.operation)}


def format_cells(ours: list[Times], theirs: list[Times]) -> str:
    pawl, rival = ([statistics.median(c) for c in zip(*t, strict=True)] for t in (ours, theirs))
    cells = [f"{1000 * seconds:.1f}" for seconds in pawl + rival]
    cells += [f"{a / b:.2f}" if b else "-" for a, b in zip(pawl, rival, strict=True)]
    return " | ".join(cells)


def compare(client: str, row: Row, sides: list[Side], work: pathlib.Path, rounds: int) -> str:
    with contextlib.ExitStack() as stack:
        if client == "ctl":
            runs = [lambda side=side: side.run_command(row) for side in sides]
        else:
            runs = [
                stack.enter_context(side.prepare([str(work / worker / "worker"), library], row))
                for side, (worker, library) in zip(sides, CLIENTS[client], strict=True)
            ]
        # The first round warms up connections and compilers.
        samples = [[run() for run in runs] for _ in range(1 + rounds)][1:]
    size = f"{row.calls} x {row.data.keys} x {row.data.size}"
    lines = []
    for phase in samples[0][0]:
        ours, theirs = ([sample[side][phase] for sample in samples] for side in (0, 1))
        lines.append(f"| {client}.{row.name}{phase} | {size} | {format_cells(ours, theirs)} |")
    return "\n".join(lines)


def start_sides(stack: contextlib.ExitStack, data: Data, is_tls: bool, members: int) -> list[Side]:
    sides = []
    pawl = [clusters.BUILD / name for name in ("pawld", "pawlctl", "pawlctl")]
    etcd = [ETCD_TOOLS / name for name in ("etcd", "etcdctl", "etcdutl")]
    for server, ctl, utl in pawl, etcd:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pawl-")))
        cluster = clusters.Cluster(directory, tls=is_tls, size=members, program=server)
        stack.callback(cluster.close)
        sides.append(Side(cluster, is_tls, str(ctl), str(utl)))
    for side in sides:
        side.load(data)
    return sides


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("rows", nargs="*", default=["*"], help="patterns such as 'go.prefix*'")
    parser.add_argument("--tree", type=pathlib.Path, default=TOP, help="a built tree of pawl")
    parser.add_argument("--tls", action="store_true", help="use TLS with client certificates")
    parser.add_argument("--members", type=int, default=1, help="the size of each cluster")
    parser.add_argument("--rounds", type=int, default=3, help="the measurements for each median")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # It also ends the servers.
    tree = options.tree.resolve()
    clusters.BUILD = tree / os.environ.get("B", "build/release")
    work = ETCD_TOOLS / "clients" / str(tree).strip("/").replace("/", "-")

    selected = [
        (client, sized)
        for row in ROWS
        for sized in ([row, row.tenfold()] if row.grows else [row])
        for client in row.clients.split()
        if any(fnmatch.fnmatch(f"{client}.{row.name}", pattern) for pattern in options.rows)
        and not (options.tls and client == "asyncio")
    ]
    if not selected:
        parser.error("no row matches")
    for worker in sorted({name for client, _ in selected for name, _ in CLIENTS.get(client, ())}):
        subprocess.run([HERE / "build", worker, tree, clusters.BUILD, work / worker], check=True)

    print("Times are in ms. The ratios are pawl's times divided by the rival's.\n")
    columns = [f"{a} {b}" for a in ("pawl", "rival", "ratio") for b in ("wall", "client", "server")]
    print(f"| row | calls x keys x bytes | {' | '.join(columns)} |\n|---|{'--:|' * 10}")
    for data in dict.fromkeys(row.data for _, row in selected):
        with contextlib.ExitStack() as stack:
            sides = start_sides(stack, data, options.tls, options.members)
            for client, row in selected:
                if row.data == data:
                    print(compare(client, row, sides, work, options.rounds), flush=True)


if __name__ == "__main__":
    main()
