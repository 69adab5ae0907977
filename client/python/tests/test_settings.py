import os
import ssl
import subprocess
from pathlib import Path

import pytest

import pawl
from pawl._settings import Settings, resolve


def settings(user: str | None = None, password: str | None = None, **variables: str) -> Settings:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "environ", variables)
        return resolve(None, 5, None, None, None, user, password)


@pytest.mark.parametrize("other", ["ETCDCTL_ENDPOINTS", "ETCDCTL_DISCOVERY_SRV"])
def test_endpoint_variables_must_agree_unless_endpoints_are_given(
    other: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "environ", {"PAWLCTL_ENDPOINTS": "a", other: "b"})
    with pytest.raises(ValueError, match=f"PAWLCTL_ENDPOINTS and {other} .* unset one"):
        resolve(None, 5, None, None, None, None, None)
    assert resolve("c", 5, None, None, None, None, None).endpoints == ["http://c:2379"]


def test_empty_variable_counts_as_unset() -> None:
    assert settings(PAWLCTL_ENDPOINTS="a", ETCDCTL_ENDPOINTS="").endpoints == ["http://a:2379"]
    assert settings(PAWLCTL_ENDPOINTS="", ETCDCTL_ENDPOINTS="b").endpoints == ["http://b:2379"]


def test_pawlctl_variable_wins_for_other_settings_unless_empty() -> None:
    assert settings(PAWLCTL_USER="root:x", ETCDCTL_USER="app:y").user == "root"
    assert settings(PAWLCTL_USER="", ETCDCTL_USER="app:y").user == "app"


def test_endpoints_are_those_of_pawlctl() -> None:
    assert settings().endpoints == ["http://127.0.0.1:2379"]
    assert settings(ETCDCTL_ENDPOINTS="b", PAWLCTL_ENDPOINTS="b").endpoints == ["http://b:2379"]
    text = "a:1, http://[::1]/,unix:///run/pawl"
    assert settings(ETCDCTL_ENDPOINTS=text, PAWLCTL_INSECURE_TRANSPORT="false").endpoints == [
        "https://a:1",
        "http://[::1]:2379",
        "unix:///run/pawl",
    ]


@pytest.mark.parametrize("text", ["::1", "a:0", "a:65536", "ftp://a", "a/b", "a,"])
def test_bad_endpoint_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="invalid endpoint"):
        settings(PAWLCTL_ENDPOINTS=text)


def test_user_may_have_its_password() -> None:
    joined, apart = settings(PAWLCTL_USER="a:b:c"), settings("a:b", "c")
    assert (joined.user, joined.password, apart.user, apart.password) == ("a", "b:c", "a:b", "c")
    with pytest.raises(ValueError, match="no password was given"):
        settings("a")


def test_key_without_its_certificate_does_not_select_plain_text() -> None:
    with pytest.raises(ValueError, match="no certificate was given"):
        settings(PAWLCTL_KEY="client.key")


def test_missing_tls_file_is_named() -> None:
    with pytest.raises(ValueError, match=r"missing\.pem"):
        settings(PAWLCTL_CACERT="missing.pem")


def test_tls_file_is_read_again_after_a_change_of_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
        command = [os.environ.get("PAWLCTL", "pawlctl"), "cert", "all", "127.0.0.1"]
        subprocess.run(command, cwd=tmp_path / name, check=True)
    monkeypatch.chdir(tmp_path / "old")
    tls = settings(PAWLCTL_CACERT="ca.crt").tls

    def trusted() -> list[bytes]:
        assert tls
        connection = tls.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_hostname="a")
        return connection.context.get_ca_certs(binary_form=True)

    old = trusted()
    monkeypatch.chdir(tmp_path / "new")
    assert trusted() == old
    os.replace("ca.crt", "../old/ca.crt")
    assert trusted() != old


@pytest.mark.parametrize(
    ("endpoints", "user", "password"),
    [
        ("http://ann:secret@db", None, None),
        ("http://ann:secret,more@db", None, None),
        ("db", "ann:secret", ""),
        ("db", "ann", "secret\0more"),
        ("db", "ann\0more", "secret"),
    ],
)
def test_misplaced_credentials_are_rejected_and_not_quoted(
    endpoints: str, user: str | None, password: str | None
) -> None:
    with pytest.raises(ValueError, match="password") as error:
        pawl.connect(endpoints, user=user, password=password)
    assert "secret" not in str(error.value)


def test_socket_path_may_have_an_at_sign() -> None:
    pawl.connect("unix:///run/pawl@1/socket").close()


def test_encrypted_key_is_named_without_a_prompt(tmp_path: Path) -> None:
    cert, key = str(tmp_path / "client.crt"), str(tmp_path / "client.key")
    request = "openssl req -x509 -newkey ed25519 -subj /CN=client -passout pass:secret"
    subprocess.run([*request.split(), "-out", cert, "-keyout", key], check=True)
    with pytest.raises(ValueError, match="the private key is encrypted"):
        settings(PAWLCTL_CERT=cert, PAWLCTL_KEY=key)
