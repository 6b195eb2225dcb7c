"""Produces generated readings to the cluster in the argument until SIGTERM, and prints their ids."""

import json
import random
import signal
import sys
import time
import uuid

from confluent_kafka import Producer  # type: ignore

signals: list[int] = []
signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
# Only this callback reports a rejected record. flush() counts those that still wait.
errors: list[object] = []
producer = Producer({"bootstrap.servers": sys.argv[1], "enable.idempotence": True,
                     "delivery.report.only.error": True, "on_delivery": lambda error, _: errors.append(error)})

while not signals and not errors:
    for taxi in random.sample(range(100), 5):
        reading = {"id": str(uuid.uuid4()), "taxi": taxi, "meters": random.randrange(300),
                   "position": {"lat": random.uniform(40.7, 40.8), "lon": random.uniform(-74.0, -73.9)}}
        producer.produce("telemetry", key=str(taxi), value=json.dumps(reading))
        print(reading["id"], flush=True)
    producer.poll(0)
    time.sleep(0.2)
if producer.flush(30) or errors:
    sys.exit(f"some readings were not acknowledged: {errors[0] if errors else 'time-out'}")
