"""The steady load of tests/clients/README.md with confluent-kafka (librdkafka)."""
import os
import select
import sys
import threading

from confluent_kafka import Consumer, KafkaError, Message, Producer

BOOTSTRAP, AUTHORITIES, USER, PASSWORD, TOPIC, *PROTOCOLS = sys.argv[1:]
ACCESS = {
    "bootstrap.servers": BOOTSTRAP, "security.protocol": "SASL_SSL", "ssl.ca.location": AUTHORITIES,
    "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": USER, "sasl.password": PASSWORD,
}


def report(line: str) -> None:
    """Uses one system call, so that the lines of threads do not mix."""
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def report_delivery(error: KafkaError | None, message: Message) -> None:
    report(f"failed {error}" if error else f"acknowledged {message.value().decode()}")


def produce() -> None:
    producer = Producer({**ACCESS, "enable.idempotence": True})
    number = 0
    while not select.select([sys.stdin], [], [], 0.1)[0]:
        producer.produce(TOPIC, f"record {number}", partition=number % 3, callback=report_delivery)
        producer.poll(0)
        number += 1
    producer.flush()
    report("flushed")


def consume(protocol: str) -> None:
    group = {"group.id": f"{TOPIC}-{protocol}", "group.protocol": protocol, "auto.commit.interval.ms": 500}
    consumer = Consumer({**ACCESS, **group})
    consumer.subscribe([TOPIC])
    while True:
        message = consumer.poll()
        error = message.error()
        report(f"failed {protocol}: {error}" if error else f"{protocol} {message.value().decode()}")


def main() -> None:
    sys.excepthook = lambda _type, error, _traceback: report(f"failed {error}")
    threading.excepthook = lambda failure: report(f"failed {failure.exc_value}")
    for protocol in PROTOCOLS:
        threading.Thread(target=consume, args=[protocol]).start()
    produce()


main()
