"""A malformed response causes a retry or one of the library's own errors, and ends no view.

A proxy damages each field of each response in turn. The damage keeps the length of the message,
so the proxy need not rewrite any framing.
"""

import itertools
import json
import re

import pytest
from cluster import until
from proxy import DATA_FRAME, FRAME_HEAD_BYTES, Proxy, Requests, take_frames

pytestmark = pytest.mark.cluster(size=1)
GRPC_HEAD_BYTES = 5
VARINT, BYTES = 0, 2  # wire types of protobuf
UNKNOWN_FIELD = 15


def damage_json(data):
    """Yield (field, kind of damage, offset, new bytes)."""
    text = data.decode()
    for field in re.finditer(r'"(\w+)":', text):
        size = json.JSONDecoder().raw_decode(text, field.end())[1] - field.end()
        yield field[1], "missing", field.start(1), b"_"
        for value in (b'"?"', b"[{}]"):
            if len(value) <= size:
                yield field[1], value, field.end(), value.ljust(size)


def damage_protobuf(data, at, end, path=""):
    """As damage_json(). A field is a path of numbers. Bytes that parse count as a message."""
    found = []
    while at < end:
        start, (number, kind) = at, divmod(data[at], 8)
        varint = re.match(rb"[\x80-\xff]*[\x00-\x7f]", data[at + 1 : end])
        if not varint or kind not in (VARINT, BYTES) or not 0 < number < UNKNOWN_FIELD:
            return []
        at += 1 + varint.end()
        found.append((f"{path}{number}", "missing", start, bytes([UNKNOWN_FIELD * 8 + kind])))
        if kind == BYTES:
            size = sum((byte & 127) << 7 * i for i, byte in enumerate(varint[0]))
            found += damage_protobuf(data, at, min(at + size, end), f"{path}{number}.")
            at += size
    return found if at == end else []


class Damager(Proxy):
    """Does one new kind of damage per round, to the responses to requests with one name."""

    def __init__(self, target):
        super().__init__(target)
        self.name = None  # None once the round has had its damage
        self.removable = None  # the only fields that may be missing, if not None
        self.hidden = ()  # pairs of a request's name and a field that is always missing
        self.done = set()
        self.requests_of = {}  # by socket

    def rounds(self, name):
        """Yield until a round has found nothing new to damage."""
        for number in itertools.count():
            self.name = name
            yield number
            if self.name:
                assert number > 0, "no response was damaged"
                self.name = None
                return

    def damage(self, name, data, choices):
        data = bytearray(data)
        for field, kind, at, new in choices:
            if kind == "missing" and self.removable and field not in self.removable:
                continue
            if kind == "missing" and (name, field) in self.hidden:
                data[at : at + len(new)] = new
            elif name == self.name and (field, kind) not in self.done:
                print("damage:", name, field, kind)
                self.done.add((field, kind))
                self.name = None
                data[at : at + len(new)] = new
        return data

    def pump(self, source, sink, change):
        requests = self.requests_of.setdefault(frozenset((source, sink)), Requests(self.requests))
        pending = bytearray()

        def on_request(data):
            list(requests.split(data))
            return data

        def on_frame(frame):
            if frame[3] != DATA_FRAME:
                return frame
            name = requests.name_of_stream[int.from_bytes(frame[5:FRAME_HEAD_BYTES], "big")]
            choices = damage_protobuf(frame, FRAME_HEAD_BYTES + GRPC_HEAD_BYTES, len(frame))
            return self.damage(name, frame, choices)

        def on_response(data):
            if not requests.is_http2:
                return self.damage(requests.name_of_stream[0], data, damage_json(data))
            pending.extend(data)
            return b"".join(map(on_frame, take_frames(pending)))

        super().pump(source, sink, on_request if change is self.on_request else on_response)


@pytest.fixture
def proxy(cluster, stack):
    proxy = Damager(cluster.members[0].address)
    stack.callback(proxy.close)
    return proxy


@pytest.mark.parametrize(
    ("request_name", "command"),
    [
        ("range", "peek k 0"),
        ("deleterange", "put gone v; delete gone"),
        ("txn", "increment k0"),
        ("txn", "register r{} v"),
        ("changes", "history k0"),
        ("inspect", "queue job"),
        ("acquire", "lock job{} timeout=1000"),
    ],
)
def test_call_with_a_malformed_response_has_no_foreign_error(
    start, name, proxy, request_name, command
):
    client = start(endpoints=proxy.endpoint)
    for i in range(17):  # more than the first page of a read
        assert client(f"put k{i} 1") == "ok"
    assert client("lock job ttl=600").isdigit()
    if command.startswith("increment") and name != "c":  # The C driver would read forever.
        # The read misses the key, so the comparison fails, and the transaction returns the key.
        proxy.hidden = {("range", "kvs"), ("range", "2")}
        proxy.done.add(("value", "missing"))  # An empty value is valid, but is not a number.
    # libpawl has no exceptions, so "other" is one of its own statuses.
    foreign = ["error exited"] if name == "c" else ["error exited", "error other"]
    for number in proxy.rounds(request_name):
        for line in command.format(number).split("; "):
            assert (result := client(line)) not in foreign
    assert not result.startswith("error")  # The last round had no damage.


def test_renewals_go_on_after_a_malformed_response(start, proxy):
    client = start(endpoints=proxy.endpoint)

    def count_renewals():
        if client("held") != "true":  # The TTL is short, so one failed renewal may cost the lock.
            assert client("lock job ttl=1").isdigit()
        return proxy.requests.count("renew")

    assert client("lock job ttl=1").isdigit()
    for _ in proxy.rounds("renew"):
        before = count_renewals()
        until(lambda before=before: count_renewals() >= before + 2)
    assert client("put k v") == "ok"


def test_broken_lock_is_lost_after_a_malformed_report(start, cluster, proxy):
    proxy.removable = {"header", "1"}
    client = start(endpoints=proxy.endpoint)
    for number in proxy.rounds("subscribe"):
        result = client(f"lock job{number} ttl=600")
        if result != "error not-applied":
            assert result.isdigit()
            cluster.ctl("lock-break", f"job{number}", "--reason", "test")
            client.event("lost")
            assert client("held") == "false"


@pytest.mark.parametrize("command", ["view k", "changes k 1"])
def test_watch_misses_no_change_after_a_malformed_message(start, cluster, proxy, command):
    # Without any other field, a message would still be valid, and only mean something else.
    proxy.removable = {"kv", "key", "mod_revision", "11.2", "11.2.1", "11.2.3"}
    client = start(endpoints=proxy.endpoint)
    assert client(command) == "ok"

    def expect(revision, value):
        if command.startswith("view"):
            assert client.event(f"view {revision}") == (f"k={value}" if value else "")
            until(lambda: client("stale") == "-")
        else:
            assert client.event("") == f"change {revision} k {value or '-'}"

    for number in proxy.rounds("watch"):
        cluster.ctl("put", "k", f"v{number}")
        expect(2 * number + 2, f"v{number}")
        cluster.ctl("del", "k")
        expect(2 * number + 3, None)
