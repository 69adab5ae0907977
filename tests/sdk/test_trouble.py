"""A client in trouble says so, and does no harm."""

import re
import time

import pytest
from cluster import until


def count_rejected_logins(cluster):
    pattern = r'^grpc_server_handled_total.*"Authenticate".*"InvalidArgument".* (\d+)$'
    return sum(map(int, re.findall(pattern, cluster.fetch("metrics"), re.M)))


def set_password(cluster, password):
    cluster.ctl("user", "passwd", "app", "--interactive=false", text=f"{password}\n")


@pytest.mark.cluster(size=1, flags=["--bcrypt-cost=4"])
def test_rejected_password_pauses_the_logins_of_all_loops_and_calls(start, cluster):
    cluster.enable_users()
    client = start(environment={"PAWLCTL_USER": "app:app"})
    assert client("view app/config/") == client("register app/web up ttl=3") == "ok"
    assert client("lock app/job ttl=3").isdigit()
    start_s = time.monotonic()
    set_password(cluster, "new")
    for _ in range(50):
        assert client("get app/k") == "error denied"
    until(lambda: not cluster.get("app/web"))
    assert 0 < count_rejected_logins(cluster) <= 8 + (time.monotonic() - start_s) / 5
    set_password(cluster, "app")
    until(lambda: client("get app/k") == "-")
    until(lambda: cluster.get("app/web") == "up")


@pytest.mark.cluster(size=1)
def test_restore_leaves_every_listener_at_false(start, cluster):
    client = start()
    assert client("listen") == client("register web/a up ttl=600") == "ok"
    cluster.ctl("snapshot", "save", "backup")
    cluster.restore(cluster.directory / "backup")
    until(lambda: client("get k") == "error cluster-id-mismatch")
    until(lambda: client.all_events("registered")[-1:] == ["false"])
    until(lambda: client.all_events("reachable")[-1:] == ["false"])
    assert client("put k v") == "error cluster-id-mismatch"
    assert client.exit() == 0
    assert client.all_events("reachable")[-1] == client.all_events("registered")[-1] == "false"
