"""A web service that is registered for as long as it runs. See also balancer.py.

Usage: python3 service.py NAME
"""

import signal
import sys
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pawl

NAME = sys.argv[1]


class Greeter(BaseHTTPRequestHandler):
    """The work of the service."""

    def do_GET(self) -> None:
        """Respond with the name of this instance."""
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"hello from {NAME}\n".encode())


# After SIGTERM or Ctrl-C the key is deleted immediately; after a crash, within its TTL.
signal.signal(signal.SIGTERM, signal.default_int_handler)
with (
    suppress(KeyboardInterrupt),
    ThreadingHTTPServer(("127.0.0.1", 0), Greeter) as server,
    pawl.connect() as client,
    client.register(f"services/web/{NAME}", f"http://127.0.0.1:{server.server_port}", ttl=5) as key,
):
    key.on_change(lambda is_registered: print("registered:", is_registered, flush=True))
    server.serve_forever()
