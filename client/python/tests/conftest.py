"""One server for all tests that only need keys of their own."""

import os
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator

import pytest

import pawl
from pawl.testing import Server


@pytest.fixture(scope="session")
def server() -> Iterator[Server]:
    with Server() as server:
        yield server


@pytest.fixture
def client(server: Server) -> Iterator[pawl.Client]:
    with server.connect(timeout=30) as client:
        yield client


@pytest.fixture
def name() -> str:
    return uuid.uuid4().hex


def pawlctl(server: Server, *arguments: str) -> str:
    command = [os.environ.get("PAWLCTL", "pawlctl"), "--endpoints", server.endpoint, *arguments]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.005)
