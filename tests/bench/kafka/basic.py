"""The workloads behind the README's figures. Each yields the rows of one turn at a time, as names and values."""

import time

from cluster import Cluster, warm_turns

TURNS = 3


def memory_rows(when, resident_mib, anonymous_mib):
    return {f"resident memory {when}, MiB": resident_mib, f"its anonymous part {when}, MiB": anonymous_mib}


def idle_percent(figures):
    return 100 * figures["idle_s"] / figures["s"]


def hasten_compiler(cluster, scale):
    """Many small requests make the JVM compile their code sooner than the few of a latency test."""
    list(warm_turns(1, lambda: cluster.load_new_topic("end-to-end", rate=20_000, seconds=5 * scale)))


def latency(cluster, rate, scale):
    seconds = 5 * scale
    hasten_compiler(cluster, scale)
    for got in warm_turns(TURNS, lambda: cluster.load_new_topic("end-to-end", rate=rate, seconds=seconds)):
        yield {
            f"{rate:,} records/s: p50 until consumption, ms": got["p50_ms"],
            f"{rate:,} records/s: p99 until consumption, ms": got["p99_ms"],
            f"{rate:,} records/s: CPU s per million records": got["cpu_s"] * 1e6 / (rate * seconds),
            f"{rate:,} records/s: idle time of the machine, %": idle_percent(got),
        }


def large_batches(cluster, gb):
    for got in warm_turns(TURNS, lambda: cluster.load_new_topic("produce", count=int(1e6 * gb))):
        rows = {"CPU s per GB produced": got["cpu_s"] / gb, "MB/s produced": got["mb_per_s"]}
        yield rows | memory_rows("under this load", *got["peak_mib"])


def many_topics(cluster, scale):
    cluster.load("topics", topic="many", count=500)
    for got in warm_turns(1, lambda: cluster.wait_for(cluster.start_client("sleep", 10 * scale))):
        rows = {"idle CPU s per minute with 2,000 partitions": got["cpu_s"] * 60 / got["s"]}
        yield rows | memory_rows("with these partitions", *got["peak_mib"])
    cluster.kill(1)
    cluster.start(1)
    yield {"restart with these partitions after `kill -9`, s": cluster.load("available", count=500)["s"]}


def one_node(system, scale):
    count = int(1e6 * scale)
    with Cluster(system) as cluster:
        time.sleep(2)
        rows = {"start to the first acknowledged record, s": cluster.start_s}
        yield rows | memory_rows("after the start", *cluster.memory_mib())
        yield from large_batches(cluster, scale)
        with cluster.topic() as topic:
            cluster.load("produce", topic=topic, count=count)
            for got in warm_turns(TURNS, lambda: cluster.load("consume", topic=topic, count=count)):
                yield {"CPU s per GB consumed": got["cpu_s"] / scale}
        small = {"count": count, "bytes": 100, "linger": "0s", "buffered": 64}
        for got in warm_turns(TURNS, lambda: cluster.load_new_topic("produce", **small)):
            yield {"CPU us per small produce request": got["cpu_s"] * 1e6 / got["requests"]}
        yield from latency(cluster, 2000, scale)
        yield from many_topics(cluster, scale)


def kill_a_leader(cluster):
    """Kills a leader that is not the active controller, and starts it again."""
    for _ in range(50):
        topic = cluster.new_topic(1)
        roles = cluster.load("in-sync", topic=topic)
        if roles["leader"] != roles["controller"]:
            break
    else:
        raise RuntimeError("the active controller leads all new topics")
    producer = cluster.start_load("steady", topic=topic, rate=200, seconds=5)
    time.sleep(2)
    cluster.kill(roles["leader"])
    outage_s = cluster.figures_of(producer)["max_ms"] / 1000
    cluster.start(roles["leader"])
    return {
        "`kill -9` of a leader: outage, s": outage_s,
        "`kill -9` of a leader: from its start until it is in sync, s": cluster.load("in-sync", topic=topic)["s"],
    }


def three_nodes(system, scale):
    with Cluster(system, size=3) as cluster:
        yield {"start to the first acknowledged record, s": cluster.start_s}
        yield from large_batches(cluster, scale / 2)
        yield from latency(cluster, 500, scale)
        yield kill_a_leader(cluster)


WORKLOADS = {"one-node": one_node, "three-nodes": three_nodes}
