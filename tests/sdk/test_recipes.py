"""The programs of "Recipes" in docs/develop/discovery.md."""

import http.client
import shutil
import signal
import socket
import subprocess

import pytest
from cluster import TOP, WAIT_TIMEOUT_S, clean_environment, until
from driver import DIRECTORY, NAMES

PARTITIONS = 6
pytestmark = [
    pytest.mark.cluster(size=1),
    pytest.mark.skipif("node" not in NAMES, reason="the recipes need the Node.js library"),
]


@pytest.fixture
def run_example(cluster, stack, tmp_path):
    """Starts an example, whose output goes to a file that is named after its argument."""
    (tmp_path / "node_modules").symlink_to(DIRECTORY / "node/node_modules")

    def run(file, argument):
        runtime = DIRECTORY / "python/venv/bin/python" if file.endswith(".py") else "node"
        with (tmp_path / f"{argument}.out").open("w") as output:
            process = subprocess.Popen(
                [runtime, shutil.copy(TOP / "examples" / file, tmp_path), argument],
                env=clean_environment() | {"PAWLCTL_ENDPOINTS": cluster.endpoints},
                stdout=output,
            )
        stack.callback(process.kill)
        return process

    return run


def restore(cluster):
    cluster.ctl("snapshot", "save", "backup")
    cluster.restore(cluster.directory / "backup")


@pytest.mark.parametrize("other", ["mts"] + ["py"] * ("python" in NAMES))
def test_workers_share_partitions_and_repeat_an_item_only_after_a_fault(
    run_example, cluster, tmp_path, other
):
    def items_of(name="*"):
        lines = [line for f in tmp_path.glob(f"{name}.out") for line in f.read_text().splitlines()]
        return [(int(line.split()[1]), int(line.split()[3])) for line in lines]

    def wait_until_shared_by(names):
        seen = {name: len(items_of(name)) for name in names}
        for number, name in enumerate(names):
            share = set(range(number, PARTITIONS, len(names)))
            until(lambda n=name, s=share: s <= {p for p, _ in items_of(n)[seen[n] :]})

    def count_repeats():
        items = items_of()
        return len(items) - len(set(items))

    def stop(name):
        workers[name].terminate()
        assert workers[name].wait(WAIT_TIMEOUT_S) == 0

    files = {"a": "mts", "b": other, "c": "mts", "d": other}
    workers = {}
    for name, extension in files.items():
        workers[name] = run_example(f"partitions.{extension}", name)
        wait_until_shared_by(list(workers))
    stop("a")
    wait_until_shared_by("bcd")
    stop("b")
    wait_until_shared_by("cd")
    assert count_repeats() == 0

    for frozen, remaining in ("cd", "dc"):
        workers[frozen].send_signal(signal.SIGSTOP)
        wait_until_shared_by(remaining)
        workers[frozen].send_signal(signal.SIGCONT)
        wait_until_shared_by("cd")
    assert count_repeats() <= PARTITIONS  # Each freeze may repeat one item of three partitions.
    for partition in range(PARTITIONS):
        (checkpoint,) = cluster.pairs(f"checkpoints/{partition}")
        assert int(checkpoint["value"]) == checkpoint["version"], "an item was skipped or redone"

    restore(cluster)
    assert workers["c"].wait(WAIT_TIMEOUT_S) == workers["d"].wait(WAIT_TIMEOUT_S) == 1


def test_web_service_keeps_valid_settings_and_is_live_until_a_restore(
    run_example, cluster, tmp_path
):
    def get(path):
        connection = http.client.HTTPConnection("127.0.0.1", port)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
        except ConnectionRefusedError:
            return None
        finally:
            connection.close()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    service = run_example("web_service.mts", str(port))
    assert until(lambda: get("/")) == (200, "hello\n")
    cluster.ctl("put", "settings/repeat", "2")
    until(lambda: get("/") == (200, "hello\nhello\n"))
    cluster.ctl("put", "settings/repeat", "two")
    until(lambda: "keeping the last valid" in (tmp_path / f"{port}.out").read_text())

    cluster.close()
    assert (get("/"), get("/livez")) == ((200, "hello\nhello\n"), (200, ""))
    cluster.members[0].start()
    cluster.ctl("put", "settings/repeat", "1")
    until(lambda: get("/") == (200, "hello\n"))

    restore(cluster)
    until(lambda: get("/livez")[0] == 500)
    assert "restart the program" in get("/livez")[1]
    assert get("/") == (200, "hello\n")
    service.terminate()
    assert service.wait(WAIT_TIMEOUT_S) == 0
