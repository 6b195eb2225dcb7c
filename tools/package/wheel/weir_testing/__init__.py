"""Starts a Weir cluster of one node for a test."""

from __future__ import annotations

import json
import os
import selectors
import subprocess
from collections.abc import Mapping
from importlib.metadata import files
from pathlib import Path

__all__ = ["Weir", "WeirError"]

_running: set[subprocess.Popen[bytes]] = set()


class WeirError(RuntimeError):
    """The node or a command has failed."""


class Weir:
    """A running `weir server --ephemeral`. It ends with `stop`, with its `with` block, or with this process.

    `settings` are those of a broker. `timeout` limits the start and the stop, in seconds.
    """

    def __init__(self, settings: Mapping[str, object] | None = None, timeout: float = 60) -> None:
        self._binary = _find_binary()
        self._timeout = timeout
        options = [f"--set={name}={_format(name, value)}" for name, value in (settings or {}).items()]
        # In its own session, the node survives Ctrl-C in a debugger.
        self._process = subprocess.Popen(
            [self._binary, "server", "--ephemeral", *options],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        _running.add(self._process)
        try:
            addresses = json.loads(self._read_line())
        except BaseException:
            self._process.kill()
            self.stop()
            raise
        self.bootstrap_servers: str = addresses["bootstrap_servers"]
        self.schema_registry_url: str = addresses["schema_registry_url"]
        self.aws_endpoint_url: str = addresses["aws_endpoint_url"]
        self.console_url: str = addresses["console_url"]
        self.directory = Path(addresses["directory"])

    @property
    def aws(self) -> dict[str, str]:
        """The keyword arguments for `boto3.client`."""
        return {
            "endpoint_url": self.aws_endpoint_url,
            "region_name": "us-east-1",
            "aws_access_key_id": "any",
            "aws_secret_access_key": "any",
        }

    def run(self, *arguments: str | os.PathLike[str], input: str = "") -> str:
        """Runs the `weir` command against this cluster, and returns its output.

        Bytes that are not UTF-8 pass in both directions as with `errors="surrogateescape"`.
        """
        environment = {name: value for name, value in os.environ.items() if not name.startswith("WEIR_")}
        environment["WEIR_BOOTSTRAP"] = self.bootstrap_servers
        command = [self._binary, *(os.fspath(it) for it in arguments)]
        data = input.encode(errors="surrogateescape")
        result = subprocess.run(command, input=data, env=environment, capture_output=True)
        if result.returncode != 0:
            raise WeirError((result.stderr + result.stdout).decode(errors="replace").strip())
        return result.stdout.decode(errors="surrogateescape")

    def stop(self) -> None:
        """Stops the node and deletes its data. A second call does nothing."""
        if self._process not in _running:
            return
        _running.remove(self._process)
        try:
            self._process.communicate(timeout=self._timeout)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.communicate()

    def __enter__(self) -> Weir:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _read_line(self) -> bytes:
        assert self._process.stdout
        with selectors.DefaultSelector() as selector:
            selector.register(self._process.stdout, selectors.EVENT_READ)
            if not selector.select(self._timeout):
                raise WeirError(f"the node was not ready after {self._timeout} s")
        line: bytes = self._process.stdout.readline()
        if not line:
            raise WeirError(f"the node exited with code {self._process.wait()}; standard error has the cause")
        return line


def _format(name: str, value: object) -> str:
    if isinstance(value, (list, tuple)):
        return (";" if name == "super.users" else ",").join(_format(name, item) for item in value)
    return str(value).lower() if isinstance(value, bool) else str(value)


def _find_binary() -> str:
    recorded = [Path(str(file.locate())) for file in files("weir-testing") or [] if file.name == "weir"]
    # `pip install --target` moves the binary after it has recorded its path.
    for path in [Path(__file__).parent.parent / "bin/weir", *recorded]:
        if path.is_file():
            return str(path)
    raise WeirError("the binary of weir-testing is missing; install the wheel again")


def _release_nodes() -> None:
    """A forked process must neither keep the nodes of its parent running nor stop them."""
    while _running:
        if pipe := _running.pop().stdin:
            pipe.close()


os.register_at_fork(after_in_child=_release_nodes)
