"""Runs the same records through the sinks of Kafka Connect and through the imported deliveries.

Arguments: Weir's binary, an empty directory to which deliveries may write, and the directories of the software
iceberg-connect and jdbc-connect. WEIR_BOOTSTRAP names the broker, and PGPORT, PGUSER and PGPASSWORD PostgreSQL.

1. Connect writes its tables, and stops.
2. Deliveries write the same records to new tables. These must have the same rows, except for the listed differences.
3. Other deliveries continue in Connect's tables at its offsets. Each further record must arrive once.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

import records
from confluent_kafka import Producer
from pg8000.native import Connection
from pyiceberg.table import StaticTable
from records import Json

BINARY, DIRECTORY, ICEBERG_SOFTWARE, JDBC_SOFTWARE = map(Path, sys.argv[1:])
BOOTSTRAP = os.environ["WEIR_BOOTSTRAP"]
WAIT_SECONDS = 400
# Added to the ids of the records that follow the move.
LATER = 1000


def sql(database: str, statement: str) -> list[list[Any]]:
    address = {"host": "127.0.0.1", "port": int(os.environ["PGPORT"]), "database": database}
    with Connection(os.environ["PGUSER"], password=os.environ["PGPASSWORD"], **address) as connection:
        return connection.run(statement)


def weir(*arguments: str | Path) -> str:
    environment = os.environ | {"DELIVERY_PASSWORD": os.environ["PGPASSWORD"]}
    return subprocess.run([BINARY, *arguments], check=True, stdout=subprocess.PIPE, text=True, env=environment).stdout


@dataclass
class Case:
    name: str
    topic: str
    records: Callable[[int], list[records.Record]]
    settings: Json
    # The columns whose values differ in a new table and in Connect's, as docs/reference/connect-import.md explains.
    differences: str
    later_differences: str

    def connector(self, place: str) -> Json:
        return {"name": self.name, "topics": self.topic}

    def rows(self, place: str) -> list[Json]:
        raise NotImplementedError

    def ids(self, place: str) -> list[int]:
        return sorted(row["id"] for row in self.rows(place))


class Jdbc(Case):
    def connector(self, place: str) -> Json:
        return super().connector(place) | {
            "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector",
            "connection.url": f"jdbc:postgresql://127.0.0.1:{os.environ['PGPORT']}/{place}",
            "connection.username": os.environ["PGUSER"],
            "connection.password": os.environ["PGPASSWORD"],
            "schema.evolution": "basic",
        }

    def rows(self, place: str) -> list[Json]:
        if sql(place, f"SELECT to_regclass('{self.name}')") == [[None]]:
            return []
        found = sql(place, f"SELECT CAST(to_jsonb(t) AS text) FROM {self.name} t")
        return [json.loads(text, parse_float=Decimal) for (text,) in found]


class Iceberg(Case):
    def connector(self, place: str) -> Json:
        return super().connector(place) | {
            "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector",
            "iceberg.catalog.type": "hadoop",
            "iceberg.catalog.warehouse": f"file://{DIRECTORY}/{place}",
            "iceberg.tables": f"db.{self.name}",
            "iceberg.tables.auto-create-enabled": "true",
            "iceberg.tables.evolve-schema-enabled": "true",
            "iceberg.control.commit.interval-ms": "3000",
            "iceberg.control.commit.timeout-ms": "3000",
            "iceberg.kafka.auto.offset.reset": "earliest",
        }

    def rows(self, place: str) -> list[Json]:
        try:
            table = StaticTable.from_metadata(f"{DIRECTORY}/{place}/db/{self.name}")
        except FileNotFoundError:
            return []
        return table.scan().to_arrow().to_pylist()


def transforms(*steps: tuple[str, Json]) -> Json:
    settings = {"transforms": ",".join(f"t{at}" for at in range(len(steps)))}
    for at, (kind, own) in enumerate(steps):
        settings[f"transforms.t{at}.type"] = f"org.apache.kafka.connect.transforms.{kind}"
        settings |= {f"transforms.t{at}.{name}": value for name, value in own.items()}
    return settings


PLAIN = {"value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false"}
UPSERT = {"insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true"}
TRANSFORMS = transforms(
    ("Filter", {"predicate": "empty"}),
    ("RegexRouter", {"regex": r"crm\.(.*)", "replacement": "$1"}),
    ("Flatten$Value", {"delimiter": "_"}),
    ("Cast$Value", {"spec": "age:int32,score:int64"}),
    ("TimestampConverter$Value", {"field": "seen", "target.type": "Timestamp"}),
    ("TimestampConverter$Value", {"field": "born", "target.type": "unix", "format": "dd.MM.yyyy HH:mm"}),
    ("InsertField$Value", {"static.field": "origin", "static.value": 'a "b"', "offset.field": "at"}),
    ("ReplaceField$Value", {"exclude": "internal", "renames": "name:full_name,seen:last_seen,at:kafka_offset"}),
    ("MaskField$Value", {"fields": "card"}),
) | {"predicates": "empty", "predicates.empty.type": "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone"}
CASES = [
    Jdbc("shop_public_orders", "shop.public.Orders", records.changes, UPSERT,
         "defaulted camelcase camelCase moment nanos third", "defaulted"),
    Jdbc("people", "crm.people", records.people, TRANSFORMS, "last_seen", "kafka_offset"),
    Iceberg("typed", "typed", records.typed, {}, "defaulted", "defaulted"),
    Iceberg("plain", "plain", records.plain, PLAIN, "total label _overflow empty", "total label _overflow empty"),
    Iceberg("fixed", "fixed", records.growing, PLAIN | {"iceberg.tables.evolve-schema-enabled": "false"}, "", ""),
]


def wait(what: str, is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not is_done():
        assert time.monotonic() < deadline, f"gave up waiting for {what}"
        time.sleep(1)


def produce(case: Case, first: int) -> None:
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})
    for key, value in case.records(first):
        producer.produce(case.topic, value, key)
    assert producer.flush(WAIT_SECONDS) == 0


def save(case: Case, place: str) -> Path:
    path = DIRECTORY / f"{case.name}-{place}.json"
    path.write_text(json.dumps({"name": case.name, "config": case.connector(place) | case.settings}))
    return path


def last_id(case: Case) -> int:
    value = json.loads([value for _, value in case.records(0) if value][-1])
    payload = value.get("payload", value)
    return payload.get("after", payload)["id"]


def run_connect() -> None:
    worker = DIRECTORY / "worker.properties"
    worker.write_text(f"""bootstrap.servers={BOOTSTRAP}
listeners=http://127.0.0.1:0
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
offset.storage.file.filename={DIRECTORY}/offsets
offset.flush.interval.ms=1000
plugin.path={ICEBERG_SOFTWARE}/plugins,{JDBC_SOFTWARE}/plugins
plugin.discovery=service_load
""")
    java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-Duser.timezone=UTC"]
    java += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", f"{ICEBERG_SOFTWARE}/connect/*"]
    files = [save(case, "theirs") for case in CASES]
    with subprocess.Popen([*java, "org.apache.kafka.connect.cli.ConnectStandalone", worker, *files]) as connect:
        try:
            wait("the rows of Connect", lambda: all(last_id(case) in case.ids("theirs") for case in CASES))
        finally:
            connect.terminate()


def deliver(case: Case, place: str, ids: list[int], *options: str) -> None:
    name = f"{case.name}-{place}"
    definition = DIRECTORY / f"{name}.properties"
    definition.write_text(weir("delivery", "import", save(case, place)))
    weir("delivery", "create", name, "--file", definition, "--interval", "1s", *options)

    def is_done() -> bool:
        described = json.loads(weir("delivery", "describe", name, "-o", "json"))
        assert described["state"] != "stopped", described
        return ids[-1] in case.ids(place)

    wait(f"the rows of {name}", is_done)
    assert case.ids(place) == ids, (name, case.ids(place))
    weir("delivery", "delete", name)


def compare(case: Case, rows: list[Json], expected: str) -> None:
    ours = {row["id"]: row for row in rows}
    differences = {}
    for theirs in (row for row in case.rows("theirs") if row["id"] < LATER):
        own = {name: value for name, value in ours[theirs["id"]].items() if not name.startswith("_kafka_")}
        for name in theirs | own:
            if theirs.get(name) != own.get(name):
                differences[name] = (theirs.get(name), own.get(name))
    assert set(differences) == set(expected.split()), (case.name, differences)


def add_overflow_column(case: Case) -> None:
    """As a user would with ALTER TABLE. PyIceberg cannot commit without a catalog."""
    hint = DIRECTORY / "theirs/db" / case.name / "metadata/version-hint.text"
    path = hint.with_name(f"v{hint.read_text()}.metadata.json")
    table = json.loads(path.read_text())
    table["last-column-id"] += 1
    column = {"id": table["last-column-id"], "name": "_overflow", "required": False, "type": "string"}
    table["schemas"][-1]["fields"].append(column)
    path.write_text(json.dumps(table))


def move(case: Case, ids: list[int]) -> None:
    if "_overflow" in case.later_differences:
        add_overflow_column(case)
    deliver(case, "theirs", ids + [it + LATER for it in ids])
    compare(case, [row | {"id": row["id"] - LATER} for row in case.rows("theirs")], case.later_differences)


def prepare() -> None:
    for place in ["theirs", "ours"]:
        sql("postgres", f"CREATE DATABASE {place}")
        sql("postgres", f"ALTER DATABASE {place} SET timezone = 'UTC'")
    weir("topic", "create", "control-iceberg", "-p", "1")
    for case in CASES:
        weir("topic", "create", case.topic, "-p", "1")
        produce(case, 0)


def main() -> None:
    prepare()
    run_connect()
    for case in CASES:
        ids = case.ids("theirs")
        deliver(case, "ours", ids, "--from", "earliest")
        compare(case, case.rows("ours"), case.differences)
        produce(case, LATER)
        move(case, ids)


if __name__ == "__main__":
    main()
