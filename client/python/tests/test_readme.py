"""The examples of the README run, and the package agrees with the rest of the project."""

import asyncio
import importlib.metadata
import re
import signal
from pathlib import Path
from typing import Any

import pytest

import pawl
import pawl.testing

LIBRARY = Path(__file__).parent.parent
JOB, ASYNC_JOB, LEADER, DISCOVERY, KEYS, FORKED, TEST, LOSS, OUTAGE = re.findall(
    r"```python\n(.*?)```", (LIBRARY / "README.md").read_text(), re.DOTALL
)


class NoMoreParts(Exception):
    pass


@pytest.mark.parametrize("code", [JOB, ASYNC_JOB, LEADER], ids=["job", "asyncio", "leader"])
def test_worker_writes_its_parts(
    pawl_client: pawl.Client, code: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(signal, "signal", lambda *arguments: None)
    parts = ["two", "one"]

    def next_part() -> str:
        if not parts:
            raise NoMoreParts
        return parts.pop()

    pawl_client.put("config/interval", "0")
    names: dict[str, Any] = {"next_part": next_part}
    with pytest.raises(NoMoreParts):
        exec(code, names)
        asyncio.run(names["report"]())
    assert [change.text for change in pawl_client.history("reports/today")] == ["two", "one"]
    assert list(pawl_client.get_prefix("")) == ["config/interval", "reports/today"]


def test_leader_survives_an_outage_and_resigns_at_sigterm(pawl_client: pawl.Client) -> None:
    failures = [pawl.Unavailable("down"), pawl.MaybeApplied("down")]

    def next_part() -> str:
        if failures:
            raise failures.pop()
        signal.raise_signal(signal.SIGTERM)
        raise NoMoreParts

    pawl_client.put("config/interval", "0")
    handler = signal.signal(signal.SIGTERM, signal.SIG_IGN)
    try:
        exec(LEADER, {"next_part": next_part})
    except KeyboardInterrupt:  # pytest would take it for Ctrl-C.
        pytest.fail("the example ends with a traceback")
    finally:
        signal.signal(signal.SIGTERM, handler)
    assert pawl_client.leader("worker") is None


@pytest.mark.parametrize("bad", [b"soon", b"", b"-1", b"nan", b"inf", b"\xff"])
def test_leader_keeps_the_last_good_interval(
    pawl_client: pawl.Client, bad: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(signal, "signal", lambda *arguments: None)

    def next_part() -> str:
        if names["config"].snapshot["config/interval"].value == bad:
            assert names["interval"](names["config"].snapshot) == 0.01
            raise NoMoreParts
        pawl_client.put("config/interval", bad)
        return "part"

    pawl_client.put("config/interval", "0.01")
    names: dict[str, Any] = {"next_part": next_part}
    with pytest.raises(NoMoreParts):
        exec(LEADER, names)


def test_outage_example_runs(pawl_server: pawl.testing.Server) -> None:
    names: dict[str, Any] = {}
    exec(TEST + OUTAGE, names)
    names["test_client_recovers_from_an_outage"](pawl_server)


def test_other_examples_run(pawl_client: pawl.Client) -> None:
    names: dict[str, Any] = {}
    exec(DISCOVERY + KEYS + TEST + LOSS, names)
    names["test_second_job_is_rejected"](pawl_client)
    names["test_lost_lock_cannot_write"](pawl_client)


def test_licence_is_the_projects() -> None:
    root = LIBRARY.parent.parent
    assert (LIBRARY / "COPYING").read_text() == (root / "COPYING").read_text()


def test_installed_wheel_has_the_licence() -> None:
    assert importlib.metadata.distribution("pawl-client").read_text("licenses/COPYING")


def test_readme_names_the_oldest_versions_that_the_package_allows() -> None:
    metadata = importlib.metadata.metadata("pawl-client")
    requirements = [line for line in metadata.get_all("Requires-Dist", []) if "extra" not in line]
    words = " ".join((LIBRARY / "README.md").read_text().split())
    for requirement in ["Python" + metadata["Requires-Python"], *requirements]:
        [(name, version)] = re.findall(r"^([\w-]+).*?>=([\d.]+)", requirement)
        assert re.findall(rf"{name} (\d+(?:\.\d+)*)", words)[0] == version


def test_worker_opens_its_view_once(pawl_client: pawl.Client) -> None:
    pawl_client.put("config/a", "1")
    names: dict[str, Any] = {}
    exec(FORKED, names)
    with names["client"]:
        assert names["config"]().snapshot.text("config/a") == "1"
        assert names["config"]() is names["config"]()
