"""Produces the records of delivery.sh, follows them in the catalog, and prints the figures of one system."""

import itertools
import json
import os
import random
import signal
import subprocess
import sys
import time
from pathlib import Path
from statistics import median
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

from confluent_kafka import Producer

system, pid, binary, catalog = sys.argv[1:5]
file, count = Path(sys.argv[5]), int(sys.argv[6])
WAIT_SECONDS = 150
BACKFILLS = 9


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


def create(name, topic, interval, *more):
    settings = [f"table=bench.{name}", "maintenance=false", f"aws.endpoint.url={os.environ['AWS_ENDPOINT_URL']}"]
    settings += [f"aws.access.key.id={os.environ['AWS_ACCESS_KEY_ID']}", f"aws.region={os.environ['AWS_REGION']}"]
    command = ["delivery", "create", name, "--topic", topic, "--to", f"iceberg+{catalog}", "--from", "earliest"]
    command += ["--interval", f"{interval}s", "--secret", "aws.secret.access.key=env:AWS_SECRET_ACCESS_KEY"]
    weir(*command, *more, *itertools.chain.from_iterable(["--set", it] for it in settings))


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


def stolen_seconds() -> float:
    """The time for which the hypervisor has kept the cores waiting."""
    return int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK")


def fill_other_cluster(broker: str) -> None:
    """A backfill from this cluster does not touch the producer's broker, so its effect is that of the machine."""
    weir("topic", "create", "weir", "-p", "4", "-b", broker)
    for _ in range(2):
        with file.open() as lines:
            weir("produce", "weir", "-b", broker, stdin=lines)


def measure_producer(producer, value):
    """The speed of a machine changes within seconds, so the worker runs and stands still in short turns."""

    def sample(seconds):
        latencies, end = [], time.monotonic() + seconds
        while time.monotonic() < end:
            latencies.append(send(producer, "steady", value))
            time.sleep(0.001)
        return latencies

    def turn(worker: int, worker_signal: int) -> list[float]:
        os.kill(worker, worker_signal)
        # The work of the previous turn ends during this time.
        sample(0.1)
        return sample(0.5)

    def p99_ms(turns: list[list[float]]) -> float:
        latencies = sorted(itertools.chain.from_iterable(turns))
        return latencies[len(latencies) * 99 // 100] * 1000

    def backfill(name: str, worker: int, broker: str) -> tuple[float, float]:
        """The p99 while the worker stands still, and while it runs."""
        pairs = []
        create(name, "weir", 1, "-b", broker)
        wait_for_rows(
            name, 2 * count, lambda: pairs.append((turn(worker, signal.SIGSTOP), turn(worker, signal.SIGCONT)))
        )
        weir("delivery", "pause", name, "-b", broker)
        # The worker is idle at the start, and while the last batch waits for the interval.
        alone, beside = (p99_ms(list(turns)) for turns in zip(*(pairs[1:-2] or pairs), strict=True))
        return alone, beside

    sources = {"same": (int(pid), os.environ["WEIR_BOOTSTRAP"])}
    sources["other"] = int(os.environ["OTHER_WORKER"]), os.environ["OTHER_BOOTSTRAP"]
    fill_other_cluster(sources["other"][1])
    weir("topic", "create", "steady", "-p", "1")
    os.sync()
    rises = {source: [] for source in sources}
    for number, source in itertools.product(range(BACKFILLS), sources):
        began, stolen = time.monotonic(), stolen_seconds()
        alone, beside = backfill(f"{source}{number}", *sources[source])
        rises[source].append(beside / alone - 1)
        print(
            f"weir: a producer's p99 is {alone:.3f} ms alone and {beside:.3f} ms during a backfill from the {source} "
            f"cluster ({rises[source][-1]:+.0%}); the hypervisor took "
            f"{(stolen_seconds() - stolen) / (time.monotonic() - began):.0%} of a core",
            flush=True,
        )
    print(f"weir: the median rise is {median(rises['same']):+.0%}, and its floor {median(rises['other']):+.0%}")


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
