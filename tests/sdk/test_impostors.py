"""No setting of the process makes a library other than Python's send anything to an impostor.

See "Process-wide settings" in docs/deploy/tls.md. The genuine server shows that each setup works.
"""

import contextlib
import dataclasses
import pathlib
import shutil
import socket
import ssl
import threading

import pytest
from cluster import until
from driver import NAMES, Driver
from proxy import Tunnel, shut
from test_certificates import HOST, Row, Server, create_files
from test_environment import as_ca_of_the_system

RIGHT_NAMES = f"DNS:{HOST},IP:127.0.0.1"
WRONG_NAMES = "DNS:other.test,DNS:localhost,IP:127.0.0.2"
MOUNT_HOSTS = 'mount --bind "$0" /etc/hosts && exec "$@"'
FILES = {
    "openssl.cnf": """
        openssl_conf = init
        nodejs_conf = init
        [init]
        ssl_conf = ssl
        [ssl]
        system_default = lax
        [lax]
        CipherString = ALL:@SECLEVEL=0
        VerifyCAFile = {foreign}/root.crt
    """,
    # Programs and packages do these things to accept any certificate.
    "patch.cjs": """
        const tls = require("node:tls");
        const connect = tls.connect;
        tls.connect = (options) => connect({{ ...options, rejectUnauthorized: false }});
        tls.checkServerIdentity = () => undefined;
        require("node:https").globalAgent.options.rejectUnauthorized = false;
    """,
    "java.security": "jdk.tls.disabledAlgorithms=\njdk.certpath.disabledAlgorithms=\n",
}


@dataclasses.dataclass
class Setup:
    libraries: str
    environment: dict = dataclasses.field(default_factory=dict)
    java_options: str = ""  # Defaults.java explains the property driver.defaults.
    files: tuple = ("CACERT",)  # Without a CA file, the system trusts the genuine CA.
    route: str = "address"


SETUPS = {
    "ca_file": Setup("c go java node"),
    "host_name": Setup("c go java node", route="name"),
    "client_certificate": Setup("c go java node", files=("CACERT", "CERT", "KEY")),
    "system_cas": Setup("c go java node", files=()),
    "unix_socket": Setup("c go", route="socket"),
    "https_proxy": Setup("go", route="tunnel"),
    "foreign_system_cas": Setup(
        "c go", {"SSL_CERT_FILE": "{foreign}/root.crt", "SSL_CERT_DIR": "{foreign}"}
    ),
    "openssl_conf": Setup("c node", {"OPENSSL_CONF": "{genuine}/openssl.cnf"}),
    "godebug": Setup("go", {"GODEBUG": "x509ignoreCN=0,tlssha1=1"}),
    "reject_unauthorized": Setup("node", {"NODE_TLS_REJECT_UNAUTHORIZED": "0"}),
    "foreign_extra_cas": Setup("node", {"NODE_EXTRA_CA_CERTS": "{foreign}/root.crt"}),
    "cipher_list": Setup(
        "node", {"NODE_OPTIONS": "--tls-min-v1.0 --tls-cipher-list=ALL:aNULL:@SECLEVEL=0"}
    ),
    "patched_tls": Setup("node", {"NODE_OPTIONS": "--require={genuine}/patch.cjs"}),
    "default_context": Setup("java", java_options="-Ddriver.defaults=context", files=()),
    "default_algorithm": Setup("java", java_options="-Ddriver.defaults=algorithm"),
    "default_algorithm_and_system_cas": Setup(
        "java", java_options="-Ddriver.defaults=algorithm", files=("CERT", "KEY")
    ),
    "own_context": Setup("java", java_options="-Ddriver.ownContext=true", files=()),
    "properties": Setup(
        "java",
        java_options="-Djdk.internal.httpclient.disableHostnameVerification=true"
        " -Djdk.tls.trustNameService=true -Djava.security.properties={genuine}/java.security"
        " -Djdk.tls.client.cipherSuites=TLS_AES_128_GCM_SHA256,TLS_ECDH_anon_WITH_AES_128_CBC_SHA",
    ),
}


class AnonymousServer(Server):
    """Offers only cipher suites that need no certificate."""

    def __init__(self, directory):
        super().__init__(directory)
        self.context.maximum_version = ssl.TLSVersion.TLSv1_2
        self.context.set_ciphers("aNULL:@SECLEVEL=0")


@pytest.fixture(scope="module")
def directories(tmp_path_factory):
    """The certificates of each kind of server, whose CAs all have the same name."""
    paths = {kind: tmp_path_factory.mktemp(kind) for kind in ("genuine", "foreign", "misnamed")}
    for kind, path in paths.items():
        create_files(Row(True, names=WRONG_NAMES if kind == "misnamed" else RIGHT_NAMES), path)
    for file, text in FILES.items():
        (paths["genuine"] / file).write_text(text.format(**paths))
    return paths


def listen_on_socket(server, path, stack):
    def accept():
        with contextlib.suppress(OSError):
            while True:
                client, _ = listener.accept()
                threading.Thread(target=server.serve, args=(client,), daemon=True).start()

    listener = stack.enter_context(socket.create_server(str(path), family=socket.AF_UNIX))
    stack.callback(shut, listener)
    threading.Thread(target=accept, daemon=True).start()


def route_to(server, route, directory, stack):
    """Returns the endpoint, and the variables that it needs."""
    if route == "socket":
        listen_on_socket(server, directory / HOST, stack)
        return f"unixs://{directory}/{HOST}", {}
    if route == "tunnel":
        tunnel = Tunnel(server.address)
        stack.callback(tunnel.close)
        variables = {"HTTPS_PROXY": f"http://{tunnel.endpoint}", "NO_PROXY": "none.test"}
        return f"https://{HOST}", variables
    host = HOST if route == "name" else "127.0.0.1"
    return f"https://{host}:{server.address[1]}", {"NO_PROXY": "*"}


@pytest.mark.parametrize("kind", ["genuine", "foreign", "misnamed", "anonymous"])
@pytest.mark.parametrize(
    ("name", "setup"),
    [
        pytest.param(name, setup, id=f"{name}-{title}")
        for title, setup in SETUPS.items()
        for name in setup.libraries.split()
        if name in NAMES
    ],
)
def test_only_the_genuine_server_receives_data(
    name, setup, kind, directories, tmp_path_factory, stack
):
    genuine, scratch = directories["genuine"], tmp_path_factory.mktemp("client")
    server = AnonymousServer(genuine) if kind == "anonymous" else Server(directories[kind])
    stack.callback(server.close)
    endpoint, environment = route_to(server, setup.route, scratch, stack)
    # A server with the wrong names has a certificate from the CA that the client trusts.
    trusted = directories[kind] if kind == "misnamed" else genuine
    ca = pathlib.Path(shutil.copy(trusted / "root.crt", scratch))
    files = {"CACERT": ca, "CERT": genuine / "server.crt", "KEY": genuine / "server.key"}
    environment |= {f"PAWLCTL_{option}": files[option] for option in setup.files}
    environment |= {k: value.format(**directories) for k, value in setup.environment.items()}
    if "CACERT" not in setup.files:
        environment |= as_ca_of_the_system(name, ca)
    environment["JDK_JAVA_OPTIONS"] = setup.java_options.format(**directories)
    environment["PAWLCTL_USER"] = "root:secret"
    wrapper = ["unshare", "-rm", "sh", "-c", MOUNT_HOSTS, genuine / "hosts"]
    client = Driver(name, endpoint, environment=environment, wrapper=wrapper)
    stack.callback(client.kill)
    client.send("get k")
    # A health check may end without data, so one connection does not prove a rejection.
    results = server.was_trusted
    until(lambda: any(results) or len(results) > 4 or (results and not client.responses.empty()))
    assert any(results) == (kind == "genuine")
