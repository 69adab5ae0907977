"""A TCP proxy between the drivers and one member, which can lose data."""

import contextlib
import ctypes
import itertools
import math
import queue
import re
import socket
import struct
import threading
import time

import hpack

HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_HEAD_BYTES = 9
DATA_FRAME, HEADERS_FRAME, SETTINGS_FRAME, PING_FRAME = 0, 1, 4, 6
ACK = END_STREAM = 1
END_HEADERS = 4
SO_ATTACH_FILTER = 26
DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))  # BPF for "return 0"


def frame_of(kind, flags, stream, payload=b""):
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def take_frames(pending):
    """Remove the whole frames of HTTP/2 from a bytearray, and yield them."""
    while len(pending) >= (end := FRAME_HEAD_BYTES + int.from_bytes(pending[:3], "big")):
        frame = bytes(pending[:end])
        del pending[:end]
        yield frame


class MetadataFilter:
    """Removes the metadata pawl-* from the requests of one connection."""

    def __init__(self):
        self.is_http2 = None
        self.pending = bytearray()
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
        for frame in take_frames(self.pending):
            out += self.rewrite(frame) if frame[3] == HEADERS_FRAME else frame
        return out

    def rewrite(self, frame):
        headers = self.decoder.decode(frame[FRAME_HEAD_BYTES:], raw=True)
        block = self.encoder.encode([h for h in headers if not h[0].startswith(b"pawl-")])
        return len(block).to_bytes(3, "big") + frame[3:FRAME_HEAD_BYTES] + block


class Requests:
    """Splits the requests of one connection into pieces, and appends their names to a list.

    A name is the last word of the path in lower case, such as "put", "subscribe" or "version".
    """

    def __init__(self, names):
        self.names = names
        self.is_http2 = None
        self.pending = bytearray()
        self.decoder = hpack.Decoder()
        self.name_of_stream = {}  # HTTP/1.1 has only the stream 0

    def begin(self, stream, path):
        self.name_of_stream[stream] = path.rsplit("/")[-1].lower()
        self.names.append(self.name_of_stream[stream])

    def split(self, data):
        """Yield (name, piece). A piece without a name must not be overtaken by any other."""
        if self.is_http2 is None:
            self.is_http2 = data.startswith(HTTP2_PREFACE)
            if self.is_http2:
                yield None, HTTP2_PREFACE
                data = data[len(HTTP2_PREFACE) :]
        if not self.is_http2:
            if line := re.match(rb"(?:GET|POST) (\S+) HTTP/1", data):
                self.begin(0, line[1].decode())
            yield self.name_of_stream[0], data
            return
        self.pending += data
        for frame in take_frames(self.pending):
            kind, _, stream = struct.unpack_from(">BBI", frame, 3)
            if kind == HEADERS_FRAME:
                self.begin(stream, dict(self.decoder.decode(frame[FRAME_HEAD_BYTES:]))[":path"])
            yield self.name_of_stream[stream] if kind == DATA_FRAME else None, frame


class Delays:
    """Passes on the requests of one connection, each after the delay that the proxy has for it."""

    def __init__(self, proxy, sink):
        self.proxy, self.sink = proxy, sink
        self.requests = Requests(proxy.requests)
        self.pieces = queue.PriorityQueue()
        self.numbers = itertools.count()
        self.has_news = threading.Event()
        threading.Thread(target=self.deliver, daemon=True).start()

    def __call__(self, data):
        for name, piece in self.requests.split(data):
            delay_s = self.proxy.latency_s + self.proxy.delays_s.get(name, 0)
            if delay_s < math.inf:
                self.pieces.put((time.monotonic() + delay_s, next(self.numbers), piece))
        self.has_news.set()
        return b""

    def deliver(self):
        with contextlib.suppress(OSError):
            while self.sink.fileno() >= 0:
                self.has_news.clear()
                wait_s = self.pieces.queue[0][0] - time.monotonic() if self.pieces.queue else 1
                if wait_s > 0:
                    self.has_news.wait(wait_s)
                else:
                    self.sink.sendall(self.pieces.get()[2])


def respond_as_web_server(client, status, names):
    """Respond to each request with that status and a page, in HTTP/1.1 or HTTP/2."""
    page, requests = b"<html>no route</html>\n", Requests(names)
    headers = [(":status", str(status)), ("content-type", "text/html")]
    encoder = hpack.Encoder()
    while data := client.recv(65536):
        for _, piece in requests.split(data):
            if not requests.is_http2:
                if piece.startswith((b"GET /", b"POST /")):
                    head = f"HTTP/1.1 {status} No\r\nContent-Length: {len(page)}\r\n\r\n"
                    client.sendall(head.encode() + page)
                continue
            kind, flags, stream = struct.unpack_from(">BBI", piece, 3)
            if piece == HTTP2_PREFACE:
                client.sendall(frame_of(SETTINGS_FRAME, 0, 0))
            elif kind == SETTINGS_FRAME and not flags & ACK:
                client.sendall(frame_of(kind, ACK, 0))
            elif kind == PING_FRAME and not flags & ACK:
                client.sendall(frame_of(kind, ACK, 0, piece[FRAME_HEAD_BYTES:]))
            elif kind == HEADERS_FRAME:
                client.sendall(frame_of(kind, END_HEADERS, stream, encoder.encode(headers)))
                client.sendall(frame_of(DATA_FRAME, END_STREAM, stream, page))


class Proxy:
    """The attributes may be changed at any time; reset() closes all connections."""

    def __init__(self, target, address=("127.0.0.1", 0)):
        self.target = target
        self.rejects = False  # new connections are closed at once
        self.n_rejected = 0
        self.drops_responses = False
        self.drops_metadata = False  # on new connections
        self.bytes_per_s = float("inf")  # of the responses on each connection
        self.dropped_bytes = 0
        self.on_request = bytes  # gets and returns the data of requests, on new connections
        self.status = None  # of a web server that responds instead, on new connections
        self.reads_requests = False  # on new connections without TLS; the next three need it
        self.requests = []  # their names: see Requests
        self.latency_s = 0  # of all requests
        self.delays_s = {}  # of the requests with a name; math.inf drops them
        self.sockets = set()
        self.forgotten = set()  # sockets that pass on neither data nor their end
        self.listener = socket.create_server(address)
        self.address = self.listener.getsockname()
        self.endpoint = "{}:{}".format(*self.address)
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
                if self.rejects:
                    self.n_rejected += 1
                    return
                if self.status:
                    respond_as_web_server(client, self.status, self.requests)
                    return
                server.connect(self.choose_target())
                for end in pair:
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                back = threading.Thread(
                    target=self.pump, args=(server, client, self.response_filter()), daemon=True
                )
                back.start()
                change = MetadataFilter() if self.drops_metadata else self.on_request
                self.pump(client, server, Delays(self, server) if self.reads_requests else change)
                back.join()
            finally:
                self.sockets -= pair

    def choose_target(self):
        return self.target

    def response_filter(self):
        """A connection that has lost a part of its stream delivers nothing more."""
        is_broken = False

        def deliver(data):
            nonlocal is_broken
            if delay := len(data) / self.bytes_per_s:
                time.sleep(delay)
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

    def drop_packets(self):
        """As at a dead machine, no packet gets a response, not even a SYN. This is final."""
        self.forgotten = self.sockets
        program = struct.pack("HP", 1, ctypes.addressof(DROP_ALL))
        for end in (self.listener, *self.sockets.copy()):
            # A socket may have been closed. Some kernels allow only root to attach a filter.
            with contextlib.suppress(PermissionError if end is self.listener else OSError):
                end.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)

    def reset(self):
        shut(*self.sockets.copy())

    def close(self):
        shut(self.listener)
        self.listener.close()
        self.reset()


class Balancer(Proxy):
    """A load balancer without health checks. New connections go to its targets in turn."""

    def __init__(self, targets):
        super().__init__(itertools.cycle(targets))

    def choose_target(self):
        return next(self.target)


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
