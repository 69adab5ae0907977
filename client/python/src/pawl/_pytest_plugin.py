"""The pytest fixtures, which pytest finds through this package's entry point."""

import os
from collections.abc import Iterator

import pytest

from . import Client
from .testing import Server


@pytest.fixture
def pawl_server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
    """Start an empty pawld. During the test, `pawl.connect()` and pawlctl use it by default."""
    with Server() as server:
        for name in list(os.environ):
            if name.startswith(("PAWLCTL_", "ETCDCTL_")):
                monkeypatch.delenv(name)
        monkeypatch.setenv("PAWLCTL_ENDPOINTS", server.endpoint)
        yield server


@pytest.fixture
def pawl_client(pawl_server: Server) -> Iterator[Client]:
    """Return a blocking client of `pawl_server`."""
    with pawl_server.connect() as client:
        yield client
