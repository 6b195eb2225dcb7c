"""An exactly-once pipeline with state, for tests of restores.

    librdkafka_pipeline.py BOOTSTRAP CA-FILE USER PASSWORD feed|finish

It turns each record of `orders` into one of `invoices`, whose value is the order and its number in its partition. The
compacted topic `counts` has the state: the number of processed orders by partition.

`feed` also writes orders, and runs until it is killed. `finish` stops at the end of `orders`.
"""

import itertools
import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

PARTITIONS = range(2)

bootstrap, ca_file, user, password, mode = sys.argv[1:]
access = {
    "bootstrap.servers": bootstrap,
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": ca_file,
    "sasl.mechanism": "SCRAM-SHA-512",
    "sasl.username": user,
    "sasl.password": password,
    "log_level": 0,
}


def consumer(partitions):
    settings = {"group.id": "billing", "enable.auto.commit": False, "enable.partition.eof": True}
    created = Consumer({**access, **settings, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 20})
    created.assign(partitions)
    return created


def poll(source, at_end):
    """Returns some records, and keeps the set of partitions that are at their end current."""
    records = []
    for message in source.consume(20, 0.02):
        if message.error() is None:
            at_end.discard(message.partition())
            records.append(message)
        elif message.error().code() == KafkaError._PARTITION_EOF:
            at_end.add(message.partition())
    return records


def read_counts():
    source = consumer([TopicPartition("counts", partition, OFFSET_BEGINNING) for partition in PARTITIONS])
    counts, at_end = dict.fromkeys(PARTITIONS, 0), set()
    while len(at_end) < len(PARTITIONS):
        counts.update((int(record.key()), int(record.value())) for record in poll(source, at_end))
    source.close()
    return counts


def main():
    feeder = Producer({**access, "enable.idempotence": True})
    output = Producer({**access, "transactional.id": "billing"})
    output.init_transactions(60)
    counts, at_end, numbers = read_counts(), set(), itertools.count()
    source = consumer([TopicPartition("orders", partition) for partition in PARTITIONS])
    while mode == "feed" or len(at_end) < len(PARTITIONS):
        if mode == "feed":
            for partition in PARTITIONS:
                feeder.produce("orders", f"order-{next(numbers)}", partition=partition)
            feeder.poll(0)
        orders = poll(source, at_end)
        if not orders:
            continue
        output.begin_transaction()
        offsets = {}
        for order in orders:
            partition = order.partition()
            counts[partition] += 1
            offsets[partition] = order.offset() + 1
            output.produce("invoices", f"{order.value().decode()} {counts[partition]}", partition=1 - partition)
            output.produce("counts", str(counts[partition]), key=str(partition), partition=partition)
        positions = [TopicPartition("orders", partition, offset) for partition, offset in offsets.items()]
        output.send_offsets_to_transaction(positions, source.consumer_group_metadata(), 60)
        # An open transaction is likely at any point in time.
        output.flush(60)
        time.sleep(0.02)
        output.commit_transaction(60)


main()
