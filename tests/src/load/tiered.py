"""The load of tests/tiered_s3.rs with librdkafka: two transactional producers and an idempotent one share partitions.

Each line of the output is an outcome and the keys that it applies to. The producers stop at the end of the input.
"""

import itertools
import os
import random
import sys
import threading
import traceback

from confluent_kafka import KafkaException, Producer

BOOTSTRAP, TOPIC, PARTITIONS = sys.argv[1], sys.argv[2], int(sys.argv[3])
COMMON = {"bootstrap.servers": BOOTSTRAP, "reconnect.backoff.max.ms": 200, "linger.ms": 2, "log_level": 2}
PAUSE_SECONDS = 0.05
LOCK = threading.Lock()
STOP = threading.Event()


def say(*words):
    with LOCK:
        print(*words, flush=True)


def send(producer, name, number):
    """Sends two records to each partition, and returns their keys when they are acknowledged."""
    keys, errors = [f"{name}-{number}-{n}" for n in range(2 * PARTITIONS)], []
    for n, key in enumerate(keys):
        value = key + ":" + random.randbytes(8000).hex()
        producer.produce(
            TOPIC, value, key, n % PARTITIONS, headers={"from": name}, on_delivery=lambda error, _: errors.append(error)
        )
    producer.flush()
    if any(errors):
        raise KafkaException(next(filter(None, errors)))
    return keys


def repeat(call):
    while True:
        try:
            return call(30)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def produce(name):
    producer = Producer(COMMON | {"enable.idempotence": True, "compression.type": "zstd"})
    for number in itertools.count():
        say("committed", *send(producer, name, number))
        if STOP.wait(PAUSE_SECONDS):
            return


def transact(name):
    producer = Producer(COMMON | {"transactional.id": name})
    repeat(producer.init_transactions)
    for number in itertools.count():
        producer.begin_transaction()
        keys = send(producer, name, number)
        # The transaction stays open, so that others write in between and segments end inside of it.
        is_last = STOP.wait(PAUSE_SECONDS)
        outcome = "aborted" if number % 3 == 0 else "committed"
        try:
            repeat(producer.abort_transaction if outcome == "aborted" else producer.commit_transaction)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            repeat(producer.abort_transaction)
            outcome = "aborted"
        say(outcome, *keys)
        if is_last:
            return


def fail(thread):
    traceback.print_exception(thread.exc_value)
    os._exit(1)


threading.excepthook = fail
threads = [threading.Thread(target=produce, args=["plain"])]
threads += [threading.Thread(target=transact, args=[name]) for name in ["first", "second"]]
for thread in threads:
    thread.start()
sys.stdin.read()
STOP.set()
for thread in threads:
    thread.join()
