"""Workloads for single features. Each yields the rows of one turn at a time, as names and values."""

import re
from collections.abc import Iterator
from typing import Any

from basic import TURNS, idle_percent
from cluster import DIRECTORY, Cluster, warm_turns

Rows = dict[str, float]

GROUP_SETTINGS = {
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
    "group.share.assignment.interval.ms": 0,
}


def tls(system: str, scale: float) -> Iterator[Rows]:
    with Cluster(system, has_tls=True) as cluster:
        address, gb = f"127.0.0.1:{cluster.tls_port}", scale / 2
        options = {"bootstrap": address, "authority": cluster.directory / "tls/authority.pem", "count": int(1e6 * gb)}
        for got in warm_turns(TURNS, lambda: cluster.load_new_topic("produce", **options)):
            yield {"CPU s per GB produced": got["cpu_s"] / gb}
        with cluster.topic() as topic:
            cluster.load("produce", topic=topic, **options)
            for got in warm_turns(TURNS, lambda: cluster.load("consume", topic=topic, **options)):
                yield {"CPU s per GB consumed": got["cpu_s"] / gb}
        handshakes = ["openssl", "s_time", "-connect", address, "-new", "-time", 3]
        for got in warm_turns(1, lambda: cluster.wait_for(cluster.start_client(*handshakes))):
            count = int(re.findall(r"(\d+) connections in \d+ real", got["output"])[0])
            yield {"CPU ms per full handshake": got["cpu_s"] * 1000 / count}


def run_group(cluster: Cluster, kind: str, seconds: float, *options: object) -> dict[str, Any]:
    """Runs a new group on a new topic. `table` has the cells that follow the name and the number of members."""
    command = [DIRECTORY / "groupbench", "-bootstrap", cluster.bootstrap, "-pid", cluster.nodes[1].pid,
               "-topic", cluster.new_topic_name(), "-duration", f"{seconds}s", *options, kind]
    got = cluster.wait_for(cluster.start_client(*command))
    return got | {"table": [line.split("|")[3:-1] for line in got["output"].splitlines()]}


def share_groups(system: str, scale: float) -> Iterator[Rows]:
    # With the 50 MiB of Java's default, Kafka reads that much for each fetch.
    options = ["-members", 16, "-records", int(2e6 * scale), "-fetch-kib", 256]
    with Cluster(system, more_settings=GROUP_SETTINGS) as cluster:
        for got in warm_turns(1, lambda: run_group(cluster, "share", 5 * scale, *options)):
            for size, per_s, cpu_ms, _ in got["table"]:
                yield {
                    f"{size.strip()} records in a fetch: thousands/s": float(per_s) / 1000,
                    f"{size.strip()} records in a fetch: CPU s per million": float(cpu_ms) / 1000,
                }


def streams_groups(system: str, scale: float) -> Iterator[Rows]:
    with Cluster(system) as cluster:
        for got in warm_turns(1, lambda: run_group(cluster, "streams", 10 * scale, "-members", 2000)):
            stable_s, _, cpu_us, _ = map(float, got["table"][0])
            yield {
                "time until the group is stable, s": stable_s,
                "CPU us per heartbeat": cpu_us,
                "idle time of the machine, %": idle_percent(got),
            }


WORKLOADS = {"tls": tls, "share-groups": share_groups, "streams-groups": streams_groups}
