"""start_notify.py PID_FILE COMMAND... - start a service as systemd does with Type=notify.

Returns when the service reports that it is ready, and fails if it exits before that.
"""

import os
import select
import socket
import subprocess
import sys
from pathlib import Path

manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
manager.bind("")  # the kernel chooses an abstract address
address = "@" + manager.getsockname()[1:].decode()
service = subprocess.Popen(sys.argv[2:], env=os.environ | {"NOTIFY_SOCKET": address})
Path(sys.argv[1]).write_text(f"{service.pid}\n")

while service.poll() is None:
    has_report = select.select([manager], [], [], 0.1)[0]
    if has_report and b"READY=1" in manager.recv(4096).splitlines():
        sys.exit()
sys.exit(f"the service exited with {service.returncode} before it was ready")
