"""produce_times.py BOOTSTRAP CERTIFICATE-DIR SECONDS: sends single messages and prints their times in ms as JSON."""

import json
import sys
import time

from confluent_kafka import Producer

bootstrap, directory, seconds = sys.argv[1:]
files = {"ca": "authority.pem", "certificate": "admin.pem", "key": "admin.pem"}
tls = {f"ssl.{name}.location": f"{directory}/{file}" for name, file in files.items()}
producer = Producer({"bootstrap.servers": bootstrap, "security.protocol": "ssl", "linger.ms": 0, **tls})
times = []
end = time.monotonic() + float(seconds)
while (start := time.monotonic()) < end:
    producer.produce("topic-00000", b"message", partition=len(times) % 10)
    assert producer.flush(30) == 0
    times.append(1000 * (time.monotonic() - start))
    time.sleep(0.002)
print(json.dumps(times))
