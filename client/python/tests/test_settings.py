import os
import ssl
import subprocess
from pathlib import Path

import pytest

from pawl._settings import Settings, resolve


def settings(user: str | None = None, password: str | None = None, **variables: str) -> Settings:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "environ", variables)
        return resolve(None, 5, None, None, None, user, password)


def test_variable_of_a_job_overrides_an_inherited_one() -> None:
    for inherited, host in ("14fffa58", "job"), ("14fffa58,675ba4ca", "outer"):
        job = settings(
            PAWLCTL_ENDPOINTS="outer", ETCDCTL_ENDPOINTS="job", PAWLCTL_INHERITED=inherited
        )
        assert job.endpoints == [f"http://{host}:2379"]


def test_empty_variable_of_a_job_overrides_nothing() -> None:
    job = settings(PAWLCTL_ENDPOINTS="outer", ETCDCTL_ENDPOINTS="", PAWLCTL_INHERITED="14fffa58")
    assert job.endpoints == ["http://outer:2379"]


def test_digest_of_an_inherited_user_has_no_password() -> None:
    job = settings(PAWLCTL_USER="root:x", ETCDCTL_USER="app:y", PAWLCTL_INHERITED="bd9d9a16")
    assert job.user == "app"


def test_endpoints_are_those_of_pawlctl() -> None:
    assert settings().endpoints == ["http://127.0.0.1:2379"]
    assert settings(ETCDCTL_ENDPOINTS="a", PAWLCTL_ENDPOINTS="b").endpoints == ["http://b:2379"]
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
