"""Each library accepts the same server certificates as pawlctl: see docs/deploy/tls.md."""

import contextlib
import dataclasses
import ssl
import subprocess
import time

import pytest
from cluster import BUILD, until
from driver import NAMES, Driver
from proxy import Proxy

HOST = "m1.pawl.test"
EC = "ec -pkeyopt ec_paramgen_curve:P-256"


@dataclasses.dataclass
class Row:
    """The chain is root, issuing, server. The strings are in the syntax of openssl."""

    is_valid: bool
    host: str = HOST  # also the common name
    names: str = f"DNS:{HOST}"
    extension: str = ""
    key: str = EC
    days: int = 2
    sha1: str = ""  # the certificate whose signature uses SHA-1
    issuer_is_ca: bool = True
    root_extension: str = ""
    root_days: int = 2
    exceptions: tuple = ()  # the libraries that are documented to decide otherwise
    trusted: str = "root"
    sent: str = "server issuing"


ROWS = {
    "root": Row(True),
    "intermediate_ca": Row(True, trusted="issuing"),
    "own_certificate": Row(True, trusted="server"),
    "second_ca": Row(True, trusted="other root"),
    "other_ca": Row(False, trusted="other", sent="server issuing root"),
    "incomplete_chain": Row(False, sent="server"),
    "issuer_is_not_a_ca": Row(False, issuer_is_ca=False),
    "expired": Row(False, days=0),
    "only_for_clients": Row(False, extension="extendedKeyUsage=clientAuth"),
    "expired_root": Row(False, root_days=0, exceptions=("java",)),
    "root_only_for_clients": Row(
        False, root_extension="extendedKeyUsage=clientAuth", exceptions=("java",)
    ),
    "root_for_other_names": Row(
        False, root_extension="nameConstraints=permitted;DNS:other.test", exceptions=("java",)
    ),
    "rsa_1024": Row(True, key="rsa:1024"),
    "rsa_768": Row(False, key="rsa:768"),
    "sha1_server": Row(False, sha1="server"),
    "sha1_intermediate": Row(False, sha1="issuing"),
    "sha1_trusted_intermediate": Row(True, sha1="issuing", trusted="issuing"),
    "sha1_root": Row(True, sha1="root", sent="server issuing root"),
    "other_name": Row(False, names="DNS:m2.pawl.test"),
    "upper_case": Row(True, names=f"DNS:{HOST.upper()}"),
    "final_dot": Row(True, host=f"{HOST}."),
    "common_name": Row(False, names=""),
    "common_name_beside_an_address": Row(False, names="IP:127.0.0.1"),
    "address": Row(True, host="127.0.0.1", names="IP:127.0.0.1"),
    "address_as_a_name": Row(False, host="127.0.0.1", names="DNS:127.0.0.1"),
    "wildcard": Row(True, names="DNS:*.pawl.test"),
    "wildcard_for_two_labels": Row(False, host=f"a.{HOST}", names="DNS:*.pawl.test"),
    "partial_wildcard": Row(False, names="DNS:m*.pawl.test"),
    "underscore": Row(True, host="pawl_1", names="DNS:pawl_1"),
}


def create_files(row, directory):
    def openssl(words):
        subprocess.run(["openssl", *words.split()], cwd=directory, check=True)

    def issue(name, issuer, extensions, subject=None, key=EC, days=2):
        (directory / "extensions").write_text(extensions)
        openssl(
            f"req -config /dev/null -newkey {key} -nodes -keyout {name}.key"
            f" -subj /CN={subject or name} -out request"
        )
        signer = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else f"-key {name}.key"
        openssl(
            f"x509 -req -in request {signer} -days {days} -extfile extensions"
            f" -{'sha1' if row.sha1 == name else 'sha256'} -out {name}.crt"
        )

    issue("root", None, f"basicConstraints=CA:true\n{row.root_extension}", days=row.root_days)
    issue("other", None, "basicConstraints=CA:true")
    issue("issuing", "root", f"basicConstraints=CA:{str(row.issuer_is_ca).lower()}")
    names = row.names and f"subjectAltName={row.names}"
    extensions = f"basicConstraints=CA:false\n{names}\n{row.extension}"
    issue("server", "issuing", extensions, row.host, row.key, row.days)
    if not row.days or not row.root_days:
        time.sleep(2)  # the certificate expires
    for file, parts in {"trusted": row.trusted, "sent": row.sent}.items():
        texts = [(directory / f"{part}.crt").read_text() for part in parts.split()]
        (directory / file).write_text("".join(texts))
    (directory / "hosts").write_text(f"127.0.0.1 {HOST} {row.host}\n")


class Server(Proxy):
    """Presents any certificate, and records for each connection whether the client sent data."""

    def __init__(self, directory):
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.set_ciphers("DEFAULT:@SECLEVEL=0")
        self.context.set_alpn_protocols(["h2"])
        self.context.load_cert_chain(directory / "sent", directory / "server.key")
        self.was_trusted = []
        super().__init__(None)

    def serve(self, client):
        data = b""
        with contextlib.suppress(OSError), self.context.wrap_socket(client, True) as secure:
            data = secure.recv(1)
        self.was_trusted.append(bool(data))


def is_accepted(name, row, directory, stack):
    server = Server(directory)
    stack.callback(server.close)
    command = '"$1" get k --command-timeout="$2"ms' if name == "pawlctl" else '"$@"'
    script = f'mount --bind "$0" /etc/hosts && exec {command}'
    client = Driver(
        BUILD / name if name == "pawlctl" else name,
        f"https://{row.host}:{server.address[1]}",
        environment={"PAWLCTL_CACERT": directory / "trusted", "NO_PROXY": "*"},
        wrapper=["unshare", "-rm", "sh", "-c", script, directory / "hosts"],
    )
    stack.callback(client.kill)
    if name != "pawlctl":
        client.send("get k")
    # A health check may end without data, so one connection does not prove a rejection.
    results = server.was_trusted
    until(lambda: any(results) or len(results) > 4 or (results and not client.responses.empty()))
    client.kill()
    return any(results)


@pytest.mark.parametrize("row", ROWS.values(), ids=ROWS)
def test_libraries_judge_a_server_certificate_as_pawlctl_does(row, tmp_path, stack):
    create_files(row, tmp_path)
    names = ["pawlctl", *NAMES]
    wrong = [name for name in names if is_accepted(name, row, tmp_path, stack) != row.is_valid]
    assert wrong == [name for name in names if name in row.exceptions]
