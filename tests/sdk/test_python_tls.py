"""Wherever the Python guide lets the clients run, they reach a member and reject impostors.

Most of these environments replace ssl.SSLContext, and some do so after the client was created.
"""

import contextlib
import json
import os
import shutil
import signal
import ssl
import subprocess

import pytest
from cluster import BUILD, clean_environment, until
from driver import DIRECTORY, NAMES
from proxy import Proxy

__test__ = "python" in NAMES
pytestmark = pytest.mark.cluster(size=1, tls=True, flags=["--bcrypt-cost=4"])

# The application creates its clients on import. It calls them when main() runs, which is in a
# worker if there are workers.
APPLICATION = """
{before_import}
import asyncio, json, os, pawl
{before_connect}
clients = dict()
for name, url in json.loads(os.environ["URLS"]).items():
    connect = pawl.aio.connect if name.startswith("asyncio") else pawl.connect
    clients[name] = connect(url, timeout={timeout_s} if name.endswith("member") else 1)
{after_connect}

async def get_and_close(client):
    async with client:
        return await client.get("app/k")

def get(name, client):
    try:
        if name.startswith("asyncio"):
            return asyncio.run(get_and_close(client)).text
        return client.get("app/k").text
    except Exception as error:
        return repr(error)

def main():
    with open("partial", "w") as file:
        json.dump(dict((name, get(name, client)) for name, client in clients.items()), file)
    os.rename("partial", "results")

def application(environ, start_response):
    main()
    start_response("200 OK", [])
    return []

if __name__ == "__main__":
    main()
"""
PATCHES = {
    "aiofastnet": "import aiofastnet, asyncio; "
    "asyncio.BaseEventLoop.create_connection = aiofastnet.create_connection",
    "gevent": "import gevent.monkey; gevent.monkey.patch_all()",
    "eventlet": "import eventlet; eventlet.monkey_patch()",
    "grequests": "import grequests",
    "truststore": "import truststore; truststore.inject_into_ssl()",
    "uvloop": "import asyncio, uvloop; "
    "asyncio.run = lambda work: uvloop.new_event_loop().run_until_complete(work)",
    "unverified_defaults": "import ssl; ssl.create_default_context = "
    "ssl._create_default_https_context = ssl._create_unverified_context",
    "unverified_constructor": "import ssl; ssl.SSLContext.__init__ = lambda c, *_: "
    "setattr(c, 'check_hostname', False) or setattr(c, 'verify_mode', ssl.CERT_NONE)",
}
CELERY = """
import celery
tasks = celery.Celery(broker="memory://")

@tasks.task
def task():
    main()

celery.signals.worker_ready.connect(lambda **_: task.delay(), weak=False)
"""
MULTIPROCESSING = "import app, multiprocessing; multiprocessing.Process(target=app.main).start()"
GUNICORN = "gunicorn --preload --timeout 0 --bind unix:socket app"
UWSGI = "uwsgi --master --enable-threads --http-socket ./socket --module app"
COMMANDS = {
    "script": ["python", "app.py"],
    "multiprocessing": ["python", "-c", MULTIPROCESSING],
    "gunicorn": GUNICORN.split(),
    "gunicorn_gevent": f"{GUNICORN} --worker-class gevent".split(),
    "uwsgi": UWSGI.split(),
    "uwsgi_gevent": f"{UWSGI} --gevent 10 --gevent-monkey-patch".split(),
    "celery": ["celery", "--app", "app.tasks", "worker", "--concurrency", "1"],
}
IMPOSTOR_HOST = "127.0.0.2"  # pawlctl adds 127.0.0.1 to every server certificate


class Impostor(Proxy):
    """Records for each connection whether the client sent data."""

    def __init__(self, directory, ciphers):
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(directory / "server.crt", directory / "server.key")
        if ciphers:
            self.context.maximum_version = ssl.TLSVersion.TLSv1_2
            self.context.set_ciphers(ciphers)
        self.was_trusted = []
        super().__init__(None, (IMPOSTOR_HOST, 0))

    def serve(self, client):
        data = b""
        with contextlib.suppress(OSError), self.context.wrap_socket(client, True) as secure:
            data = secure.recv(1)
        self.was_trusted.append(bool(data))


@pytest.fixture
def run(cluster, stack, tmp_path):
    """Runs the application, checks that no impostor got data, and returns the member's results.

    One impostor has the right name and a CA that the system trusts. The other has the right CA.
    """

    def start_impostor(name, ciphers, *arguments):
        directory = tmp_path / name
        directory.mkdir()
        if arguments[0] == "server":
            for file in ("ca.crt", "ca.key"):
                shutil.copy(cluster.directory / file, directory)
        subprocess.run([BUILD / "pawlctl", "cert", *arguments], cwd=directory, check=True)
        clients = ("blocking", "asyncio")
        servers = {f"{client} {name}": Impostor(directory, ciphers) for client in clients}
        for server in servers.values():
            stack.callback(server.close)
        return servers

    def run(
        command=COMMANDS["script"],
        variables=(),
        timeout_s=15,
        ciphers="",
        refusal="Unavailable",
        **code,
    ):
        impostors = start_impostor("foreign_ca", ciphers, "all", IMPOSTOR_HOST)
        impostors |= start_impostor("wrong_name", ciphers, "server", "other.test")
        members = {"blocking member": cluster.members[0], "asyncio member": cluster.members[0]}
        urls = {name: f"https://{each.endpoint}" for name, each in (impostors | members).items()}
        places = {"before_import": "", "before_connect": "", "after_connect": ""}
        (tmp_path / "app.py").write_text(APPLICATION.format(timeout_s=timeout_s, **places | code))
        environment = cluster.certificate("app") | {
            "PAWLCTL_USER": "app:app",
            "SSL_CERT_FILE": tmp_path / "foreign_ca/ca.crt",
            "HOME": tmp_path,
            "URLS": json.dumps(urls),
        }
        process = subprocess.Popen(
            [DIRECTORY / "python/venv/bin" / command[0], *command[1:]],
            cwd=tmp_path,
            env=clean_environment() | environment | dict(variables),
            start_new_session=True,
        )
        stack.callback(process.wait)
        stack.callback(os.killpg, process.pid, signal.SIGKILL)
        if command[0] in ("gunicorn", "uwsgi"):
            request = ["curl", "--silent", "--noproxy", "*", "--unix-socket", "socket", "http://a/"]
            until(lambda: subprocess.run(request, cwd=tmp_path, check=False).returncode == 0)
        until((tmp_path / "results").exists)
        results = json.loads((tmp_path / "results").read_text())
        for name, impostor in impostors.items():
            assert results[name].startswith(refusal), name
            assert not any(until(lambda each=impostor: each.was_trusted)), name
        return [results[name] for name in members]

    cluster.enable_users()
    cluster.ctl("put", "app/k", "v")
    return run


@pytest.mark.parametrize("host", COMMANDS)
def test_workers_trust_only_the_member(run, host):
    assert run(COMMANDS[host], after_connect=CELERY if host == "celery" else "") == ["v", "v"]


@pytest.mark.parametrize("place", ["before_import", "before_connect", "after_connect"])
@pytest.mark.parametrize("patch", PATCHES)
def test_patched_process_trusts_only_the_member(run, patch, place):
    assert run(**{place: PATCHES[patch]}) == ["v", "v"]


@pytest.mark.parametrize("place", ["before_import", "after_connect"])
@pytest.mark.parametrize("patch", ["gevent", "truststore", "unverified_defaults"])
def test_patched_process_without_a_ca_file_uses_the_cas_of_the_system(run, cluster, patch, place):
    variables = {"PAWLCTL_CACERT": "", "SSL_CERT_FILE": cluster.directory / "ca.crt"}
    assert run(variables=variables, **{place: PATCHES[patch]}) == ["v", "v"]


CHANGES_OF_THE_LOOP = {
    "context": "import asyncio, ssl; loop = asyncio.BaseEventLoop; new = loop.create_connection; "
    "loop.create_connection = lambda *a, **options: "
    "new(*a, **options | dict(ssl=ssl._create_unverified_context()))",
    "host_name": "import asyncio; loop = asyncio.BaseEventLoop; new = loop.create_connection; "
    "loop.create_connection = lambda *a, **options: new(*a, **options | dict(server_hostname=''))",
}


@pytest.mark.parametrize("ignored", CHANGES_OF_THE_LOOP)
def test_nothing_is_sent_if_the_event_loop_ignores_a_tls_setting(run, ignored):
    refusal = ("Unavailable",)
    if ignored == "host_name":  # Python 3.15 itself refuses to begin such a handshake.
        refusal += ("ValueError('check_hostname requires server_hostname')",)
    for result in run(timeout_s=1, refusal=refusal, after_connect=CHANGES_OF_THE_LOOP[ignored]):
        assert result.startswith(refusal)


@pytest.mark.parametrize("mode", ["ssl.CERT_NONE", "ssl.CERT_REQUIRED"])
def test_nothing_is_sent_if_other_code_turns_off_the_verification(run, mode):
    patch = (
        "import ssl; wrap = ssl.SSLContext.wrap_bio; ssl.SSLContext.wrap_bio = lambda c, *a, **o: "
        f"setattr(c, 'check_hostname', False) or setattr(c, 'verify_mode', {mode}) "
        "or wrap(c, *a, **o)"
    )
    for result in run(timeout_s=1, after_connect=patch):
        assert result.startswith("Unavailable")


def test_nothing_is_sent_to_a_server_without_a_certificate(run):
    """OPENSSL_CONF can enable such ciphers only in some builds of Python, such as Debian's."""
    patch = (
        "import ssl; wrap = ssl.SSLContext.wrap_bio; ssl.SSLContext.wrap_bio = "
        "lambda c, *a, **options: c.set_ciphers('ALL:@SECLEVEL=0') or wrap(c, *a, **options)"
    )
    assert run(ciphers="aNULL:@SECLEVEL=0", after_connect=patch) == ["v", "v"]
