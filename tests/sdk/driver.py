"""A process that uses one library and obeys the commands of README.md."""

import os
import pathlib
import queue
import signal
import subprocess
import threading
import time

from cluster import WAIT_TIMEOUT_S, TOP, clean_environment, is_stopped, until

PROGRAMS = {
    "c": "c/driver",
    "go": "go/driver",
    "java": "java/driver",
    "node": "node/driver",
    "python": "python/driver",
    "asyncio": "python/driver-asyncio",
    "uvloop": "python/driver-uvloop",
}
# The drivers that a run uses, and the directory in which they were built.
NAMES = os.environ.get("DRIVERS", " ".join(PROGRAMS)).split()
DIRECTORY = pathlib.Path(os.environ.get("DRIVERS_DIR", TOP / "build/sdk/drivers"))


class Driver:
    """wrapper is a command that changes the surroundings, and then executes its arguments."""

    def __init__(
        self, program, endpoints, timeout_s=15, environment=None, verbose=True, wrapper=(), stderr=None
    ):
        self.process = subprocess.Popen(
            [*wrapper, DIRECTORY / PROGRAMS.get(program, program), str(int(timeout_s * 1000))],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=stderr,
            env=clean_environment() | {"PAWLCTL_ENDPOINTS": endpoints} | (environment or {}),
            text=True,
            bufsize=1,
        )
        self.name = f"{program} {self.process.pid}"
        self.verbose = verbose
        self.responses = queue.Queue()
        self.received_at = 0.0  # of the last response, by time.perf_counter()
        self.events = []
        self.n_seen = 0  # events that event() has passed
        threading.Thread(target=self.read, daemon=True).start()

    def trace(self, text):
        if self.verbose:
            print(f"{time.monotonic() % 1000:8.3f} {self.name} {text[:300]}")

    def read(self):
        for line in self.process.stdout:
            line, now = line.rstrip("\n"), time.perf_counter()
            self.trace(f"< {line}")
            if line.startswith("event "):
                self.events.append(line.removeprefix("event "))
            else:
                self.responses.put((line, now))
        self.responses.put(("error exited", 0.0))

    def send(self, command):
        self.trace(f"> {command}")
        self.process.stdin.write(command + "\n")

    def receive(self, timeout_s=WAIT_TIMEOUT_S):
        """The next response: its words after "ok", or "error KIND" without the text."""
        line, self.received_at = self.responses.get(timeout=timeout_s)
        if line.startswith("error "):
            return " ".join(line.split()[:2])
        assert line == "ok" or line.startswith("ok "), line
        return line[3:] or "ok"

    def __call__(self, command):
        self.send(command)
        return self.receive()

    def event(self, beginning):
        """Wait for the next event that begins so, and return the rest of it."""

        def find():
            while self.n_seen < len(self.events):
                self.n_seen += 1
                if self.events[self.n_seen - 1].startswith(beginning):
                    return True
            return False

        until(find)
        return self.events[self.n_seen - 1].removeprefix(beginning).strip()

    def all_events(self, beginning):
        """The rest of each event so far that begins so. Different sources have no order."""
        return [e.removeprefix(beginning).strip() for e in self.events if e.startswith(beginning)]

    def wait_until_started(self):
        """The client exists then, but has made no call."""
        self("bulk-stats")

    def wait_for_view(self, pairs):
        while self.event("view").partition(" ")[2] != pairs:
            pass

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)
        until(lambda: is_stopped(self.process))

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def exit(self):
        """End its input, and return its exit status."""
        self.process.stdin.close()
        return self.process.wait(WAIT_TIMEOUT_S)

    def kill(self):
        self.process.kill()
        self.process.wait()
