"""What a change to a user does to the handles of a client, for each way to log in."""

import subprocess

import pytest
from cluster import until

pytestmark = pytest.mark.parametrize("login", ["certificate", "token", "jwt"])


@pytest.fixture
def cluster(new_cluster, login, tmp_path):
    flags = ["--bcrypt-cost=4"]
    if login == "jwt":
        key = tmp_path / "jwt.key"
        subprocess.run(["openssl", "genpkey", "-algorithm", "ed25519", "-out", key], check=True)
        flags.append(f"--auth-token=jwt,sign-method=EdDSA,priv-key={key}")
    cluster = new_cluster(size=1, tls=login == "certificate", flags=flags)
    cluster.enable_users()
    return cluster


@pytest.fixture
def gate(cluster):
    """The key with which root holds the lock app/gate."""
    lease = cluster.ctl("lease", "grant", "3600").split()[1]
    key = f"app/gate/{int(lease, 16):x}"
    cluster.ctl("put", key, "", f"--lease={lease}")
    return key


@pytest.fixture
def start_client(start, cluster, login, gate):
    """Starts a client of the user app, with a view, a registered key and a waiter at the gate."""

    def start_client(ttl_s):
        if login == "certificate":
            client = start(environment=cluster.certificate("app"))
        else:
            client = start(environment={"PAWLCTL_USER": "app:app"})
        assert client("put app/config/k before") == client("view app/config/") == "ok"
        client.wait_for_view("app/config/k=before")
        assert client(f"register app/web up ttl={ttl_s}") == "ok"
        assert client(f"take 0 app/gate ttl={ttl_s}") == "ok"
        until(lambda: len(cluster.queue("app/gate")) == 2)
        return client

    return start_client


def set_password(cluster, password):
    cluster.ctl("user", "passwd", "app", "--interactive=false", text=f"{password}\n")


def has_seen_the_change(client):
    return any(view.endswith("k=after") for view in client.all_events("view"))


def check_that_handles_continue(client, cluster, gate, password):
    registered, token = cluster.pairs("app/web"), cluster.queue("app/gate")[1]
    set_password(cluster, password)
    cluster.ctl("put", "app/config/k", "after")
    until(lambda: has_seen_the_change(client) or client.all_events("failed"))
    assert client.all_events("failed") == []
    cluster.ctl("del", gate)
    assert until(lambda: client.all_events("thread 0")) == [str(token)]
    assert cluster.pairs("app/web") == registered
    assert client("update changed") == "ok"
    until(lambda: cluster.get("app/web") == "changed")
    assert client.all_events("registered false") == []


def test_same_password_interrupts_no_handle(start_client, cluster, gate):
    check_that_handles_continue(start_client(ttl_s=600), cluster, gate, "app")


def test_new_password_cuts_off_only_clients_with_the_old_one(start_client, cluster, gate, login):
    if login == "certificate":
        check_that_handles_continue(start_client(ttl_s=600), cluster, gate, "new")
        return
    client = start_client(ttl_s=3)
    set_password(cluster, "new")
    cluster.ctl("put", "app/config/k", "after")
    cluster.ctl("del", gate)
    assert client("get app/config/k") == "error denied"
    until(lambda: not cluster.get("app/web") and not cluster.queue("app/gate"))
    assert not has_seen_the_change(client)
    assert not any(result.isdigit() for result in client.all_events("thread 0"))


@pytest.mark.parametrize("command", ["user delete app", "user revoke-role app app"])
def test_deleted_user_or_revoked_role_cuts_off_the_client(start_client, cluster, login, command):
    client = start_client(ttl_s=3)
    cluster.ctl(*command.split())
    cluster.ctl("put", "app/config/k", "after")
    assert client("get app/config/k") == "error denied"
    until(lambda: not cluster.get("app/web") and len(cluster.queue("app/gate")) == 1)
    until(lambda: client.all_events("registered false"))
    # A deleted user looks like a wrong password, with which a handle may keep trying to log in.
    if login == "certificate" or "revoke-role" in command:
        assert until(lambda: client.all_events("failed"))[0].startswith("denied")
        assert until(lambda: client.all_events("thread 0"))[0] in ("denied", "maybe-applied")
    assert not has_seen_the_change(client)


def test_user_that_is_created_again_inherits_no_lease(start_client, cluster):
    client = start_client(ttl_s=3)
    lease, token = cluster.pairs("app/web")[0]["lease"], cluster.queue("app/gate")[1]
    client.pause()  # None of its requests finds the user missing.
    for command in ("user delete app", "user add app:app", "user grant-role app app"):
        cluster.ctl(*command.split())
    cluster.ctl("put", "app/config/k", "after")
    client.resume()
    # The client's credentials are valid for the new user, so a view may resume on a new stream.
    assert client("get app/config/k") == "after"
    until(lambda: has_seen_the_change(client) or client.all_events("failed denied"))
    until(lambda: all(pair["lease"] != lease for pair in cluster.pairs("app/web")))
    until(lambda: client.all_events("registered false"))
    until(lambda: token not in cluster.queue("app/gate"))
