"""A balancer that redirects each request to the next running instance of service.py.

Usage: python3 balancer.py, and then curl -L with the URL that it prints
"""

import itertools
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pawl

turns = itertools.count()


class Balancer(BaseHTTPRequestHandler):
    """The list of instances is in memory, so a request needs no call to pawl."""

    def do_GET(self) -> None:
        """Choose an instance. During an outage of pawl, use the last known list."""
        if since := instances.stale_since:
            self.log_message("the list of instances is from %s", since)
        if urls := [pair.text for pair in instances.snapshot.values()]:
            self.send_response(307)
            self.send_header("Location", f"{urls[next(turns) % len(urls)]}/{self.path.lstrip('/')}")
            self.end_headers()
        else:
            self.send_error(503, "no instance is registered")


with (
    pawl.connect() as client,
    client.view("services/web/") as instances,
    ThreadingHTTPServer(("127.0.0.1", 0), Balancer) as server,
):
    print(f"http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()
