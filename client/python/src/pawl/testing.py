"""A server for tests. With pytest, use the fixtures `pawl_server` and `pawl_client`."""

import os
import shutil
import socket
import subprocess
import sysconfig
import tempfile
import time
from pathlib import Path

from . import Client, connect

__all__ = ["Server"]

_START_SECONDS = 60


def _search_path() -> str:
    """Return $PATH, followed by pip's directories: the environment may not be activated."""
    schemes = sysconfig.get_default_scheme(), sysconfig.get_preferred_scheme("user")
    scripts = [sysconfig.get_path("scripts", scheme) for scheme in schemes]
    return os.pathsep.join(os.get_exec_path() + scripts)


class Server:
    """A single-member pawld, on a free port and in a temporary directory.

    The program is $PAWLD, or else pawld from $PATH or from its wheel. `flags` are its additional
    arguments. The server is ready when the constructor returns. Use `with`, or call `close()`.

    Raises:
        FileNotFoundError: The program was not found.
        RuntimeError: pawld has not started. The message contains its log.
        Unavailable: pawld has started, but serves no call.
    """

    endpoint: str
    """The URL for `pawl.connect()`."""
    process: subprocess.Popen[bytes]
    """The running pawld, for tests that send it signals."""

    def __init__(self, *flags: str) -> None:
        program = shutil.which(os.environ.get("PAWLD") or "pawld", path=_search_path())
        if not program:
            raise FileNotFoundError("pawld was not found: add it to PATH, or set PAWLD to its path")
        self._directory = Path(tempfile.mkdtemp(prefix="pawl-"))
        try:
            while not self._start(program, flags):
                pass
            with self.connect(_START_SECONDS) as client:
                client.get("ready")
        except BaseException:
            self.close()
            raise

    @property
    def log(self) -> str:
        """What the server has logged so far."""
        return (self._directory / "log").read_text(errors="replace")

    def connect(self, timeout: float = 5) -> Client:
        """Return a new client for this server, ignoring pawlctl's environment variables.

        Raises:
            ValueError: `timeout` is not positive.
        """
        return connect(self.endpoint, timeout=timeout, ca="", cert="", key="", user="")

    def close(self) -> None:
        """Stop the server, and delete its data."""
        if hasattr(self, "process"):
            self.process.kill()
            self.process.wait()
        shutil.rmtree(self._directory, ignore_errors=True)

    def __enter__(self) -> Server:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _start(self, program: str, flags: tuple[str, ...]) -> bool:
        """Start pawld. Return False if another process has taken the port meanwhile."""
        with socket.create_server(("127.0.0.1", 0)) as listener:
            address = f"127.0.0.1:{listener.getsockname()[1]}"
        self.endpoint = f"http://{address}"
        command = [
            program,
            f"--data-dir={tempfile.mkdtemp(dir=self._directory)}/data",
            f"--listen-client-urls={self.endpoint}",
            "--listen-peer-urls=http://127.0.0.1:0",
            *flags,
        ]
        environment = {k: v for k, v in os.environ.items() if not k.startswith(("PAWL_", "ETCD_"))}
        with (self._directory / "log").open("wb") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment
            )
        deadline = time.monotonic() + _START_SECONDS
        # Only the log can show that the port belongs to this process, and not to another one.
        # Every 1.x version logs this line.
        while "ready to serve client requests" not in self.log:
            if self.process.poll() is not None or time.monotonic() > deadline:
                if address in self.log and "in use" in self.log:
                    return False
                raise RuntimeError(f"pawld did not start. Its log:\n{self.log}")
            time.sleep(0.005)
        return True
