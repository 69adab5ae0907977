"""A TCP proxy between the drivers and one member, which can lose data."""

import contextlib
import re
import socket
import threading
import time

import hpack

HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_HEAD_BYTES = 9
HEADERS_FRAME = 1


class MetadataFilter:
    """Removes the metadata pawl-* from the requests of one connection."""

    def __init__(self):
        self.is_http2 = None
        self.pending = b""
        self.decoder, self.encoder = hpack.Decoder(), hpack.Encoder()

    def __call__(self, data):
        out = b""
        if self.is_http2 is None:
            self.is_http2 = data.startswith(HTTP2_PREFACE)
            if self.is_http2:
                out, data = HTTP2_PREFACE, data[len(HTTP2_PREFACE) :]
        if not self.is_http2:
            return re.sub(rb"(?im)^(grpc-metadata-)?pawl-[^\r\n]*\r\n", b"", data)
        self.pending += data
        while len(self.pending) >= FRAME_HEAD_BYTES:
            end = FRAME_HEAD_BYTES + int.from_bytes(self.pending[:3], "big")
            if len(self.pending) < end:
                break
            frame, self.pending = self.pending[:end], self.pending[end:]
            out += self.rewrite(frame) if frame[3] == HEADERS_FRAME else frame
        return out

    def rewrite(self, frame):
        headers = self.decoder.decode(frame[FRAME_HEAD_BYTES:], raw=True)
        block = self.encoder.encode([h for h in headers if not h[0].startswith(b"pawl-")])
        return len(block).to_bytes(3, "big") + frame[3:FRAME_HEAD_BYTES] + block


class Proxy:
    """The attributes may be changed at any time; reset() closes all connections."""

    def __init__(self, target, address=("127.0.0.1", 0)):
        self.target = target
        self.refuses = False  # new connections are closed at once
        self.drops_responses = False
        self.drops_metadata = False  # on new connections
        self.bytes_per_s = float("inf")  # of the responses on each connection
        self.dropped_bytes = 0
        self.on_request = bytes  # gets and returns the data of requests, on new connections
        self.sockets = set()
        self.forgotten = set()  # sockets that pass on neither data nor their end
        self.listener = socket.create_server(address)
        self.endpoint = "{}:{}".format(*self.listener.getsockname())
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):  # close() ends the loop
            while True:
                client, _ = self.listener.accept()
                threading.Thread(target=self.serve, args=(client,), daemon=True).start()

    def serve(self, client):
        with contextlib.suppress(OSError), client, socket.socket() as server:
            pair = {client, server}
            self.sockets |= pair
            try:
                if self.refuses:
                    return
                server.connect(self.target)
                for end in pair:
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                back = threading.Thread(
                    target=self.pump, args=(server, client, self.response_filter()), daemon=True
                )
                back.start()
                change = MetadataFilter() if self.drops_metadata else self.on_request
                self.pump(client, server, change)
                back.join()
            finally:
                self.sockets -= pair

    def response_filter(self):
        """A connection that has lost a part of its stream delivers nothing more."""
        is_broken = False

        def deliver(data):
            nonlocal is_broken
            if pause := len(data) / self.bytes_per_s:
                time.sleep(pause)
            is_broken = is_broken or self.drops_responses
            self.dropped_bytes += len(data) if is_broken else 0
            return b"" if is_broken else data

        return deliver

    def pump(self, source, sink, change):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if source not in self.forgotten:
                    sink.sendall(change(data))
                else:
                    self.dropped_bytes += len(data)
        if source not in self.forgotten:
            shut(source, sink)

    def reset(self):
        shut(*self.sockets.copy())

    def close(self):
        shut(self.listener)
        self.listener.close()
        self.reset()


class Tunnel(Proxy):
    """A proxy for HTTPS_PROXY. It accepts CONNECT for any host, and always leads to its target."""

    def serve(self, client):
        with client.makefile("rb", buffering=0) as lines:
            self.request = lines.readline().decode()
            while lines.readline().strip():
                pass
        client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        super().serve(client)


def shut(*sockets):
    for end in sockets:
        with contextlib.suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)
