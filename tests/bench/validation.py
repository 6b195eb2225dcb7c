"""The client of validation.sh. It repeats encoded requests, so that it needs little CPU time beside the broker."""

import gzip
import http.client
import json
import random
import socket
import statistics
import struct
import subprocess
import sys
import time

WEIR, PID, PORT, REGISTRY, ROUNDS = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), sys.argv[4], int(sys.argv[5])
IN_FLIGHT = 5
# Linux's id for the CPU clock of another process.
BROKER_CLOCK = (~PID << 3) | 2

ORDER = {"id": "long", "customer": "string", "email": "string", "created": "long", "note": "string"}
ITEM = {"sku": "string", "quantity": "long", "cents": "long"}


def order(number):
    pick = random.Random(number).randrange
    return {
        "id": 10**9 + number,
        "customer": f"customer-{pick(10**8):08}",
        "email": f"{pick(16**12):012x}@example.com",
        "created": 1_767_225_600_000 + pick(10**8),
        "note": f"Leave the parcel at door {pick(100)} if the office is closed.",
        "items": [{"sku": f"SKU-{pick(10**12):012}", "quantity": 1 + pick(9), "cents": pick(10**5)} for _ in range(4)],
    }


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def zigzag(number):
    return varint((number << 1) ^ (number >> 63))


def avro(value):
    if isinstance(value, dict):
        return b"".join(map(avro, value.values()))
    if isinstance(value, list):
        return zigzag(len(value)) + b"".join(map(avro, value)) + b"\0"
    return zigzag(len(value)) + value.encode() if isinstance(value, str) else zigzag(value)


def protobuf(message):
    out = b""
    for number, values in enumerate(message.values(), 1):
        for value in values if isinstance(values, list) else [values]:
            if isinstance(value, int):
                out += varint(number << 3) + varint(value)
            else:
                data = value.encode() if isinstance(value, str) else protobuf(value)
                out += varint(number << 3 | 2) + varint(len(data)) + data
    return out


def avro_record(name, fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def protobuf_message(name, fields):
    lines = [f"{kind.replace('long', 'int64')} {key} = {at};" for at, (key, kind) in enumerate(fields.items(), 1)]
    return f"message {name} {{ {' '.join(lines)} }}"


def json_object(fields, **others):
    kinds = {"long": {"type": "integer", "minimum": 0}, "string": {"type": "string", "maxLength": 200}}
    properties = {key: kinds[kind] for key, kind in fields.items()} | others
    return {"type": "object", "properties": properties, "required": list(properties), "additionalProperties": False}


# The schema of each format, and its encoder.
FORMATS = {
    "AVRO": (
        json.dumps(avro_record("Order", ORDER | {"items": {"type": "array", "items": avro_record("Item", ITEM)}})),
        avro,
    ),
    "PROTOBUF": (
        'syntax = "proto3";'
        + protobuf_message("Order", ORDER | {"items": "repeated Item"})
        + protobuf_message("Item", ITEM),
        lambda value: b"\0" + protobuf(value),
    ),
    "JSON": (
        json.dumps(json_object(ORDER, items={"type": "array", "items": json_object(ITEM)})),
        lambda value: json.dumps(value, separators=(",", ":")).encode(),
    ),
}


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def batch(values, is_compressed):
    records = b""
    for index, value in enumerate(values):
        record = b"\0\0" + zigzag(index) + zigzag(-1) + zigzag(len(value)) + value + b"\0"
        records += zigzag(len(record)) + record
    now_ms = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", is_compressed, len(values) - 1, now_ms, now_ms, -1, -1, -1, len(values))
    checked += gzip.compress(records) if is_compressed else records
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def weir(*arguments):
    subprocess.run([WEIR, *arguments, "-b", f"127.0.0.1:{PORT}"], check=True, stdout=subprocess.DEVNULL)


def register(subject, kind):
    connection = http.client.HTTPConnection(REGISTRY)
    body = json.dumps({"schemaType": kind, "schema": FORMATS[kind][0]})
    connection.request("POST", f"/subjects/{subject}/versions", body, {"Content-Type": "application/json"})
    response = json.load(connection.getresponse())
    assert "id" in response, response
    return response["id"]


def cpu_seconds(topic, records, requests):
    """The broker's CPU time for so many produce requests of version 7."""
    body = struct.pack(">hhihhhiih", 0, 7, 0, -1, -1, 1, 30_000, 1, len(topic)) + topic.encode()
    body += struct.pack(">iii", 1, 0, len(records)) + records
    frame = struct.pack(">i", len(body)) + body
    with socket.create_connection(("127.0.0.1", PORT)) as connection, connection.makefile("rb") as responses:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        before = time.clock_gettime(BROKER_CLOCK)
        for sent in range(requests + IN_FLIGHT):
            if sent >= IN_FLIGHT:
                response = responses.read(int.from_bytes(responses.read(4), "big"))
                (error,) = struct.unpack_from(">h", response, 18 + len(topic))
                assert error == 0, f"{topic}: error code {error}"
            if sent < requests:
                connection.sendall(frame)
        return time.clock_gettime(BROKER_CLOCK) - before


def compare(name, setting, kind, count, requests, is_compressed=False):
    """Returns the CPU seconds of each round without and with the setting, and the MB of values in a round."""
    topics = [f"{name}-off", f"{name}-set"]
    weir("topic", "create", topics[0], "-p", "1")
    weir("topic", "create", topics[1], "-p", "1", "-c", f"{setting}=true")
    prefix = struct.pack(">bi", 0, register(f"{topics[1]}-value", kind))
    values = [prefix + FORMATS[kind][1](order(number)) for number in range(count)]
    records = batch(values, is_compressed)
    seconds = {topic: [] for topic in topics}
    # The first round only warms up. The order alternates, because the state of the machine drifts.
    for number in range(ROUNDS + 1):
        for topic in topics[:: 1 if number % 2 else -1]:
            seconds[topic].append(cpu_seconds(topic, records, requests))
    return seconds[topics[0]][1:], seconds[topics[1]][1:], requests * sum(map(len, values)) / 1e6


print("| request | CPU s without validation | CPU s with the id check | ratio | median ratio of the rounds |")
print("|---|---|---|---|---|")
for label, count, requests, is_compressed in [
    ("1 record", 1, 4000, False),
    ("75 records", 75, 600, False),
    ("75 records, gzip", 75, 300, True),
]:
    name = f"ids-{count}-{is_compressed}"
    off, on, _ = compare(name, "confluent.value.schema.validation", "AVRO", count, requests, is_compressed)
    median = statistics.median(after / before for before, after in zip(off, on, strict=True))
    print(f"| {label} | {sum(off):.3f} | {sum(on):.3f} | {sum(on) / sum(off):.3f} | {median:.3f} |", flush=True)

print("\n| payloads, 75 in a request | bytes each | MB per CPU s of the check | MB per CPU s of the whole broker |")
print("|---|---|---|---|")
for kind in FORMATS:
    off, on, megabytes = compare(kind, "weir.value.schema.payload.validation", kind, 75, 300)
    check, whole = (megabytes * ROUNDS / seconds for seconds in (sum(on) - sum(off), sum(on)))
    print(f"| {kind} | {megabytes * 1e6 / 75 / 300:.0f} | {check:.0f} | {whole:.0f} |", flush=True)
