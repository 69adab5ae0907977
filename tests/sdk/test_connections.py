"""Members that fail, logins that expire, and servers that are not the expected one."""

import shutil
import urllib.error

import pytest
from cluster import until


def test_everything_goes_on_while_a_member_hangs(start, cluster):
    """Each member hangs in turn, since any of them may have a connection of the clients."""
    holder, waiter = start(timeout_s=9), start(timeout_s=9)
    assert holder("view config/") == "ok"
    assert holder("lock job ttl=600").isdigit()
    for n, member in enumerate(cluster.members, 1):
        waiter.send("lock job ttl=600")
        until(lambda: len(cluster.queue("job")) == 2)
        member.pause()
        cluster.ctl("put", "config/n", str(n))
        cluster.ctl("lock-break", "job", "--reason", f"round {n}")
        assert holder.event("lost") != ""
        until(lambda n=n: any(event.endswith(f"config/n={n}") for event in holder.events))
        assert waiter.receive().isdigit()
        assert waiter("fenced-increment n") == str(n)
        assert waiter("unlock") == holder("unlock") == "ok"
        assert holder("lock job ttl=600").isdigit()
        member.resume()
        cluster.wait_until_healthy()


def test_clients_go_on_when_the_quorum_returns(start, cluster):
    holder, waiter, writer = start(), start(timeout_s=3), start(timeout_s=3)
    until(lambda: writer("put config/k before") == "ok")
    assert holder("view config/") == "ok"
    assert holder("lock job ttl=4").isdigit()
    waiter.send("lock job ttl=4")
    until(lambda: len(cluster.queue("job")) == 2)
    for member in cluster.members[:2]:
        member.kill()
    outcome = writer("put k during")
    assert outcome in ("error not-applied", "error maybe-applied")
    assert writer("get k") == "error not-applied"
    holder.event("lost")
    for member in cluster.members[:2]:
        member.start()
    assert waiter.receive().isdigit()
    assert holder("held") == "false"
    until(lambda: writer("put config/k after") == "ok")
    holder.wait_for_view("config/k=after")
    assert outcome == "error maybe-applied" or cluster.get("k") is None


def wait_until_tokens_have_expired(cluster):
    """Log in, and wait until that token is rejected: all older ones are then, too."""

    def is_rejected():
        try:
            cluster.post("kv/range", {"key": "aw=="}, token)
        except urllib.error.HTTPError as error:
            return error.code == 401
        return False

    token = cluster.post("auth/authenticate", {"name": "root", "password": "root"})["token"]
    until(is_rejected)


def test_wait_and_view_outlast_their_login(start, new_cluster, network, tmp_path):
    key = tmp_path / "jwt.key"
    key.write_text("0123456789abcdef" * 4)
    cluster = new_cluster(
        flags=["--bcrypt-cost=4", f"--auth-token=jwt,sign-method=HS256,priv-key={key},ttl=3s"]
    )
    for proxy, member in zip(network.proxies, cluster.members, strict=True):
        proxy.target = member.address
    cluster.enable_users()
    holder = start(environment={"PAWLCTL_USER": "app:app"})
    waiter = start(environment={"ETCDCTL_USER": "app", "ETCDCTL_PASSWORD": "app"})
    assert holder("view app/config/") == "ok"
    assert holder("lock app/job ttl=600").isdigit()
    waiter.send("lock app/job ttl=600")
    until(lambda: len(cluster.queue("app/job")) == 2)
    wait_until_tokens_have_expired(cluster)
    network.heal()
    wait_until_tokens_have_expired(cluster)
    cluster.ctl("lock-break", "app/job", "--reason", "next")
    assert holder.event("lost") != ""
    assert waiter.receive().isdigit()
    assert waiter("fenced-put app/config/k v") == "ok"
    holder.wait_for_view("app/config/k=v")


@pytest.mark.cluster(tls=True, flags=["--bcrypt-cost=4"])
def test_users_by_certificate_and_by_password_over_tls(start, cluster):
    cluster.enable_users()
    by_certificate = cluster.certificate("app")
    by_password = cluster.certificate("root") | {"PAWLCTL_USER": "app:app"}
    for n, environment in enumerate((by_certificate, by_password), 1):
        client = start(environment=environment)
        assert client("lock app/job ttl=600").isdigit()
        assert client("fenced-increment app/n") == str(n)
        assert client("put other v") == "error denied"
        assert client("lock other") == "error denied"
        cluster.ctl("lock-break", "app/job", "--reason", "over TLS")
        assert client.event("lost") != ""
    wrong_password = by_certificate | {"PAWLCTL_USER": "app:wrong"}
    assert start(environment=wrong_password)("put app/k v") == "error denied"
    assert cluster.get("other") is cluster.get("app/k") is None


@pytest.mark.cluster(tls=True)
def test_server_of_another_ca_is_rejected(start, cluster, new_cluster):
    other_ca = new_cluster(tls=True, size=1).certificate("root")["PAWLCTL_CACERT"]
    environment = cluster.certificate("root") | {"PAWLCTL_CACERT": other_ca}
    assert start(environment=environment, timeout_s=2)("put k v").startswith("error")
    assert cluster.get("k") is None


def test_recovery_ends_the_locks_of_the_old_cluster(start, cluster):
    old = start()
    token = int(old("lock job ttl=15"))
    assert old("view config/") == "ok"
    assert old("fenced-put k before") == "ok"
    cluster.ctl("snapshot", "save", "backup")
    cluster.restore(cluster.directory / "backup")
    assert old("fenced-put k after") in ("error fenced", "error cluster-id-mismatch")
    old.event("lost")
    assert old("put k after") == "error cluster-id-mismatch"
    until(lambda: any(event.startswith("failed cluster-id-mismatch") for event in old.events))
    cluster.ctl("lock-break", "job", "--reason", "recovered")
    assert int(start()("lock job")) > token
    assert cluster.get("k") == "before"


def test_fenced_write_fails_behind_a_proxy_that_drops_metadata(start, cluster, network):
    client = start()
    assert client("lock job ttl=600").isdigit()
    assert client("put k before") == "ok"
    network.set(drops_metadata=True)
    assert client("get k") == "before"
    assert client("fenced-put k after").startswith("error")
    assert cluster.get("k") == "before"


def test_lock_and_fenced_write_fail_at_etcd(start, new_cluster, network):
    program = shutil.which("etcd")
    assert program, "this test needs etcd: run 'scripts/deps etcd-server'"
    etcd = new_cluster(program=program, size=1)
    assert start(endpoints=etcd.endpoints)("lock job") == "error unsupported"
    client = start()
    assert client("lock job ttl=600").isdigit()
    network.set(target=etcd.members[0].address)
    assert client("fenced-put k v").startswith("error")
    assert etcd.get("k") is None
