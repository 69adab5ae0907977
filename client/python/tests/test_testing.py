"""The test server depends neither on the wording of the log nor on the user's environment."""

import os
from pathlib import Path

import pytest

from pawl.testing import Server

WRAPPER = """#!/usr/bin/env bash
exec "$REAL_PAWLD" "$@" 2> >(grep --line-buffered -E 'ready to serve client requests|in use')
"""


def test_promised_log_line_suffices(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    script = tmp_path / "pawld"
    script.write_text(WRAPPER)
    script.chmod(0o700)
    monkeypatch.setenv("REAL_PAWLD", os.environ.get("PAWLD", "pawld"))
    monkeypatch.setenv("PAWLD", str(script))
    with Server() as server:
        assert len(server.log.splitlines()) == 1


def test_variables_for_another_cluster_are_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ETCD_INITIAL_CLUSTER", "other=http://127.0.0.1:1")
    monkeypatch.setenv("PAWL_CONFIG_FILE", "/nonexistent")
    monkeypatch.setenv("ETCDCTL_CACERT", "/nonexistent")
    monkeypatch.setenv("PAWLCTL_USER", "other")
    with Server() as server, server.connect(timeout=60) as client:
        client.put("key", "value")
