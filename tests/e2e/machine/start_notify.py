"""start_notify.py PID_FILE COMMAND... - start a service as systemd does with Type=notify.

Returns when the service reports that it is ready, and fails if it exits or falls silent first.
"""

import os
import select
import socket
import subprocess
import sys
import time
from pathlib import Path

TIMEOUT_S = 90  # systemd's default; each report of a starting pawld extends it

manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
manager.bind("")  # the kernel chooses an abstract address
address = "@" + manager.getsockname()[1:].decode()
service = subprocess.Popen(sys.argv[2:], env=os.environ | {"NOTIFY_SOCKET": address})
Path(sys.argv[1]).write_text(f"{service.pid}\n")

reported = time.monotonic()
while service.poll() is None:
    if select.select([manager], [], [], 0.1)[0]:
        reported = time.monotonic()
        if b"READY=1" in manager.recv(4096).splitlines():
            sys.exit()
    elif time.monotonic() - reported > TIMEOUT_S:
        service.kill()
sys.exit(f"the service exited with {service.returncode} before it was ready")
