"""Files, names and networks between a client and a healthy cluster."""

import contextlib
import re
import shutil
import socket
import ssl
import subprocess
import threading
import time

import pytest
from cluster import BUILD, example, free_addresses, until
from driver import NAMES
from proxy import Proxy, Tunnel, shut

pytestmark = pytest.mark.cluster(size=1)


def check_lock_and_view(client, cluster):
    """Calls work, and so do the streams that bring changes and losses."""
    assert client("lock job ttl=3600").isdigit()  # Its stream opens before that of the view.
    assert client("view config/") == "ok"
    client.wait_for_view("")
    for value in ("one", "two"):
        assert client(f"fenced-put config/k {value}") == "ok"
        client.wait_for_view(f"config/k={value}")
    cluster.ctl("lock-break", "job", "--reason", "noticed")
    assert "noticed" in client.event("lost")


def copy_certificate(cluster, user, directory):
    """Returns the variables for the copies, whose names are the same for each user."""
    directory.mkdir(exist_ok=True)
    return {k: shutil.copy(file, directory / k) for k, file in cluster.certificate(user).items()}


@pytest.mark.cluster(size=1, tls=True, flags=["--bcrypt-cost=4"])
def test_new_connection_uses_the_present_or_last_good_certificate(start, cluster, network, tmp_path):
    cluster.enable_users()
    files = copy_certificate(cluster, "app", tmp_path / "tls")
    client = start(environment=files)
    assert client("get k") == "error denied"
    copy_certificate(cluster, "root", tmp_path / "tls")
    network.heal()
    assert client("get k") == "-"
    shutil.copy(cluster.directory / "app.crt", files["PAWLCTL_CERT"])  # the key does not match
    network.heal()
    assert client("get k") == "-"
    copy_certificate(cluster, "root", tmp_path / "tls")
    files["PAWLCTL_CACERT"].write_text("")
    network.heal()
    assert client("get k") == "-"
    shutil.rmtree(tmp_path / "tls")
    network.heal()
    check_lock_and_view(client, cluster)


class Impostor:
    """A TLS server with a CA of its own. It records whether each client has sent it data."""

    def __init__(self, directory):
        subprocess.run([BUILD / "pawlctl", "cert", "all", "127.0.0.1"], cwd=directory, check=True)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(directory / "server.crt", directory / "server.key")
        self.context.set_alpn_protocols(["h2", "http/1.1"])
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.was_trusted = []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError), self.listener:
            while True:
                self.was_trusted.append(self.receives_data(self.listener.accept()[0]))

    def receives_data(self, client):
        try:
            with self.context.wrap_socket(client, server_side=True) as secured:
                return secured.recv(1) != b""
        except OSError:
            return False


def as_ca_of_the_system(name, file):
    """The variables with which the runtime of that driver trusts the CA by default."""
    if name == "node":
        return {"NODE_EXTRA_CA_CERTS": file}
    if name != "java":
        return {"SSL_CERT_FILE": file}
    store, option = file.with_suffix(".p12"), "-Djavax.net.ssl.trustStore"
    command = ["keytool", "-importcert", "-noprompt", "-storepass", "secret"]
    subprocess.run([*command, "-file", file, "-keystore", store], check=True)
    return {"JAVA_TOOL_OPTIONS": f"{option}={store} {option}Password=secret"}


@pytest.mark.cluster(size=1, tls=True)
def test_client_without_its_ca_file_does_not_trust_the_system(
    start, name, cluster, network, stack, tmp_path
):
    impostor = Impostor(tmp_path)
    stack.callback(shut, impostor.listener)
    files = copy_certificate(cluster, "root", tmp_path / "tls")
    environment = files | as_ca_of_the_system(name, tmp_path / "ca.crt")
    client = start(endpoints=f"https://{network.endpoints}", timeout_s=2, environment=environment)
    until(lambda: client("get k") == "-")
    shutil.rmtree(tmp_path / "tls")
    network.set(target=impostor.listener.getsockname())
    assert client("view config/") == client("take 0 job") == "ok"
    assert client("get k").startswith("error")
    until(lambda: impostor.was_trusted)
    assert not any(impostor.was_trusted)


def unresponsive_address(stack, host="127.0.0.1", connects=False):
    """A server that never responds. If its backlog is full, not even a connection comes about."""
    listener = stack.enter_context(socket.create_server((host, 0), backlog=64 if connects else 0))
    if not connects:
        stack.enter_context(socket.create_connection(listener.getsockname()))
    return listener.getsockname()


@pytest.mark.parametrize("host", ["pawl.test", "pawl_1"])
def test_each_address_of_a_name_is_tried(start, cluster, stack, tmp_path, host):
    """The first address refuses, and the second hangs. Resolvers prefer both to the third."""
    member = cluster.members[0]
    hung, port = unresponsive_address(stack, "127.0.0.3")
    working = free_addresses(1)[0][0]
    stack.callback(Proxy(member.address, (working, port)).close)
    hosts = tmp_path / "hosts"
    hosts.write_text("".join(f"{address} {host}\n" for address in ("127.0.0.2", hung, working)))
    client = start(
        endpoints=f"{host}:{port}",
        environment={"RESOLV_MULTI": "on", "NO_PROXY": "*"},
        wrapper=["unshare", "-rm", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', hosts],
    )
    assert client("put k v") == "ok"
    check_lock_and_view(client, cluster)


def test_working_endpoint_among_many_unresponsive_ones_is_reached_in_time(start, cluster, stack):
    endpoints = ["{}:{}".format(*unresponsive_address(stack, connects=n % 2)) for n in range(24)]
    endpoints.insert(18, cluster.endpoints)
    client = start(endpoints=",".join(endpoints), timeout_s=9)
    assert client("put k v") == "ok"
    check_lock_and_view(client, cluster)


def test_lock_outlasts_a_short_rejection_beside_an_unresponsive_endpoint(start, network, stack):
    unresponsive = "{}:{}".format(*unresponsive_address(stack))
    client = start(endpoints=f"{network.endpoints},{unresponsive}", timeout_s=60)
    assert client("lock job ttl=9").isdigit()
    network.cut()
    # One rejection may come before the search for a member, which includes the unresponsive
    # endpoint.
    until(lambda: all(proxy.n_rejected >= 2 for proxy in network.proxies))
    network.heal()
    time.sleep(9)  # the TTL passes; nothing must happen
    assert client("held") == "true"


@pytest.mark.cluster(size=1, tls=True)
@pytest.mark.parametrize("name", [name for name in NAMES if name == "go"])  # the others ignore it
def test_https_proxy_resolves_the_name_and_the_client_verifies_it(start, cluster, stack):
    tunnel = Tunnel(cluster.members[0].address)
    stack.callback(tunnel.close)
    variables = {"HTTPS_PROXY": f"http://{tunnel.endpoint}", "NO_PROXY": "none.test"}
    environment = cluster.certificate("root") | variables
    impostor = start(endpoints="other.test", environment=environment, timeout_s=2)
    assert impostor("put k v") == "error not-applied"
    impostor.kill()
    check_lock_and_view(start(endpoints="pawl.test", environment=environment), cluster)
    assert tunnel.request.startswith("CONNECT pawl.test:2379 ")


@pytest.mark.cluster(size=1, tls=True)
@pytest.mark.parametrize("name", [name for name in NAMES if name in ("c", "go")])
def test_unix_sockets_work_with_and_without_tls(start, cluster):
    member = cluster.members[0]
    urls = f"unix://{cluster.directory}/plain", f"unixs://{cluster.directory}/localhost:0"
    member.kill()
    member.start(f"--listen-client-urls=https://{member.endpoint},{','.join(urls)}")
    for url in urls:
        assert start(endpoints=url, environment=cluster.certificate("root"))("put k v") == "ok"


def test_lock_view_and_calls_go_on_when_a_nat_forgets_all_connections(start, cluster, network):
    client = start(timeout_s=6)
    assert client("view config/") == "ok"
    client.wait_for_view("")
    assert client("lock job ttl=9").isdigit()
    network.set(reset=False, bytes_per_s=5000)  # the reads overlap, so a pool grows
    assert client("gets k 16") == "ok"
    network.set(reset=False, bytes_per_s=float("inf"))
    network.forget_connections()
    time.sleep(10)  # the TTL passes; nothing must happen
    assert client("held") == "true"
    assert client("fenced-put config/k v") == "ok"
    client.wait_for_view("config/k=v")


def proxy_command(program, lines, directory):
    file = directory / "proxy.conf"
    if program == "haproxy":
        file.write_text(
            "global\n    maxconn 100\n    log stderr local0\n"
            f"{lines}    log global\n    option log-health-checks\n"
        )
        return ["haproxy", "-db", "-f", file]
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    paths = "".join(f"{kind}_temp_path {kind};\n" for kind in kinds)
    file.write_text(
        "daemon off; master_process off; pid pid; events {}\n"
        f"http {{ access_log off;\n{paths}{lines}}}\n"
    )
    return ["nginx", "-p", directory, "-c", file, "-e", "stderr"]


def start_proxy(program, lines, cluster, stack):
    """Start a proxy with lines of the guide, and return its endpoints for gRPC and for JSON.

    Only the last of the three members in the guide is up.
    """
    front, json_front, *down = ("{}:{}".format(*address) for address in free_addresses(4))
    written = ("10.0.0.9:2379", "10.0.0.9:8080", "10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379")
    for old, new in zip(written, (front, json_front, *down, cluster.endpoints), strict=True):
        lines = lines.replace(old, new)
    log = cluster.directory / "proxy.log"
    with log.open("w") as output:
        command = proxy_command(program, lines, cluster.directory)
        proxy = stack.enter_context(subprocess.Popen(command, stderr=output))
    stack.callback(proxy.kill)
    if program == "nginx":
        return front, json_front
    # HAProxy also uses a member that it has not checked yet.
    until(lambda: "pawl/m3 succeeded" in log.read_text())
    return front, front


@pytest.mark.parametrize("program", ["nginx", "haproxy"])
def test_streams_pass_the_proxy_of_the_guide(start, name, cluster, stack, program):
    lines = re.sub("default-server.*", "", example("docs/deploy/proxies.md", program))
    front, json_front = start_proxy(program, lines, cluster, stack)
    until(lambda: cluster.run("get", "k", endpoints=front).returncode == 0)
    endpoint = front if name in ("c", "go") else json_front
    # With this timeout, no reconnect can make up for a stream that is held back.
    check_lock_and_view(start(endpoints=endpoint, timeout_s=600), cluster)


@pytest.mark.cluster(size=1, tls=True)
def test_haproxy_of_the_guide_serves_members_with_mtls_and_rbac(start, cluster, stack):
    files = cluster.directory
    cluster.enable_users()
    cluster.ctl("cert", "client", "haproxy")
    pem = (files / "haproxy.crt").read_text() + (files / "haproxy.key").read_text()
    (files / "haproxy.pem").write_text(pem)
    lines = example("docs/deploy/proxies.md", "haproxy").replace("/etc/haproxy", str(files))
    front, _ = start_proxy("haproxy", lines, cluster, stack)
    cluster.ctl("cert", "add-host", "server.crt", front.split(":")[0])
    until(lambda: cluster.run("get", "k", endpoints=front).returncode == 0)
    client = start(endpoints=front, environment=cluster.certificate("root"), timeout_s=600)
    check_lock_and_view(client, cluster)


def test_only_endpoint_that_leads_back_to_the_old_cluster_is_rejected(
    start, cluster, network, new_cluster
):
    old = new_cluster(size=1)
    old.ctl("snapshot", "save", "backup")
    cluster.restore(old.directory / "backup")
    revision = old.revision()
    holder, waiter, watcher = start(), start(), start()
    assert holder("lock job ttl=600").isdigit()
    assert holder("register web/a one ttl=600") == holder("view config/") == "ok"
    holder.wait_for_view("")
    assert watcher(f"changes job/ {cluster.revision()}") == holder("listen") == "ok"
    assert waiter("get k") == "-"
    waiter.send("lock job ttl=600")
    watcher.event("change")
    network.set(target=old.members[0].address)
    assert waiter.receive() == "error cluster-id-mismatch"
    watcher.event("failed cluster-id-mismatch")
    for event in ("lost", "registered false", "failed cluster-id-mismatch"):
        until(lambda event=event: holder.all_events(event))
    assert holder("stale").isdigit()
    for client in (holder, waiter, watcher):
        assert client("get k") == client("put k v") == "error cluster-id-mismatch"
    assert old.revision() == revision
    assert until(lambda: holder.all_events("reachable")) == ["false"]
