"""A TCP relay that holds up one request, as a slow network would.

Usage: gate.py PORT TARGET_PORT REGEX N DIRECTORY

The Nth piece of data from clients that matches REGEX is held up. The relay then creates
DIRECTORY/reached, and passes the data on when DIRECTORY/open exists.
"""

import re
import socket
import sys
import threading
import time
from contextlib import suppress
from itertools import count
from pathlib import Path

PORT, TARGET_PORT, REGEX, N, DIRECTORY = sys.argv[1:]
matches = count(1)


def relay(source: socket.socket, sink: socket.socket, has_gate: bool) -> None:
    """Copy one direction of a connection, until it ends."""
    with suppress(OSError):
        while data := source.recv(65536):
            if has_gate and re.search(REGEX.encode(), data) and next(matches) == int(N):
                Path(DIRECTORY, "reached").touch()
                while not Path(DIRECTORY, "open").exists():
                    time.sleep(0.02)
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_WR)


with socket.create_server(("127.0.0.1", int(PORT))) as listener:
    Path(DIRECTORY, "listens").touch()
    while True:
        client, _ = listener.accept()
        server = socket.create_connection(("127.0.0.1", int(TARGET_PORT)))
        for arguments in (client, server, True), (server, client, False):
            threading.Thread(target=relay, args=arguments, daemon=True).start()
