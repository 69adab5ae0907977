"""An engine outlasts transient errors or fails visibly, and no handle harms another."""

import math
import time

import pytest
from cluster import until
from driver import NAMES

pytestmark = pytest.mark.cluster(size=1)


def start_handles(client, holder, cluster):
    """Give the client one handle of each kind. It waits for the holder's lock."""
    assert holder("lock app/gate ttl=600").isdigit()
    assert client("view app/config/") == client("observe app/db") == "ok"
    assert client(f"changes app/config/ {cluster.revision()}") == "ok"
    assert client("register app/web up ttl=6") == client("lead app/db A ttl=6") == "ok"
    assert client("take 0 app/gate ttl=6") == "ok"
    until(lambda: len(cluster.queue("app/gate")) == 2)
    assert client("put app/config/k before") == "ok"
    for event in ("view", "change", "leading", "leader A"):
        until(lambda event=event: client.all_events(event))


def wait_until_leases_have_expired(client, cluster):
    until(lambda: not cluster.get("app/web") and not cluster.queue("app/db"))
    for event in ("registered false", "stopped"):
        until(lambda event=event: client.all_events(event))
    until(lambda: client("stale").isdigit())


def check_handles(client, holder, cluster):
    def has_ending(beginning, ending):
        assert client.all_events("failed") == []
        return client.all_events(beginning)[-1].endswith(ending)

    assert holder("put app/config/k after") == holder("unlock") == "ok"
    until(lambda: has_ending("view", "k=after") and has_ending("change", "k after"))
    until(lambda: has_ending("registered", "true") and len(client.all_events("leading")) > 1)
    until(lambda: client("proclaim B") == "ok")
    until(lambda: has_ending("leader", "B"))
    assert until(lambda: client.all_events("thread 0"))[0].isdigit()
    assert cluster.get("app/web") == "up"
    until(lambda: client("stale") == "-")


def test_handles_outlast_a_proxy_that_responds_with_errors(start, cluster, network):
    client, holder = start(timeout_s=4), start(endpoints=cluster.endpoints)
    start_handles(client, holder, cluster)
    network.set(status=404)
    assert client("take 1 app/free") == "ok"
    for status in (404, 400, 401, 403, 502, 200):
        n_requests = network.count()
        network.set(status=status)
        until(lambda n_requests=n_requests: network.count() >= n_requests + 10)
    wait_until_leases_have_expired(client, cluster)
    network.heal()
    check_handles(client, holder, cluster)
    assert until(lambda: client.all_events("thread 1"))[0].isdigit()


@pytest.mark.cluster(size=1, flags=["--bcrypt-cost=4"])
def test_handles_outlast_a_login_that_is_invalid_for_a_while(start, cluster, network):
    def set_password(password):
        cluster.ctl("user", "passwd", "app", "--interactive=false", text=f"{password}\n")

    cluster.enable_users()
    client = start(timeout_s=4, environment={"PAWLCTL_USER": "app:app"})
    holder = start(endpoints=cluster.endpoints, environment={"PAWLCTL_USER": "root:root"})
    start_handles(client, holder, cluster)
    set_password("other")
    network.heal()
    wait_until_leases_have_expired(client, cluster)
    assert client("get app/k") == "error denied"
    set_password("app")
    check_handles(client, holder, cluster)


def test_changes_outlast_a_login_that_ends_on_an_open_stream(start, cluster):
    cluster.enable_users()
    client = start(environment={"PAWLCTL_USER": "app:app"})
    assert client(f"changes app/config/ {cluster.revision()}") == "ok"
    assert client("put app/config/k before") == "ok"
    until(lambda: client.all_events("change"))
    # The password stays the same, but the member cancels the watch.
    cluster.ctl("user", "passwd", "app", "--interactive=false", text="app\n")
    assert client("put app/config/k after") == "ok"
    until(lambda: client.all_events("failed") or len(client.all_events("change")) == 2)
    assert client.all_events("failed") == []


def peek_for(client, seconds):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        client("peek request/ 100")


def test_short_views_do_not_starve_a_view_with_a_large_change(start, cluster, network):
    client = start(timeout_s=60)
    assert client("view config/") == "ok"
    client.wait_for_view("")
    network.set(reset=False, bytes_per_s=60_000)
    assert client("peek request/ 100") == "ok"
    cluster.ctl("put", "config/large", "v" * 100_000 + "end")

    def has_arrived():
        assert client("peek request/ 100") == "ok"
        return client.all_events("view")[-1].endswith("end")

    until(has_arrived)


def test_short_views_do_not_keep_a_quiet_feed_at_its_old_revision(start, cluster, network):
    client = start(timeout_s=6)
    assert client(f"changes quiet/ {cluster.revision()}") == "ok"
    cluster.ctl("put", "quiet/a", "first")
    client.event("change")
    for _ in range(3):
        assert client("put other v") == "ok"
    peek_for(client, 8)  # heartbeats move the feed on, which shows in no event
    cluster.ctl("compaction", str(cluster.revision()))
    network.heal()
    peek_for(client, 1)
    cluster.ctl("put", "quiet/a", "second")
    assert client.event("").endswith("quiet/a second")


def test_short_ttl_does_not_starve_the_renewals_of_a_long_one(start, network):
    network.set(reads_requests=True)
    client = start(timeout_s=60)
    assert client("lock job ttl=12").isdigit()
    until(lambda: client("register web/a up ttl=1") == "ok")
    network.set(reset=False, delays_s={"renew": 1})
    time.sleep(13)  # the TTL passes; nothing must happen
    assert client("held") == "true"


def test_short_ttl_does_not_close_the_slow_connection_of_a_long_one(start, cluster, network):
    """Handshakes and health checks also take longer than a renewal of the short TTL may."""
    network.set(reads_requests=True)
    client, holder = start(), start(endpoints=cluster.members[0].endpoint)
    assert holder("lock gate ttl=3600").isdigit()
    assert client("lock job ttl=12").isdigit()
    assert client("take 0 gate ttl=2") == "ok"
    until(lambda: len(cluster.queue("gate")) == 2)
    network.set(reset=False, latency_s=0.8)
    time.sleep(25)  # two TTLs pass; nothing must happen
    assert client("held") == "true"


def test_lock_is_lost_when_only_its_lease_is_confirmed(start, cluster, network):
    network.set(reads_requests=True)
    client = start(timeout_s=3)
    assert client("lock job ttl=6").isdigit()
    time.sleep(10)  # the response of Acquire becomes too old; nothing must happen
    assert client("held") == "true"
    network.set(delays_s={"subscribe": math.inf})
    n_renewals = network.count("renew")
    assert client.event("lost") != ""
    assert network.count("renew") > n_renewals
    assert client("held") == "false"
    until(lambda: cluster.queue("job") == [])


def test_delay_applies_when_the_key_is_no_longer_confirmed(start, cluster, network):
    network.set(reads_requests=True, delays_s={"subscribe": math.inf})
    client = start(timeout_s=3)
    token = int(client("lock job ttl=6 delay=600"))
    client.event("lost")
    assert client("unlock") == "ok"
    assert client.exit() == 0
    assert cluster.queue("job") == [token]


def test_waiter_gets_its_grant_without_any_report(start, cluster, network):
    network.set(reads_requests=True, delays_s={"subscribe": math.inf})
    holder, waiter = start(endpoints=cluster.endpoints), start(timeout_s=3)
    assert holder("lock job ttl=600").isdigit()
    waiter.send("lock job ttl=6")
    until(lambda: len(cluster.queue("job")) == 2)
    token = cluster.queue("job")[1]
    until(lambda: network.count("acquire") > 1)  # a retry must keep the place
    assert holder("unlock") == "ok"
    assert waiter.receive() == str(token)


# In C and Go, a lack of memory ends the process.
@pytest.mark.parametrize("name", [name for name in NAMES if name not in ("c", "go")])
def test_loops_that_die_are_started_again_or_the_client_ends(start, cluster):
    client = start()
    assert client("view config/") == "ok"
    client.wait_for_view("")
    assert client("lock first ttl=6").isdigit()
    assert client("sabotage") == "ok"
    if client("put config/k new") != "ok":
        for event in ("lost", "failed"):
            until(lambda event=event: client.all_events(event))
        assert client("lock second").startswith("error")
        return
    client.wait_for_view("config/k=new")
    assert client("lock second ttl=6").isdigit()
    time.sleep(7)  # the TTL passes; nothing must happen
    assert client("held") == "true"
    cluster.ctl("lock-break", "second", "--reason", "noticed")
    until(lambda: any("noticed" in reason for reason in client.all_events("lost")))
