"""The Helm chart's members serve pawlctl and all libraries on a network that has only IPv6.

Each member has a network namespace of its own, as a pod does. A bridge in the clients' namespace
connects them. Not even the loopback interfaces have an IPv4 address.
"""

import re
import secrets
import subprocess

import pytest
from cluster import BUILD, PAWLD, TOP, clean_environment, until
from driver import NAMES, Driver

DOMAIN = "pawl-members.default.svc"
PODS = {f"pawl-{i}": f"fd00::1{i}" for i in range(3)}
HOSTS = {
    "names": [f"{pod}.{DOMAIN}" for pod in PODS],
    "addresses": [f"[{address}]" for address in PODS.values()],
}


def flags_of_chart(pod):
    """The flags of a voter with TLS. Its files are in the working directory."""
    text = (TOP / "packaging/kubernetes/chart/templates/_member.tpl").read_text()
    text = re.sub(r"{{- else }}.*?{{- end }}", "", text.partition("args:")[2], flags=re.S)
    for old, new in {
        '{{ include "pawl.scheme" $top }}': "https",
        '{{ include "pawl.domain" $top }}': DOMAIN,
        "$(PAWL_NAME)": pod,
        "$(MEMBERS)": ",".join(f"{each}=http://{each}.{DOMAIN}:2380" for each in PODS),
        "/var/lib/pawl": pod,
        "/etc/pawl/cluster/": "",
        "/etc/pawl/tls/tls": "server",
        "/etc/pawl/tls/": "",
    }.items():
        text = text.replace(old, new)
    identity = [f"--name={pod}", f"--initial-advertise-peer-urls=http://{pod}.{DOMAIN}:2380"]
    return identity + re.findall(r"- (--\S+)", text)


def spawn(stack, command, **options):
    process = stack.enter_context(subprocess.Popen(command, **options))
    stack.callback(process.kill)
    return process


def new_namespace(stack, unshare, script):
    """Set up a namespace. Return a process ID in it, and the wrapper that enters it."""
    script = f"ip link set lo up; ip -4 address flush dev lo; {script}; echo ready; exec cat"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    holder = spawn(stack, [*unshare, "sh", "-ec", script], **pipes)
    assert holder.stdout.readline() == b"ready\n"
    return holder.pid, f"nsenter -t{holder.pid} -U -m -n -w --preserve-credentials".split()


@pytest.mark.parametrize("hosts", HOSTS.values(), ids=HOSTS)
def test_cluster_of_the_chart_works_without_ipv4(hosts, stack, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "hosts").write_text("".join(f"{a} {pod}.{DOMAIN}\n" for pod, a in PODS.items()))
    (tmp_path / "secret").touch(0o600)
    (tmp_path / "secret").write_text(secrets.token_hex(24))
    subprocess.run([BUILD / "pawlctl", "cert", "all", f"*.{DOMAIN}", *PODS.values()], check=True)
    for pod in PODS:
        (tmp_path / pod).mkdir(0o700)
    subprocess.run([PAWLD, "--data-dir=pawl-0", "--init"], check=True)
    hub, in_hub = new_namespace(
        stack,
        ["unshare", "-rmn"],
        "mount --bind hosts /etc/hosts; ip link add name hub up type bridge mcast_snooping 0;"
        "ip address add fd00::1/64 dev hub nodad",
    )
    commands = []
    for pod, address in PODS.items():
        _, in_pod = new_namespace(
            stack,
            [*in_hub, "unshare", "-n"],
            f"ip link add name eth0 up type veth peer name {pod} netns {hub};"
            f"ip address add {address}/64 dev eth0 nodad;"
            f"nsenter -t{hub} -n ip link set {pod} master hub up",
        )
        commands.append([*in_pod, PAWLD, *flags_of_chart(pod)])
    members = [spawn(stack, command) for command in commands]

    endpoints = ",".join(f"https://{host}:2379" for host in hosts)
    files = {"PAWLCTL_CACERT": "ca.crt", "PAWLCTL_CERT": "root.crt", "PAWLCTL_KEY": "root.key"}
    environment = clean_environment() | files | {"PAWLCTL_ENDPOINTS": endpoints, "NO_PROXY": "*"}

    def succeeds(*command):
        return subprocess.run([*in_hub, *command], env=environment, check=False).returncode == 0

    def is_ready():
        """The readiness probe of each pod succeeds."""
        urls = [f"http://[{address}]:2381/readyz" for address in PODS.values()]
        return all(succeeds("curl", "-fsm2", "--noproxy", "*", url) for url in urls)

    until(is_ready)
    assert succeeds(BUILD / "pawlctl", "endpoint", "health", "--cluster", "--command-timeout=60s")
    clients = {}
    for name in NAMES:
        clients[name] = client = Driver(name, endpoints, environment=environment, wrapper=in_hub)
        stack.callback(client.kill)
        assert client(f"lock {name} ttl=60").isdigit()
        assert client("view config/") == "ok"

    # Each member is down once, so each client has to fail over.
    for n, (member, command) in enumerate(zip(members, commands), 1):
        member.kill()
        member.wait()
        assert succeeds(BUILD / "pawlctl", "put", "config/k", str(n), "--command-timeout=60s")
        for name, client in clients.items():
            assert client(f"fenced-increment count/{name}") == str(n)
            client.wait_for_view(f"config/k={n}")
        spawn(stack, command)
        until(is_ready)
