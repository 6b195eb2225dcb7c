"""The measurements of function.sh."""

import json
import os
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from multiprocessing import Pool
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

binary, count = sys.argv[1], int(sys.argv[2])
CLIENT = {"bootstrap.servers": os.environ["WEIR_BOOTSTRAP"], "socket.nagle.disable": True}
WARM_UP, SAMPLES = 1000, 5000


def weir(*arguments, **options):
    return subprocess.run([binary, *arguments], capture_output=True, **options)


@contextmanager
def function(topic, handler, *options, stdout=None):
    command = [binary, "function", "run", topic, "--topic", topic, "--from", "earliest", *options, "--"]
    command += ["tests/runtimes.sh", "handler", "go", handler]
    with subprocess.Popen(command, stdout=stdout, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.terminate()


def wait_for_offsets(group, total):
    for _ in range(600):
        rows = json.loads(weir("group", "lag", group, "--why", "-o", "json").stdout or "[]")
        if sum(row["committed_offset"] for row in rows) == total:
            return
        time.sleep(0.5)
    sys.exit(f"the function {group} has not finished")


def measure_cost(partitions):
    topic = f"backlog{partitions}"
    weir("topic", "create", topic, "-p", str(partitions), check=True)
    weir("produce", topic, input=(b"x" * 100 + b"\n") * count, check=True)
    with function(topic, "empty") as process:
        wait_for_offsets(topic, count)
        fields = Path(f"/proc/{process.pid}/stat").read_text().split()
        peak_kib = int(Path(f"/proc/{process.pid}/status").read_text().partition("VmHWM:")[2].split()[0])
    rate = count * os.sysconf("SC_CLK_TCK") / (int(fields[13]) + int(fields[14]))
    print(f"{partitions} partitions: {rate:,.0f} records per CPU s, at most {peak_kib / 1024:.0f} MiB", flush=True)


def consume():
    consumer = Consumer(CLIENT | {"group.id": "plain"})
    consumer.assign([TopicPartition("live", 0, 0)])
    return [-int(consumer.poll(60).value()) + time.time_ns() for _ in range(WARM_UP + SAMPLES)]


def measure_latency():
    weir("topic", "create", "live", "-p", "1", check=True)
    with Pool(1) as pool, tempfile.TemporaryFile() as lines, function("live", "latency", "--window=0", stdout=lines):
        plain, producer = pool.apply_async(consume), Producer(CLIENT | {"linger.ms": 0})
        for _ in range(WARM_UP + SAMPLES):
            producer.produce("live", f"{time.time_ns():100}")
            producer.poll(0)
            time.sleep(0.004)
        producer.flush(60)
        wait_for_offsets("live", WARM_UP + SAMPLES)
        lines.seek(0)
        for name, nanos in [("a plain consumer", plain.get(60)), ("the handler", [int(line) for line in lines])]:
            p50, p99 = (sorted(nanos[WARM_UP:])[SAMPLES * rank // 100] / 1e6 for rank in (50, 99))
            print(f"from the producer to {name}: p50 {p50:.2f} ms, p99 {p99:.2f} ms")


if __name__ == "__main__":
    measure_cost(4)
    measure_cost(100)
    measure_latency()
