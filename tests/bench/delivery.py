"""Produces the records of delivery.sh, follows them in the catalog, and prints the figures of one system."""

import itertools
import json
import os
import random
import subprocess
import sys
import time
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

from confluent_kafka import Producer

system, pid, binary, catalog = sys.argv[1:5]
file, count = Path(sys.argv[5]), int(sys.argv[6])
WAIT_SECONDS = 150


def write_records():
    """Twelve fields in about 286 bytes."""
    bits = random.Random(1).getrandbits
    with file.open("w") as out:
        for at in range(count):
            it = bits(64)
            out.write(
                f'{{"id":{at},"time_ms":{1_799_073_000_000 + 3 * at},"user":"user-{it % 100_000}",'
                f'"session":"{it:016x}",'
                f'"event":"{("view", "click")[at % 2]}","country":"{("DE", "US", "JP")[it % 3]}",'
                f'"url":"https://shop.example/products/{it % 5003}",'
                f'"agent":"Mozilla/5.0 (X11; Linux x86_64; rv) Gecko Firefox/{120 + it % 7}",'
                f'"price":{it % 499}.{it % 97:02},'
                f'"quantity":{it % 9},"member":{("false", "true")[it % 11 < 3]},"campaign":"spring-{it % 23}"}}\n'
            )


def weir(*arguments, **options):
    subprocess.run([binary, *arguments], check=True, stdout=subprocess.DEVNULL, **options)


def total(table, counter="added-records"):
    """The sum of a counter over the table's snapshots."""
    try:
        with build_opener(ProxyHandler({})).open(f"{catalog}/v1/namespaces/bench/tables/{table}", timeout=60) as reply:
            snapshots = json.load(reply)["metadata"].get("snapshots", [])
    except HTTPError as error:
        if error.code != 404:
            raise
        return 0
    return sum(int(it["summary"].get(counter, 0)) for it in snapshots)


def wait_for_rows(table, rows, pause=lambda: time.sleep(0.5)):
    deadline = time.monotonic() + WAIT_SECONDS
    while (found := total(table)) != rows:
        if found > rows or time.monotonic() > deadline:
            sys.exit(f"the table {table} has {found} rows instead of {rows}")
        pause()


def create(name, topic, interval):
    settings = [f"table=bench.{name}", "maintenance=false", f"aws.endpoint.url={os.environ['AWS_ENDPOINT_URL']}"]
    settings += [f"aws.access.key.id={os.environ['AWS_ACCESS_KEY_ID']}", f"aws.region={os.environ['AWS_REGION']}"]
    command = ["delivery", "create", name, "--topic", topic, "--to", f"iceberg+{catalog}", "--from", "earliest"]
    command += ["--interval", f"{interval}s", "--secret", "aws.secret.access.key=env:AWS_SECRET_ACCESS_KEY"]
    weir(*command, *itertools.chain.from_iterable(["--set", it] for it in settings))


def cpu_seconds():
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def measure_cost():
    for done in [1, 2]:
        before = cpu_seconds()
        with file.open() as lines:
            weir("produce", system, stdin=lines)
        wait_for_rows(system, done * count)
    used, size = cpu_seconds() - before, file.stat().st_size - count
    status = Path(f"/proc/{pid}/status").read_text()
    peak_mib, code_mib = (int(status.partition(it)[2].split()[0]) / 1024 for it in ["VmHWM:", "RssFile:"])
    stored = total(system, "added-files-size") / (2 * count)
    print(
        f"{system}: {size / 1e6 / used:.1f} MB per CPU s, at most {peak_mib:.0f} MiB, "
        f"of which {code_mib:.0f} are code; a record of {size / count:.0f} bytes takes {stored:.1f} in Parquet",
        flush=True,
    )


def send(producer, topic, value):
    """The seconds until the broker has acknowledged the record."""
    results = []
    start = time.perf_counter()
    producer.produce(topic, value, on_delivery=lambda error, _: results.append((error, time.perf_counter())))
    while not results:
        producer.poll(1)
    if results[0][0]:
        sys.exit(f"cannot produce to {topic}: {results[0][0]}")
    return results[0][1] - start


def measure_delay(producer, value):
    interval, delays = 2, []
    weir("topic", "create", "lone", "-p", "1")
    create("lone", "lone", interval)
    for rows in range(1, 6):
        time.sleep(1)
        send(producer, "lone", value)
        start = time.monotonic()
        wait_for_rows("lone", rows, lambda: time.sleep(0.05))
        delays.append(time.monotonic() - start - interval)
    weir("delivery", "pause", "lone")
    print(f"weir: a row is visible at most {max(delays[1:]):.2f} s after the interval, ", end="")
    print(f"and the first row of a new table after {delays[0]:.2f} s", flush=True)


def measure_producer(producer, value):
    def sample(seconds):
        latencies, end = [], time.monotonic() + seconds
        while time.monotonic() < end:
            latencies.append(send(producer, "steady", value))
            time.sleep(0.001)
        return latencies

    def without_backfill():
        latencies = []
        for _ in range(15):
            # This process also asks the catalog during a backfill, which makes its next record slower.
            total("weir")
            latencies += sample(0.5)
        return latencies

    def backfill(name):
        slices = []
        create(name, "weir", 1)
        wait_for_rows(name, 2 * count, lambda: slices.append(sample(0.5)))
        weir("delivery", "pause", name)
        # The last batch waits for the interval, so the end is idle.
        return list(itertools.chain.from_iterable(slices[:-3] or slices))

    def p99(latencies):
        return sorted(latencies)[len(latencies) * 99 // 100] * 1000 if latencies else float("nan")

    weir("topic", "create", "steady", "-p", "1")
    sample(1)
    alone, loaded, beside = [], [], []
    for turn in range(3):
        alone += without_backfill()
        # Virtual cores can slow each other down, whatever they run.
        with subprocess.Popen(["timeout", "60", "taskset", "-c", str(max(os.sched_getaffinity(int(pid)))),
                               "md5sum", "/dev/zero"]) as load:
            loaded += without_backfill()
            load.terminate()
        beside += backfill(f"backfill{turn}")
    print(
        f"weir: a producer's p99 is {p99(alone):.3f} ms alone and {p99(beside):.3f} ms during a backfill "
        f"({(p99(beside) / p99(alone) - 1) * 100:+.0f} %; {len(alone)} and {len(beside)} records); "
        f"it is {p99(loaded):.3f} ms while the worker's core only computes a hash",
        flush=True,
    )


if not file.exists():
    write_records()
if system == "weir":
    create("weir", "weir", 10)
measure_cost()
if system == "weir":
    weir("delivery", "pause", "weir")
    client = Producer({"bootstrap.servers": os.environ["WEIR_BOOTSTRAP"], "linger.ms": 0, "socket.nagle.disable": True})
    with file.open() as records:
        first = records.readline().strip()
    measure_delay(client, first)
    measure_producer(client, first)
