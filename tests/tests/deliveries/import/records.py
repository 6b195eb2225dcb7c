"""The records that compare.py gives to Kafka Connect and to Weir. Each row has a unique `id`."""

import base64
import json
from typing import Any

Json = dict[str, Any]
# The key and the value.
Record = tuple[str | None, str | None]

CONNECT = "org.apache.kafka.connect.data."
TIME = "io.debezium.time."
DATA = "io.debezium.data."


def optional(kind: str, name: str | None = None, **more: Any) -> Json:
    return {"type": kind, "optional": True, **({"name": name} if name else {}), **more}


def struct(fields: dict[str, Json], name: str | None = None) -> Json:
    return optional("struct", name, fields=[{**schema, "field": field} for field, schema in fields.items()])


def unscaled(number: int) -> str:
    return base64.b64encode(number.to_bytes(number.bit_length() // 8 + 1, "big", signed=True)).decode()


ID = {"id": {"type": "int32", "optional": False}}
# The schema and the values of each field.
COMMON = {
    "flag": (optional("boolean"), [True, False]),
    "tiny": (optional("int8"), [-128]),
    "small": (optional("int16"), [32767]),
    "medium": (optional("int32"), [-(2**31)]),
    "large": (optional("int64"), [2**63 - 1]),
    "single": (optional("float"), [0.1, 52.5200066, 5]),
    "ratio": (optional("double"), [5, 9.99, 1e300, 0.30000000000000004]),
    "note": (optional("string"), ["", "é😀", "a\t'b'\n\"\\N", "x" * 100_000, "007"]),
    "camelCase": (optional("string"), ["a"]),
    "defaulted": (optional("int32", default=7), [1]),
    "data": (optional("bytes"), ["AP8Q", ""]),
    "price": (
        optional("bytes", CONNECT + "Decimal", parameters={"scale": "2", "connect.decimal.precision": "10"}),
        [unscaled(1999), unscaled(-9_999_999_999), 12.5],
    ),
    "day": (optional("int32", CONNECT + "Date"), [20000, -1]),
    "clock": (optional("int32", CONNECT + "Time"), [0, 86_399_999]),
    "moment": (optional("int64", CONNECT + "Timestamp"), [1_700_000_000_123, -1]),
    "source_day": (optional("int32", TIME + "Date"), [19782]),
    "micro_time": (optional("int64", TIME + "MicroTime"), [36_000_123_000]),
    "millis": (optional("int64", TIME + "Timestamp"), [1_700_000_000_123]),
    "micros": (optional("int64", TIME + "MicroTimestamp"), [1_700_000_000_123_456]),
    "nanos": (optional("int64", TIME + "NanoTimestamp"), [1_700_000_000_123_456_100]),
    "zoned": (optional("string", TIME + "ZonedTimestamp"), ["2024-01-02T01:00:00.500000Z"]),
    "uid": (optional("string", DATA + "Uuid"), ["f79c3e09-677c-4bbd-a479-3f349cb785e7"]),
    "document": (optional("string", DATA + "Json"), ['{"a":[1,2.5]}', '"text"']),
    "mood": (optional("string", DATA + "Enum", parameters={"allowed": "sad,happy"}), ["sad"]),
    "third": (
        struct({"scale": optional("int32"), "value": optional("bytes")}, DATA + "VariableScaleDecimal"),
        [{"scale": 20, "value": unscaled(10**20 // 3)}],
    ),
    "numbers": (optional("array", items=optional("int32")), [[], [1, None, 3]]),
    "words": (optional("array", items=optional("string")), [["a,b", '"']]),
}
NESTED = {
    "address": (struct({"city": optional("string"), "zip": optional("int32")}), [{"city": "Köln", "zip": None}]),
    "counts": (optional("map", keys={"type": "string"}, values=optional("int64")), [{}, {"a": 1}]),
    "items": (optional("array", items=struct({"sku": optional("string")})), [[{"sku": "a"}]]),
}


def with_schema(schema: Json, payload: Any) -> str:
    return json.dumps({"schema": schema, "payload": payload})


def key(number: int) -> str:
    return with_schema(struct(ID), {"id": number})


def rows(fields: Json, first: int) -> tuple[Json, list[Json]]:
    """The schema, and a row for each value, in which all other fields are null."""
    values = [{name: value} for name, (_, own) in fields.items() for value in own]
    schema = struct(ID | {name: own for name, (own, _) in fields.items()})
    return schema, [{"id": number, **dict.fromkeys(fields), **it} for number, it in enumerate(values, first)]


def typed(first: int) -> list[Record]:
    schema, found = rows(COMMON | NESTED, first)
    return [(None, with_schema(schema, row)) for row in found] + [(key(first), None)]


def event(schema: Json, operation: str, row: Json) -> Record:
    source = struct({"connector": optional("string")})
    fields = {"before": schema, "after": schema, "source": source, "op": optional("string")}
    payload = {"before": None, "after": None, "source": {"connector": "postgresql"}, "op": operation}
    payload["before" if operation == "d" else "after"] = row
    return key(row["id"]), with_schema(struct(fields, "shop.public.Orders.Envelope"), payload)


def changes(first: int) -> list[Record]:
    """Inserts, an update, a delete with its tombstone, and a new column."""
    schema, found = rows(COMMON, first)
    wider, _ = rows(COMMON | {"added": (optional("string"), [])}, first)
    return [
        *(event(schema, "c", row) for row in found),
        event(schema, "u", found[0] | {"flag": None, "note": "updated"}),
        event(schema, "d", found[1]),
        (key(found[1]["id"]), None),
        event(wider, "c", found[1] | {"id": first + 999, "added": "new"}),
    ]


def people(first: int) -> list[Record]:
    """For the transforms."""
    text = optional("string")
    fields = {"name": text, "card": text, "internal": text, "age": text, "seen": optional("int64"), "born": text}
    schema = struct(ID | fields | {"home": struct({"city": text}), "score": optional("double")})
    full = {"name": "Ann", "card": "4111", "internal": "x", "age": "042", "seen": 1_700_000_000_123}
    full |= {"born": "31.01.1990 10:20", "home": {"city": "Köln"}, "score": 9.99}
    values = [{"id": first} | full, {"id": first + 1} | dict.fromkeys(full)]
    return [(key(first), None), *((key(it["id"]), with_schema(schema, it)) for it in values)]


def plain(first: int) -> list[Record]:
    """JSON without a schema, whose fields change their types."""
    values = [
        {"total": 5, "count": 1, "label": "a", "ratio": 0.5, "on": True, "user": {"name": "a"}, "tags": ["a"]},
        {"total": 9.99},
        {"count": "12"},
        {"label": 7},
        {"label": {"a": 1}},
        {"ratio": 3},
        {"on": "true"},
        {"user": {"name": "b", "age": 3}},
        {"tags": []},
        {"later": "2024-01-02T10:00:00.123456789Z", "nothing": None, "empty": {}},
        {"with space": 1, "é": "😀"},
    ]
    return [(None, json.dumps({"id": number} | it)) for number, it in enumerate(values, first)]


def growing(first: int) -> list[Record]:
    """The second record has fields that the first lacks."""
    values = [{"user": {"name": "a"}}, {"user": {"name": "b", "age": 3}, "added": 1}]
    return [(None, json.dumps({"id": number} | it)) for number, it in enumerate(values, first)]
