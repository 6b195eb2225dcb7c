"""Workloads that resemble production. Each yields the rows of one turn at a time, as names and values."""

import contextlib
import ctypes
import itertools
import json
import os
import random
import signal
import socket
import statistics
import subprocess
import time

from basic import TURNS, hasten_compiler, idle_percent, memory_rows
from cluster import DIRECTORY, WEIR, Cluster, run, warm_turns

# Tail latencies that depend on the disk vary more than other values.
DISK_TURNS = 5
LINK_NUMBERS = itertools.cycle(range(100))
# Kafka's defaults fix the buffers at 64 and 100 KB. For a distant link, operators let the kernel choose their size.
LARGE_BUFFERS = dict.fromkeys(
    ["socket.send.buffer.bytes", "socket.receive.buffer.bytes", "replica.socket.receive.buffer.bytes"], -1)


def event(number, chance):
    return {
        "id": f"{chance.getrandbits(128):032x}",
        "time": 1790000000000 + number * 7,
        "user": chance.randrange(10**6),
        "type": chance.choice(["view", "click", "cart", "order"]),
        "page": f"/shop/item/{chance.randrange(5000)}",
        "price": round(chance.random() * 200, 2),
        "country": chance.choice(["DE", "US", "JP", "BR"]),
        "agent": "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 Chrome/140.0 Safari/537.36",
    }


def plain_decompress_cpu_s(paths, target):
    """The CPU time per million records of decompressing and writing the zstd batches of these segments, in a loop."""
    batches = []
    for path in paths:
        with open(path, "rb") as file:
            while head := file.read(12):
                batches.append(head + file.read(int.from_bytes(head[8:])))
    batches = [(batch, batch[61:]) for batch in batches if batch[22] & 7 == 4]
    zstd, records = ctypes.CDLL("libzstd.so.1"), ctypes.create_string_buffer(16 << 20)
    zstd.ZSTD_createDCtx.restype = ctypes.c_void_p
    zstd.ZSTD_decompressDCtx.argtypes = [ctypes.c_void_p, *[ctypes.c_char_p, ctypes.c_size_t] * 2]
    context, before_s = zstd.ZSTD_createDCtx(), time.process_time()
    with open(target, "wb", buffering=0) as file:
        for batch, frame in batches:
            if zstd.ZSTD_decompressDCtx(context, records, len(records), frame, len(frame)) <= 0:
                raise RuntimeError("cannot decompress a batch")
            file.write(batch)
    return (time.process_time() - before_s) * 1e6 / sum(int.from_bytes(batch[57:61]) for batch, _ in batches)


def compressed(system, scale):
    with Cluster(system) as cluster:
        events, chance, topic = cluster.directory / "events", random.Random(1), cluster.new_topic(100)
        events.write_text("".join(json.dumps(event(number, chance)) + "\n" for number in range(50_000)))
        cluster.load("produce", topic=topic, seconds=10 * scale, bytes=100, linger="0s", buffered=8)
        command = ["tests/runtimes.sh", "kafka", "producer-perf-test", "--bootstrap-server", cluster.bootstrap,
                   "--topic", topic, "--num-records", int(2e6 * scale), "--throughput", -1, "--payload-file", events,
                   "--command-property", "compression.type=zstd", "acks=all"]
        for got in warm_turns(1, lambda: cluster.wait_for(cluster.start_client(*command))):
            yield {"CPU s per million records": got["cpu_s"] / (2 * scale)}
        yield {"floor: CPU s to decompress and write them": plain_decompress_cpu_s(cluster.evict(topic), events)}


def plain_flush_p99_ms(path):
    times_ms = []
    with open(path, "wb", buffering=0) as file:
        for _ in range(2000):
            began = time.monotonic()
            file.write(bytes(1000))
            os.fdatasync(file.fileno())
            times_ms.append((time.monotonic() - began) * 1000)
    return statistics.quantiles(times_ms, n=100)[-1]


def flushed(system, scale):
    with Cluster(system) as cluster:
        setting = "flush.messages=1" if system == "kafka" else "weir.flush.on.acknowledge=true"
        steady = {"setting": setting, "rate": 1000, "seconds": 5 * scale}
        hasten_compiler(cluster, scale)
        for got in warm_turns(DISK_TURNS, lambda: cluster.load_new_topic("end-to-end", **steady)):
            yield {
                "p50, ms": got["p50_ms"],
                "p99, ms": got["p99_ms"],
                "idle time of the machine, %": idle_percent(got),
                "floor: p99 of a write and `fdatasync`, ms": plain_flush_p99_ms(cluster.directory / "plain"),
            }
        for got in warm_turns(TURNS, lambda: cluster.load_new_topic("produce", setting=setting, seconds=3 * scale)):
            yield {"MB/s": got["mb_per_s"]}


def plain_send_cpu_s(paths):
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()) as near:
        with listener.accept()[0] as far:
            reader = subprocess.Popen(["dd", "bs=1M", "of=/dev/null", "status=none"], stdin=far)
        before_s = time.process_time()
        for path in paths:
            with open(path, "rb") as file:
                near.sendfile(file)
    reader.wait()
    return time.process_time() - before_s


def cold(system, scale):
    with Cluster(system) as cluster:
        topic, count = cluster.new_topic(), int(2e6 * scale)
        cluster.load("produce", topic=topic, count=count)

        def read():
            cluster.evict(topic)
            return cluster.load("consume", topic=topic, count=count)

        for got in warm_turns(TURNS, read):
            yield {"CPU s per GB": got["cpu_s"] / (2 * scale), "MB/s": got["mb_per_s"]}
        yield {"floor: CPU s per GB of `sendfile`": plain_send_cpu_s(cluster.evict(topic)) / (2 * scale)}


def backlog(system, scale):
    with Cluster(system) as cluster:
        old, count = cluster.new_topic(), int(5e6 * scale)
        cluster.load("produce", topic=old, count=count)
        hasten_compiler(cluster, scale)

        def drain(**reader):
            cluster.evict(old)
            # A virtual machine may now return the free pages to its host, and stand still while it does.
            time.sleep(3)
            with cluster.topic() as new:
                producer = cluster.start_load("steady", topic=new, rate=30_000, seconds=500)
                read = cluster.load("consume", topic=old, **reader)
                producer.send_signal(signal.SIGINT)
                return read | {"p99_ms": cluster.figures_of(producer)["p99_ms"]}

        for got in warm_turns(DISK_TURNS, lambda: drain(count=int(2e6 * scale), rate=200_000)):
            yield {
                "reader at 200 MB/s: p99 of the producer, ms": got["p99_ms"],
                "reader at 200 MB/s: idle time of the machine, %": idle_percent(got),
            }
        for got in warm_turns(TURNS, lambda: drain(count=count)):
            yield {
                "reader at full speed: its MB/s": got["mb_per_s"],
                "reader at full speed: p99 of the producer, ms": got["p99_ms"],
                "reader at full speed: idle time of the machine, %": idle_percent(got),
            }


def transactions(system, scale):
    with Cluster(system) as cluster:

        def commit(producers, interval):
            return cluster.wait_for(cluster.start_client(
                DIRECTORY / "bench", "-bootstrap", cluster.bootstrap, "-pid", cluster.nodes[1].pid,
                "-topic", cluster.new_topic(), "-producers", producers, "-interval", interval,
                "-retry-wait", "100ms", "-warm-up", "2s", "-duration", f"{10 * scale}s"))

        # With 1,000 producers from the start, Kafka's compiler gets too little time to catch up.
        list(warm_turns(1, lambda: commit(20, "20ms")))
        for got in warm_turns(1, lambda: commit(1000, "2s")):
            per_s, _, commit_p99_ms, _, _, cpu_us, _ = map(float, got["output"].split("|")[3:-1])
            yield {
                "transactions/s, of 500 offered": per_s,
                "p99 of EndTxn, ms": commit_p99_ms,
                "CPU us per transaction": cpu_us,
                "idle time of the machine, %": idle_percent(got),
            }


@contextlib.contextmanager
def distant_host():
    """An address at which this network namespace reaches itself, and a function that sets the round trip."""
    number = next(LINK_NUMBERS)
    device, near, far = f"distance{number}", f"192.0.2.{2 * number + 1}", f"192.0.2.{2 * number + 2}"
    run("ip", "tuntap", "add", device, "mode", "tun")
    run("ip", "address", "add", near, "peer", far, "dev", device)
    run("ip", "link", "set", device, "mtu", 9000, "up", "txqueuelen", 10_000)
    relay = contextlib.ExitStack()

    def set_round_trip(ms):
        relay.close()
        command = [DIRECTORY / "distance", "-device", device, "-delay", f"{ms / 2}ms"]
        relay.callback(relay.enter_context(subprocess.Popen(command)).kill)

    try:
        set_round_trip(0)
        yield far, set_round_trip
    finally:
        relay.close()
        run("ip", "link", "delete", device)


def at_distance(cluster, host, round_trip_ms, scale):
    link, steady = f"round trip of {round_trip_ms} ms", {"rate": 1000, "seconds": 10 * scale}
    with cluster.topic(1) as topic:
        # The first turn does not count. BBR keeps the window of the previous round trip for its ten seconds.
        for got in warm_turns(1, lambda: cluster.load("steady", topic=topic, **steady)):
            yield {f"{link}: p99, ms": got["p99_ms"], f"{link}: idle time of the machine, %": idle_percent(got)}
    # One round trip and no replication, and the wait for one of the client's five requests in flight.
    single = cluster.load("steady", topic="single", replicas=1, bootstrap=f"{host}:{cluster.node_port + 1}", **steady)
    yield {f"floor: p99 with one replica, {round_trip_ms} ms from the client, ms": single["p99_ms"]}
    fast = {"partitions": 1, "seconds": 3 * scale, "batch": 1_000_000, "buffered": 6000}
    for got in warm_turns(1, lambda: cluster.load_new_topic("produce", **fast)):
        yield {f"{link}: MB/s": got["mb_per_s"]}


def distance(system, scale):
    settings = LARGE_BUFFERS if system == "kafka" else {}
    with distant_host() as (host, set_round_trip), Cluster(system, 3, host, more_settings=settings) as cluster:
        run(WEIR, "topic", "create", "single", "-p", 1, "--replication-factor", 1, "-b", cluster.bootstrap)
        hasten_compiler(cluster, scale)
        for round_trip_ms in (2, 30):
            set_round_trip(round_trip_ms)
            yield from at_distance(cluster, host, round_trip_ms, scale)


def groups(system, scale):
    with Cluster(system, has_tls=True) as cluster:
        # A member has three connections: for metadata, its group and its fetches.
        options = {"count": 340, "rate": 100, "seconds": 10 * scale, "bootstrap": f"127.0.0.1:{cluster.tls_port}",
                   "authority": cluster.directory / "tls/authority.pem", "pid": cluster.nodes[1].pid}
        for got in warm_turns(1, lambda: cluster.load_new_topic("groups", partitions=100, **options)):
            if got["open_files"] < 1000:
                raise RuntimeError(f"the clients have only {got['open_files']} connections")
            yield {"CPU, % of a core": got["period_cpu_s"] * 10 / scale} | memory_rows("under load", *got["peak_mib"])


WORKLOADS = {each.__name__: each for each in (compressed, flushed, cold, backlog, transactions, distance, groups)}
