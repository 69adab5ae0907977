"""Runs single unit tests in an instrumented tree, and remembers the results."""

import hashlib
import json
import os
import re
import signal
import subprocess
import tempfile
import threading
import time
from dataclasses import dataclass
from enum import Enum

BUILD = "build/release"
HITS_BYTES = 1 << 17  # as in switch.h
MEMORY_BYTES_MAX = 4 << 30


class Verdict(Enum):
    KILLED = "killed"
    SURVIVED = "survived"
    UNDECIDED = "undecided"  # A test has failed with the mutant, but also without it.


class Interrupted(Exception):
    """No further test may start."""


class Journal:
    """A dictionary that appends each change to a file, so that an interrupted run loses nothing."""

    def __init__(self, path):
        self.path, self.lock = path, threading.Lock()
        data = path.read_bytes() if path.exists() else b""
        complete = data[: data.rfind(b"\n") + 1]
        if complete != data:
            path.write_bytes(complete)
        self.entries = dict(map(json.loads, complete.splitlines()))

    def set(self, key, value):
        with self.lock, self.path.open("a") as file:
            self.entries[key] = value
            file.write(json.dumps([key, value]) + "\n")


@dataclass
class Case:
    """One TEST() with all its rows. Until it is recorded, its times only set generous limits."""

    program: str  # such as tests/raft/test_log
    name: str
    version: str  # identifies the contents of the program's source file
    cpu_s: float = 30
    elapsed_s: float = 100
    hits: frozenset = frozenset()  # the ids of the mutants that it could detect

    def __str__(self):
        return f"{self.program} {self.name}"


def digest(data):
    return hashlib.sha256(data).hexdigest()[:12]


def find_cases(tree, folders):
    cases = []
    for folder in folders:
        for path in sorted(tree.glob(f"tests/{folder}/**/test_*.c")):
            program, source = str(path.relative_to(tree).with_suffix("")), path.read_bytes()
            names = re.findall(r"^TEST\(\s*(\w+)", source.decode(), re.MULTILINE)
            cases += [Case(program, name, digest(source)) for name in names]
    return cases


def execute(tree, case, **variables):
    """Run a case until its first failure. Return whether it passed, its CPU time and its output.

    A mutant may hang or use up all memory, so the limits are a multiple of the case's usual needs.
    """
    timeout_s = int(35 + 5 * case.elapsed_s)
    limits = [f"--cpu={int(3 + 4 * case.cpu_s)}", f"--data={MEMORY_BYTES_MAX}", "--core=0"]
    command = ["prlimit", *limits, "timeout", "-k5", str(timeout_s + 5), f"{BUILD}/{case.program}"]
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        variables |= {
            "CK_RUN_CASE": case.name,
            "CK_EXCLUDE_TAGS": "search slow",  # as in `make check`
            "CK_DEFAULT_TIMEOUT": str(timeout_s),
            "CK_TAP_LOG_FILE_NAME": "-",  # This reports each row as soon as it has ended.
            "WAIT_TIMEOUT_S": "20",
            "OPENSSL_CONF": "/dev/null",
            "TMPDIR": directory,
        }
        process = subprocess.Popen(
            command,
            cwd=tree,
            env=os.environ | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        line = b""
        with process.stdout:
            for line in process.stdout:
                if line.startswith(b"not ok"):
                    os.kill(process.pid, signal.SIGTERM)
                    break
            _, process.returncode, usage = os.wait4(process.pid, 0)
    return process.returncode == 0, usage.ru_utime + usage.ru_stime, line.decode(errors="replace")


class Runner:
    """The results are valid for one instrumented product, which `directory` is named after."""

    def __init__(self, tree, directory):
        directory.mkdir(parents=True, exist_ok=True)
        self.tree = tree
        self.recordings = Journal(directory / "recordings.jsonl")
        self.verdicts = Journal(directory / "verdicts.jsonl")
        self.lock = threading.Lock()
        self.running = []  # the cases that are running now
        self.is_interrupted = False

    def interrupt(self):
        """Start no further case, and return those that are still running."""
        with self.lock:
            self.is_interrupted = True
            return list(self.running)

    def execute(self, case, **variables):
        with self.lock:
            if self.is_interrupted:
                raise Interrupted
            self.running.append(case)
        try:
            return execute(self.tree, case, **variables)
        finally:
            with self.lock:
                self.running.remove(case)

    def record(self, case):
        """Set the times and hits of a case. Return an error if it fails without a mutant."""
        key = f"{case} {case.version}"
        if key not in self.recordings.entries:
            with tempfile.NamedTemporaryFile(dir="/dev/shm") as file:
                file.truncate(HITS_BYTES)
                began = time.monotonic()
                passed, cpu_s, output = self.execute(case, MUTANT_HITS=file.name)
                hits = [match.start() for match in re.finditer(b"\1", file.read())]
            is_excluded = "there is no test" in output
            if not passed and not is_excluded:
                return f"{case} fails without a mutant: {output.strip()}"
            self.recordings.set(key, [cpu_s, time.monotonic() - began, hits if passed else []])
        case.cpu_s, case.elapsed_s, hits = self.recordings.entries[key]
        case.hits = frozenset(hits)
        return None

    def try_case(self, case, mutant):
        """A failure counts only if it repeats, and if the case then passes without the mutant."""

        def passes(number):
            return self.execute(case, MUTANT_ID=str(number))[0]

        if passes(mutant.id) or passes(mutant.id):
            return Verdict.SURVIVED
        return Verdict.KILLED if passes(0) else Verdict.UNDECIDED

    def judge(self, mutant, cases):
        """Run those cases against a mutant that could detect it, and have not been tried yet."""
        cases = [case for case in cases if mutant.id in case.hits]
        saved = self.verdicts.entries.get(str(mutant.id), {})
        if saved.get("killed_by") in map(str, cases):
            return Verdict.KILLED
        survived = set(saved.get("survived", []))
        untried = [case for case in cases if case.version not in survived]
        # The tests of the mutant's own folder are the most likely to detect it.
        folder = f"tests/{os.path.dirname(mutant.file)}/"
        untried.sort(key=lambda case: case.cpu_s * (1 if case.program.startswith(folder) else 5))
        undecided = set()  # These programs are not saved, so the next run tries them again.
        for case in untried:
            verdict = self.try_case(case, mutant)
            if verdict is Verdict.KILLED:
                self.verdicts.set(str(mutant.id), {"killed_by": str(case)})
                return verdict
            if verdict is Verdict.UNDECIDED:
                undecided.add(case.version)
        if untried:
            survived = {case.version for case in cases} - undecided
            self.verdicts.set(str(mutant.id), {"survived": sorted(survived)})
        return Verdict.UNDECIDED if undecided else Verdict.SURVIVED
