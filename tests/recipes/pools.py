"""Tests of fence() with several connections. test_pools.sh creates the tables, and runs them."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing

import psycopg
import pytest
from psycopg.errors import RaiseException, SerializationFailure

OLD, NEW = 1, 2
POOL_SIZE = 10
REJECTED = RaiseException, SerializationFailure
INSERT = "INSERT INTO reports VALUES ('row')"
COUNT = "SELECT count(*) FROM reports"
LEVELS = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]
each_level = pytest.mark.parametrize("level", LEVELS)

Begin = Callable[[str], psycopg.Connection]
threads = ThreadPoolExecutor(2)


def connect() -> psycopg.Connection:
    # PgBouncer supports prepared statements only from version 1.21 on.
    return psycopg.connect(autocommit=True, prepare_threshold=None)


@pytest.fixture
def begin() -> Iterator[Begin]:
    """Empty the tables, claim them for OLD, and yield a function that opens a transaction."""

    def open_transaction(level: str) -> psycopg.Connection:
        connection = stack.enter_context(closing(connect()))
        connection.execute(f"BEGIN ISOLATION LEVEL {level}")
        return connection

    with connect() as admin:
        admin.execute(f"TRUNCATE fences; SELECT fence('report', {OLD}, {OLD}); TRUNCATE reports")
    with ExitStack() as stack:
        yield open_transaction


def fence(connection: psycopg.Connection, token: int | None, name: str = "report") -> None:
    connection.execute("SELECT fence(%s, %s, %s)", (name, token, token or OLD))


def claim(token: int, name: str = "report") -> None:
    with connect() as connection:
        fence(connection, token, name)


def number(query: str) -> int:
    with connect() as connection:
        return connection.execute(query).fetchone()[0]


def blocked(*call: object) -> Future[None]:
    """Start a call in a thread, and return when it waits for a lock in PostgreSQL."""
    waiters = "SELECT count(*) FROM pg_locks WHERE NOT granted"
    before = number(waiters)
    future = threads.submit(*call)
    while number(waiters) == before:
        assert not future.done(), "the call has not waited"
        time.sleep(0.01)
    return future


def test_frozen_pool_times_out_together(begin: Begin) -> None:
    for connection in [begin(LEVELS[i % len(LEVELS)]) for i in range(POOL_SIZE)]:
        connection.execute(f"SELECT fence('report', {OLD}, {OLD}); {INSERT}")
    assert number("SELECT count(backend_xid) FROM pg_stat_activity") >= POOL_SIZE
    claim(NEW)
    assert number(COUNT) == 0


@each_level
def test_transactions_of_one_holder_overlap_and_commit(begin: Begin, level: str) -> None:
    pool = [begin(level) for _ in range(POOL_SIZE)]
    for connection in pool:
        fence(connection, OLD)
        connection.execute(INSERT)
    for connection in pool:
        connection.commit()
    assert number(COUNT) == POOL_SIZE


@each_level
def test_old_pool_cannot_overtake_a_waiting_claim(begin: Begin, level: str) -> None:
    first = begin(level)
    fence(first, OLD)
    claimed = blocked(claim, NEW)
    second = blocked(fence, begin(level), OLD)
    first.commit()
    claimed.result()
    assert isinstance(second.exception(), REJECTED)


@each_level
def test_old_snapshot_does_not_hide_a_claim(begin: Begin, level: str) -> None:
    old = begin(level)
    old.execute(COUNT)
    claim(NEW)
    with pytest.raises(REJECTED):
        fence(old, OLD)


@each_level
def test_new_holder_that_misses_the_last_commit_cannot_write(begin: Begin, level: str) -> None:
    old, new = begin(level), begin(level)
    fence(old, OLD)
    old.execute(INSERT)
    fenced = blocked(fence, new, NEW)
    old.commit()
    if level == "READ COMMITTED":
        fenced.result()
        assert new.execute(COUNT).fetchone() == (1,)
        new.execute(INSERT)
    else:
        with pytest.raises(REJECTED):
            fenced.result()
            new.execute(INSERT)


@each_level
@pytest.mark.parametrize("lost", ["report", 'jobs/"a, b"'])
def test_transaction_with_two_locks_holds_both(begin: Begin, level: str, lost: str) -> None:
    def write() -> psycopg.Connection:
        connection = begin(level)
        fence(connection, OLD)
        fence(connection, OLD, 'jobs/"a, b"')
        connection.execute(INSERT)
        return connection

    claim(OLD, 'jobs/"a, b"')
    old = write()
    claimed = blocked(claim, NEW, lost)
    old.commit()
    claimed.result()
    with pytest.raises(RaiseException, match="is older"):
        write()
    assert number(COUNT) == 1


@each_level
@pytest.mark.parametrize("end", ["COMMIT AND CHAIN", "ROLLBACK AND CHAIN", "ROLLBACK TO start"])
def test_ended_fence_or_another_lock_permits_no_write(begin: Begin, level: str, end: str) -> None:
    connection = begin(level)
    connection.execute("SAVEPOINT start")
    fence(connection, OLD)
    connection.execute(end)
    fence(connection, OLD, "other")
    with pytest.raises(RaiseException, match="has not called"):
        connection.execute(INSERT)


def test_null_token_is_rejected(begin: Begin) -> None:
    with pytest.raises(RaiseException):
        fence(begin("READ COMMITTED"), None)
