"""Workloads that resemble production. Each yields pairs of a row's name and its value."""

import contextlib
import ctypes
import json
import os
import random
import signal
import socket
import statistics
import subprocess
import time

from cluster import DIRECTORY, NODE_PORT, TLS_PORT, WEIR, Cluster, run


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


def warm_up_s(system, scale):
    """Only Kafka has a JIT compiler to wait for."""
    return (40 if system == "kafka" else 3) * scale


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
        for _ in range(2):
            before_s = cluster.cpu_s()
            run("tests/runtimes.sh", "kafka", "producer-perf-test", "--bootstrap-server", cluster.bootstrap,
                "--topic", topic, "--num-records", int(2e6 * scale), "--throughput", -1, "--payload-file", events,
                "--command-property", "compression.type=zstd", "acks=all")
        yield "CPU s per million records", (cluster.cpu_s() - before_s) / (2 * scale)
        yield "floor: CPU s to decompress and write them", plain_decompress_cpu_s(cluster.evict(topic), events)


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
        # Requests without flushes warm up the JVM faster.
        for config, seconds in ((None, warm_up_s(system, scale)), (setting, warm_up_s(system, scale) / 2),
                                (setting, 10 * scale)):
            got = cluster.load("end-to-end", topic=cluster.new_topic(4, config), rate=2000, seconds=seconds)
        yield "p50, ms", got["p50_ms"]
        yield "p99, ms", got["p99_ms"]
        yield "floor: p99 of a write and `fdatasync`, ms", plain_flush_p99_ms(cluster.directory / "plain")
        yield "MB/s", cluster.load("produce", topic=cluster.new_topic(4, setting), seconds=3 * scale)["mb_per_s"]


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
        for read in ("first", "second"):
            cluster.evict(topic)
            got = cluster.load("consume", topic=topic, count=count)
            yield f"{read} read: CPU s per GB", got["cpu_s"] / (2 * scale)
            yield f"{read} read: MB/s", got["mb_per_s"]
        yield "floor: CPU s per GB of `sendfile`", plain_send_cpu_s(cluster.evict(topic)) / (2 * scale)


def backlog(system, scale):
    with Cluster(system) as cluster:
        old, new, count = cluster.new_topic(), cluster.new_topic(), int(10e6 * scale)
        cluster.load("produce", topic=old, count=count)
        cluster.load("steady", topic=new, rate=30_000, seconds=warm_up_s(system, scale) / 2)

        def drain(written, **options):
            cluster.evict(old)
            producer = written.start_load("steady", rate=30_000, seconds=500, **options)
            mb_per_s = cluster.load("consume", topic=old, count=count)["mb_per_s"]
            producer.send_signal(signal.SIGINT)
            return mb_per_s, written.figures_of(producer)["p99_ms"]

        yield from zip(("MB/s of the reader", "p99 of the producer, ms"), drain(cluster, topic=new), strict=True)
        # The time until a record is in the socket of a node that has no other work, while the machine is just as busy.
        with Cluster("weir", first_id=2) as other:
            yield "floor: p99 with acks=0 to another node, ms", drain(other, topic=other.new_topic(), acks=0)[1]


def transactions(system, scale):
    with Cluster(system) as cluster:
        # With 1,000 producers from the start, Kafka's compiler gets too little time to catch up.
        for producers, interval in ((20, "20ms"), (1000, "2s")):
            row = run(DIRECTORY / "bench", "-bootstrap", cluster.bootstrap, "-pid", cluster.nodes[1].pid,
                      "-topic", cluster.new_topic(), "-producers", producers, "-interval", interval,
                      "-retry-wait", "100ms", "-warm-up", f"{warm_up_s(system, scale)}s", "-duration", f"{10 * scale}s")
        per_s, _, commit_p99_ms, _, _, cpu_us, _ = map(float, row.split("|")[3:-1])
        yield "transactions/s, of 500 offered", per_s
        yield "p99 of EndTxn, ms", commit_p99_ms
        yield "CPU us per transaction", cpu_us


@contextlib.contextmanager
def distant_host():
    """An address at which this network namespace reaches itself, and a function that sets the round trip."""
    run("ip", "tuntap", "add", "distance", "mode", "tun")
    run("ip", "address", "add", "192.0.2.1", "peer", "192.0.2.2", "dev", "distance")
    run("ip", "link", "set", "distance", "mtu", 9000, "up", "txqueuelen", 10_000)
    relay = contextlib.ExitStack()

    def set_round_trip(ms):
        relay.close()
        command = [DIRECTORY / "distance", "-device", "distance", "-delay", f"{ms / 2}ms"]
        relay.callback(relay.enter_context(subprocess.Popen(command)).kill)

    try:
        set_round_trip(0)
        yield "192.0.2.2", set_round_trip
    finally:
        relay.close()
        run("ip", "link", "delete", "distance")


def distance(system, scale):
    with distant_host() as (host, set_round_trip), Cluster(system, size=3, peer_host=host) as cluster:
        topic = cluster.new_topic(1)
        cluster.load("steady", topic=topic, rate=1000, seconds=2 * warm_up_s(system, scale))
        run(WEIR, "topic", "create", "single", "-p", 1, "--replication-factor", 1, "-b", cluster.bootstrap)
        for round_trip_ms in (0, 2, 30):
            set_round_trip(round_trip_ms)
            os.sync()
            # BBR keeps the window of the previous round trip for ten seconds.
            cluster.load("steady", topic=topic, rate=1000, seconds=11 if round_trip_ms else 1)
            steady = cluster.load("steady", topic=topic, rate=1000, seconds=10 * scale)
            yield f"round trip of {round_trip_ms} ms: p99, ms", steady["p99_ms"]
            if round_trip_ms:
                # One round trip and no replication, and the wait for one of the client's five requests in flight.
                single = cluster.load("steady", topic="single", rate=1000, seconds=10 * scale, replicas=1,
                                      bootstrap=f"{host}:{NODE_PORT + 1}")
                yield f"floor: p99 with one replica, {round_trip_ms} ms from the client, ms", single["p99_ms"]
            for _ in range(2):
                fast = cluster.load("produce", topic=topic, seconds=3 * scale, batch=1_000_000, buffered=6000)
            yield f"round trip of {round_trip_ms} ms: MB/s", fast["mb_per_s"]


def groups(system, scale):
    with Cluster(system, has_tls=True) as cluster:
        # A member has three connections: for metadata, its group and its fetches.
        got = cluster.load("groups", topic=cluster.new_topic(100), count=340, rate=100, seconds=10 * scale,
                           bootstrap=f"127.0.0.1:{TLS_PORT}", authority=cluster.directory / "tls/authority.pem",
                           pid=cluster.nodes[1].pid)
        if got["open_files"] < 1000:
            raise RuntimeError(f"the clients have only {got['open_files']} connections")
        yield "CPU, % of a core", got["period_cpu_s"] * 10 / scale
        yield "peak memory, MiB", got["peak_mib"]


WORKLOADS = {each.__name__: each for each in (compressed, flushed, cold, backlog, transactions, distance, groups)}
