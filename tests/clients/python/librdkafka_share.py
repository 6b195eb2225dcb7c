"""Runs the share consumer commands of tests/clients/README.md with librdkafka."""

import sys
from functools import partial

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

CONFIG = {
    "bootstrap.servers": sys.argv[1],
    "share.acknowledgement.mode": "explicit",
    "fetch.wait.max.ms": 50,
    "reconnect.backoff.max.ms": 500,
    "log_level": 2,
}
consumers = {}
held = {}


def join(name, topic):
    consumers[name] = ShareConsumer({**CONFIG, "group.id": topic})
    consumers[name].subscribe([topic])


def poll(name):
    held[name] = []
    while not held[name]:
        held[name] = list(consumers[name].poll(0.1))
    return " ".join(f"{record.value().decode()}:{record.delivery_count()}" for record in held[name])


def acknowledge(kind, name):
    for record in held[name]:
        consumers[name].acknowledge(record, kind)
    for error in consumers[name].commit_sync().values():
        if error:
            raise error


COMMANDS = {
    "join": join,
    "poll": poll,
    "accept": partial(acknowledge, AcknowledgeType.ACCEPT),
    "release": partial(acknowledge, AcknowledgeType.RELEASE),
    "reject": partial(acknowledge, AcknowledgeType.REJECT),
    "close": lambda name: consumers.pop(name).close(),
}

for line in sys.stdin:
    command, *arguments = line.split()
    try:
        print("ok", COMMANDS[command](*arguments) or "", flush=True)
    except KafkaException as error:
        print("error", error, flush=True)
