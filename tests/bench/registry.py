#!/usr/bin/env python3
"""Measures the schema registry of one node: start, memory, and look-ups per CPU second of the node.

tests/bench/registry.py [SCHEMAS]
"""

import json
import os
import random
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

WEIR = os.environ.get("WEIR_BINARY", str(Path(__file__).resolve().parents[2] / "target/release/weir"))
COUNT = int(sys.argv[1]) if len(sys.argv) > 1 else 100_000
PORT = random.randrange(20_000, 30_000)
BOOTSTRAP = ["-b", f"127.0.0.1:{PORT}"]
MIB = 1 << 20


def schema(number: int, spaced: bool = False) -> str:
    fields = [{"name": f"field{at}", "type": ["null", "string"], "default": None} for at in range(8)]
    record = {"type": "record", "name": f"Event{number}", "fields": fields}
    return json.dumps(record, separators=None if spaced else (",", ":"))


def request(path: str, body: str | None = None) -> bytes:
    head = f"{'POST' if body else 'GET'} {path} HTTP/1.1\r\nHost: localhost\r\n"
    return f"{head}Content-Length: {len(body or '')}\r\n\r\n{body or ''}".encode()


def send_all(requests: list[bytes], clients: int = 1) -> None:
    """Each client has one request in flight. Fails unless all succeed."""
    with ExitStack() as stack:
        connections = [stack.enter_context(socket.create_connection(("127.0.0.1", PORT + 2))) for _ in range(clients)]
        readers = [stack.enter_context(connection.makefile("rb")) for connection in connections]
        for at in range(0, len(requests), clients):
            turn = requests[at : at + clients]
            for connection, one in zip(connections, turn, strict=False):
                connection.sendall(one)
            for reader in readers[: len(turn)]:
                status, length = reader.readline(), 0
                while (line := reader.readline()).strip():
                    if line.startswith(b"content-length:"):
                        length = int(line.split(b":")[1])
                body = reader.read(length)
                if b" 200 " not in status:
                    raise ValueError(f"{status!r} {body!r}")


def start(directory: str, path: str) -> tuple[subprocess.Popen[bytes], float]:
    """Returns the node and the seconds until it has served the path."""
    settings = [
        f"log.dirs={directory}",
        "weir.http.address=",
        f"listeners=PLAINTEXT://127.0.0.1:{PORT},CONTROLLER://127.0.0.1:{PORT + 1}",
        f"controller.quorum.voters=1@127.0.0.1:{PORT + 1}",
        f"weir.registry.address=127.0.0.1:{PORT + 2}",
    ]
    began = time.monotonic()
    node = subprocess.Popen([WEIR, "server", *(f"--set={it}" for it in settings)], stderr=subprocess.DEVNULL)
    while time.monotonic() - began < 120:
        try:
            send_all([request(path)])
        except (OSError, ValueError):
            time.sleep(0.01)
        else:
            return node, time.monotonic() - began
    node.kill()
    raise TimeoutError("the node did not start")


def cpu_seconds(node: subprocess.Popen[bytes]) -> float:
    fields = Path(f"/proc/{node.pid}/stat").read_text().split()
    return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def heap_bytes(node: subprocess.Popen[bytes]) -> int:
    lines = Path(f"/proc/{node.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) * 1024 for line in lines if line.startswith("RssAnon"))


def fill() -> None:
    create = [WEIR, "topic", "create", "_schemas", "-p", "1", "--config", "cleanup.policy=compact"]
    subprocess.run([*create, *BOOTSTRAP], check=True, stdout=subprocess.DEVNULL)
    lines = []
    for number in range(1, COUNT + 1):
        key = {"keytype": "SCHEMA", "subject": f"topic{number}-value", "version": 1, "magic": 1}
        value = {"subject": key["subject"], "version": 1, "id": number, "schema": schema(number), "deleted": False}
        lines.append("|".join(json.dumps(part, separators=(",", ":")) for part in (key, value)))
    produce = [WEIR, "produce", "_schemas", "--key-separator", "|", *BOOTSTRAP]
    subprocess.run(produce, input="\n".join(lines).encode(), check=True, stdout=subprocess.DEVNULL)


def measure(
    node: subprocess.Popen[bytes], name: str, count: int, make: Callable[[int], bytes], clients: int = 1
) -> None:
    requests = [make(random.randint(1, COUNT)) for _ in range(count)]
    before = cpu_seconds(node)
    send_all(requests, clients)
    print(f"{name}: {count / (cpu_seconds(node) - before):,.0f} per CPU second")


def with_schema(path: str, text: str) -> bytes:
    return request(path, json.dumps({"schema": text}))


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        node, _ = start(directory, "/subjects")
        try:
            empty = heap_bytes(node)
            fill()
            node.terminate()
            node.wait()
            node, seconds = start(directory, f"/schemas/ids/{COUNT}")
            text = sum(len(schema(number)) for number in range(1, COUNT + 1))
            print(f"{COUNT:,} schemas with {text / MIB:.1f} MiB of text; ready after {seconds:.2f} s")
            n = COUNT // 2
            measure(node, "look-ups by id", n, lambda i: request(f"/schemas/ids/{i}"))
            measure(node, "by id, 16 clients", n, lambda i: request(f"/schemas/ids/{i}"), 16)
            measure(node, "by stored text", n, lambda i: with_schema(f"/subjects/topic{i}-value", schema(i)))
            measure(node, "by other text", n, lambda i: with_schema(f"/subjects/topic{i}-value", schema(i, True)))
            measure(node, "latest version", n // 2, lambda i: request(f"/subjects/topic{i}-value/versions/latest"))
            new = 10 * COUNT
            measure(node, "registrations", n // 25, lambda i: with_schema(f"/subjects/s{i}/versions", schema(new + i)))
            print(f"memory: {(heap_bytes(node) - empty) / MIB:.1f} MiB; limit {2 * text / MIB + 32:.1f} MiB")
        finally:
            node.terminate()
            node.wait()


if __name__ == "__main__":
    main()
