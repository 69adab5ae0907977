#!/usr/bin/python3
"""Measure how long writes pause at one member, for a pair of faults in the script `trial`.

    writer.py ENDPOINT SECONDS

It starts about five puts a second, whether or not earlier ones have returned. The caller sends one
line just before the event, and another one when the event is complete. The measurement ends when a
put succeeds that began after the second line, or SECONDS after that line. It is printed as JSON.
"""

import json
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from itertools import pairwise
from math import inf
from threading import Event, Thread

PUT_INTERVAL_S = 0.19
PUT_TIMEOUT_S = 10


class Writer:
    """A steady load of puts, and the times at which they have succeeded."""

    def __init__(self, endpoint):
        self.endpoint = endpoint
        self.successes = []
        self.event_end = inf
        self.resumed = Event()

    def put(self):
        """Make one put. A failure shows only as a longer gap."""
        start = time.monotonic()
        connection = HTTPConnection(self.endpoint, timeout=PUT_TIMEOUT_S)
        with suppress(OSError, HTTPException), closing(connection):
            connection.request("POST", "/v3/kv/put", b'{"key": "aw=="}')
            if connection.getresponse().status == 200:
                self.successes.append(time.monotonic())
                if start > self.event_end:
                    self.resumed.set()

    def load(self):
        """Start puts forever."""
        while True:
            Thread(target=self.put, daemon=True).start()
            time.sleep(PUT_INTERVAL_S)

    def measure(self, limit_s):
        """Return the longest time without a write, from the start of the event on."""
        Thread(target=self.load, daemon=True).start()
        input()
        start = time.monotonic()
        input()
        self.event_end = time.monotonic()
        resumed = self.resumed.wait(limit_s)
        times = sorted([start, *(t for t in self.successes if t > start), time.monotonic()])
        return {
            "gap_ms": round(1000 * max(b - a for a, b in pairwise(times))),
            "event_ms": round(1000 * (self.event_end - start)),
            "resumed": resumed,
        }


if __name__ == "__main__":
    print(json.dumps(Writer(sys.argv[1]).measure(float(sys.argv[2]))))
