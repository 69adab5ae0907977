"""Client options, with defaults from pawlctl's environment variables."""

import os
import pathlib
import re
import ssl
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, cast

from ._base import log

Path = str | os.PathLike[str]

_PORT = 2379
_ENDPOINT = re.compile(
    r"(?:(?P<scheme>https?)://)?(?P<host>\[[\w:.%]+\]|[\w.-]+)(?::(?P<port>\d{1,5}))?/?", re.ASCII
)
# gevent, eventlet and truststore replace `ssl.SSLContext` with a subclass, at any time.
_STANDARD_CONTEXT, _NATIVE_CONTEXT = cast(Any, ssl.SSLContext.__mro__[-3:-1])


@dataclass(frozen=True)
class Settings:
    endpoints: list[str]  # http://HOST:PORT, https://HOST:PORT or unix://PATH
    timeout: float
    tls: ssl.SSLContext | None
    user: str = field(repr=False)  # It may be "name:password".
    password: str = field(repr=False)


def resolve(
    endpoints: str | Sequence[str] | None,
    timeout: float,
    ca: Path | None,
    cert: Path | None,
    key: Path | None,
    user: str | None,
    password: str | None,
) -> Settings:
    """Check the options. An option that is None comes from the environment."""
    if not timeout > 0:
        raise ValueError(f"timeout must be a positive number of seconds, not {timeout}")
    ca, cert, key = _option(ca, "CACERT"), _option(cert, "CERT"), _option(key, "KEY")
    if key and not cert:
        raise ValueError(
            f"no certificate was given for TLS key {key}: pass cert, or set PAWLCTL_CERT"
        )
    user = _option(user, "USER")
    if password is None and ":" in user:
        user, password = user.split(":", 1)
    password = _option(password, "PASSWORD")
    if user and not password:
        name = user.partition(":")[0]
        raise ValueError(
            f"no password was given for user {name!r}: pass password, or set PAWLCTL_PASSWORD"
        )
    if "\0" in user + password:
        raise ValueError("the user and the password must not contain a zero byte")

    skips_verify = _is_true("INSECURE_SKIP_TLS_VERIFY", "false")
    wants_tls = bool(ca or cert or skips_verify) or not _is_true("INSECURE_TRANSPORT", "true")
    if endpoints is None:
        _check_endpoint_variables()
        endpoints = _option(None, "ENDPOINTS") or "127.0.0.1:2379"
    items = endpoints.split(",") if isinstance(endpoints, str) else list(endpoints)
    if any("@" in item and not item.strip().startswith("unix:") for item in items):
        # The error for a malformed endpoint would quote the password.
        raise ValueError("an endpoint must not contain a user or a password")
    urls = [_parse_endpoint(item.strip(), wants_tls) for item in items]
    if not urls:
        raise ValueError("the list of endpoints is empty")
    has_tls = any(url.startswith("https:") for url in urls)
    tls = _reloading_context([ca, cert, key], skips_verify) if has_tls else None
    return Settings(urls, timeout, tls, user, password)


def _option(given: Path | None, name: str) -> str:
    if given is not None:
        return os.fspath(given)
    return os.environ.get(f"PAWLCTL_{name}") or os.environ.get(f"ETCDCTL_{name}", "")


def _check_endpoint_variables() -> None:
    """Fail if the environment is ambiguous; see pawlctl(1), ENVIRONMENT."""
    conflict = "PAWLCTL_ENDPOINTS and {} may name different clusters; unset one of them"
    own, etcd = os.environ.get("PAWLCTL_ENDPOINTS"), os.environ.get("ETCDCTL_ENDPOINTS")
    if own and etcd and etcd != own:
        raise ValueError(conflict.format("ETCDCTL_ENDPOINTS"))
    if own and os.environ.get("ETCDCTL_DISCOVERY_SRV"):
        raise ValueError(conflict.format("ETCDCTL_DISCOVERY_SRV"))


def _is_true(name: str, default: str) -> bool:
    return (_option(None, name) or default).lower() in ("true", "1")


def _parse_endpoint(text: str, wants_tls: bool) -> str:
    if text.startswith("unix:"):
        return "unix://" + os.path.abspath(text.removeprefix("unix:").removeprefix("//"))
    match = _ENDPOINT.fullmatch(text)
    if not match or not 0 < int(match["port"] or _PORT) < 65536:
        raise ValueError(
            f"invalid endpoint {text!r}: expected [http[s]://]host[:port] or "
            "unix://path (write an IPv6 address as [::1]:2379)"
        )
    default_scheme = "https" if wants_tls else "http"
    return f"{match['scheme'] or default_scheme}://{match['host']}:{match['port'] or _PORT}"


class _StandardContext(_STANDARD_CONTEXT):  # type: ignore[misc, valid-type]
    """The standard class. Its setters recurse endlessly once `ssl.SSLContext` has been replaced."""

    verify_flags, verify_mode = _NATIVE_CONTEXT.verify_flags, _NATIVE_CONTEXT.verify_mode


class _OuterContext(ssl.SSLContext):
    """A context that only has `wrap_bio()` called, which hands over to the current context."""

    # aiofastnet, which can replace the connections of asyncio, would otherwise skip `wrap_bio()`.
    _aiofastnet_force_fallback_ssl = True


def _reloading_context(files: list[str], skips_verify: bool) -> ssl.SSLContext:
    """Return a context that reloads the files for each connection, or uses the last valid ones."""
    # The program may change its working directory.
    ca, cert, key = (str(pathlib.Path(file).absolute()) if file else "" for file in files)
    good = _tls_context(ca, cert, key, skips_verify)
    loaded: list[bytes] = []  # The contents of the files at the last good reload.

    def wrap_bio(*arguments: Any, **options: Any) -> ssl.SSLObject:
        nonlocal good, loaded
        try:
            present = [pathlib.Path(file).read_bytes() for file in (ca, cert, key) if file]
            if present != loaded:
                good, loaded = _tls_context(ca, cert, key, skips_verify), present
        except (OSError, ValueError) as error:
            log.warning("TLS reload failed; still using the previous certificates: %s", error)
        connection = good.wrap_bio(*arguments, **options)
        if skips_verify or good.check_hostname:  # Other code may have changed the context.
            # `Channel` sends nothing on a connection without this attribute.
            vars(connection)["pawl_uses_ca_file"] = bool(ca) and not skips_verify
        return connection

    context = _OuterContext(ssl.PROTOCOL_TLS_CLIENT)  # It trusts no CA.
    context.wrap_bio = wrap_bio  # type: ignore[method-assign]
    return context


def _reject_passphrase() -> str:
    # Without this callback, OpenSSL would prompt on the terminal.
    raise OSError("the private key is encrypted; remove its passphrase with 'openssl pkey'")


def _tls_context(ca: str, cert: str, key: str, skips_verify: bool) -> ssl.SSLContext:
    # truststore's class would add the system's CAs to those of the file.
    context = (_StandardContext if ca else ssl.SSLContext)(ssl.PROTOCOL_TLS_CLIENT)
    try:
        if ca:
            context.load_verify_locations(ca)
        else:
            context.load_default_certs()
        if cert:
            context.load_cert_chain(cert, key or None, _reject_passphrase)
    except OSError as error:  # The original message does not name the file.
        files = ", ".join(filter(None, (ca, cert, key)))
        raise ValueError(f"cannot load the TLS files {files}: {error}") from error
    # The strict mode rejects certificates that pawlctl accepts.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # The CA file need not have a root.
    context.hostname_checks_common_name = False
    # Like pawlctl, level 1 allows RSA-1024 but not SHA-1. A host's stricter policy is kept.
    if ssl.OPENSSL_VERSION_INFO >= (3,) and context.security_level == 2:
        context.set_ciphers(":".join(c["name"] for c in context.get_ciphers()) + ":@SECLEVEL=1")
    context.check_hostname = not skips_verify
    context.verify_mode = ssl.CERT_NONE if skips_verify else ssl.CERT_REQUIRED
    return context
