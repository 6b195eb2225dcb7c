"""Measures the bytes between three zones with the kernel's counters, for Kafka and for each weir.replication.via.

Each zone is a network namespace with a node and its clients. A bridge connects the zones. MinIO runs beside the bridge,
and each zone reaches it on loopback, through a proxy with S3's delays. Start it with zones.sh.
"""

import argparse
import ctypes
import http.client
import json
import os
import shutil
import socket
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack, contextmanager
from pathlib import Path

DIRECTORY = Path(os.environ["BENCH_DIRECTORY"])
STORE = os.environ["STORE_DIRECTORY"]
WEIR = os.environ["WEIR_BINARY"]
IDS = (1, 2, 3)
# By the size of batches in KiB: the most bytes between zones for each produced byte, through the bucket.
LIMITS = {256: 0.03, 16: 0.10}
COLUMNS = (
    "system | batch, KiB | MB/s | between zones, % of produced | bytes per batch | record metric, % of kernel"
    " | connection metric, % of kernel | fallback, % | PUT/s | GET/s | produce p50, ms | p99 | end to end p50, ms | p99"
    " | CPU s/GB"
)


def run(line):
    subprocess.run(line.split(), check=True, stdout=subprocess.DEVNULL, timeout=300)


def start(stack, line, **options):
    process = subprocess.Popen(line.split(), **options)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def wait_for(line):
    deadline = time.monotonic() + 300
    while (done := subprocess.run(line.split(), capture_output=True, text=True)).returncode:
        if time.monotonic() > deadline:
            raise RuntimeError(f"{line} failed: {done.stderr}")
        time.sleep(1)


def enter(namespace):
    if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0):
        raise OSError(ctypes.get_errno(), "setns")


class Zone:
    def __init__(self, stack, number):
        self.id, self.address = number, f"10.85.{number}.1"
        holder = start(stack, "unshare --net cat", stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        # The echo shows that the namespace exists.
        holder.stdin.write(b"\n")
        holder.stdout.read(1)
        self.proc = Path(f"/proc/{holder.pid}")
        run(f"ip link add zone{number} type veth peer name eth0 netns {holder.pid}")
        run(f"ip link set zone{number} master br0 up")
        with self.inside():
            for line in ("link set lo up", f"addr add {self.address}/16 dev eth0", "link set eth0 up"):
                run(f"ip {line}")
            listener = socket.create_server(("127.0.0.1", 9000))
        self.requests = DIRECTORY / f"requests-{number}"
        with listener, open(self.requests, "w") as log:
            proxy = f"{DIRECTORY}/slowstore -store 127.0.0.1:9000 -s3 {number}"
            start(stack, proxy, stdin=listener, stdout=log, stderr=subprocess.DEVNULL)

    @contextmanager
    def inside(self):
        with open("/proc/self/ns/net") as outer, open(self.proc / "ns/net") as inner:
            enter(inner)
            try:
                yield
            finally:
                enter(outer)

    def start_node(self, stack, is_kafka, more_settings):
        data, path = DIRECTORY / f"data-{self.id}", DIRECTORY / f"{self.id}.properties"
        settings = [
            f"node.id={self.id}",
            "process.roles=broker,controller",
            "controller.quorum.voters=" + ",".join(f"{voter}@10.85.{voter}.1:9093" for voter in IDS),
            f"listeners=PLAINTEXT://{self.address}:9092,CONTROLLER://{self.address}:9093",
            "controller.listener.names=CONTROLLER",
            f"log.dirs={data}",
            f"broker.rack=zone-{self.id}",
            "min.insync.replicas=2",
            "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
            # Kafka ignores the rest.
            "cluster.id=bench",
            "weir.zone.subnets=" + ",".join(f"10.85.{zone}.0/24=zone-{zone}" for zone in IDS),
            "weir.replication.bucket.url=s3://bench",
            "weir.remote.storage.endpoint=http://127.0.0.1:9000",
        ]
        path.write_text("\n".join([*settings, *more_settings, ""]))
        stack.callback(shutil.rmtree, data, ignore_errors=True)
        program = "tests/runtimes.sh kafka-node" if is_kafka else f"{WEIR} server --config"
        with self.inside(), open(DIRECTORY / "log", "a") as log:
            self.node = start(stack, f"{program} {path}", stdout=log, stderr=log)

    def counters(self, is_kafka):
        counts = Counter(self.requests.read_text().split())
        counts["sent"] = int((self.proc / "net/dev").read_text().split("eth0:")[1].split()[8])
        stat = Path(f"/proc/{self.node.pid}/stat").read_text().rpartition(")")[2].split()
        counts["cpu_s"] = (int(stat[11]) + int(stat[12])) / os.sysconf("SC_CLK_TCK")
        if not is_kafka:
            with self.inside():
                connection = http.client.HTTPConnection("127.0.0.1", 9644, timeout=60)
                connection.request("GET", "/metrics")
            for line in connection.getresponse().read().decode().splitlines():
                if line.startswith(("weir_zone_", 'weir_replication_bytes_total{path="fallback"}')):
                    counts[line.split("{")[0]] += float(line.split()[-1])
        return counts


def measure(zones, system, topic, batch_kib, megabytes, seconds):
    is_kafka = system == "kafka"
    with zones[0].inside():
        setting = "" if is_kafka else f"--config weir.replication.via={system}"
        wait_for(f"{WEIR} topic create {topic} -p 12 --replication-factor 3 -b {zones[0].address}:9092 {setting}")
    # Kafka creates the logs after its response.
    time.sleep(2)
    before, began = sum((zone.counters(is_kafka) for zone in zones), Counter()), time.monotonic()
    with ExitStack() as stack:
        clients = []
        for zone in zones:
            rack = f"zone-{zone.id}" if system in ("kafka", "network") else ""
            line = f"{DIRECTORY}/zones -bootstrap {zone.address}:9092 -topic {topic} -zone {zone.id} -rack={rack}"
            line += f" -batch {batch_kib} -mb {megabytes} -seconds {seconds}"
            with zone.inside():
                clients.append(start(stack, line, stdout=subprocess.PIPE))
        outputs = [client.communicate()[0] for client in clients]
        if any(client.returncode for client in clients):
            raise RuntimeError(f"a client failed; the nodes logged:\n{(DIRECTORY / 'log').read_text()[-4000:]}")
    took_s = time.monotonic() - began
    result = sum((zone.counters(is_kafka) for zone in zones), Counter()) - before
    reports = [json.loads(output) for output in outputs]
    result["s"] = took_s
    for name in ("bytes", "batches"):
        result[name] = sum(report[name] for report in reports)
    for name in ("produce_ms", "consume_ms"):
        values = sorted(value for report in reports for value in report[name])
        result[name] = f"{values[len(values) // 2]:.0f} | {values[len(values) * 99 // 100]:.0f}"
    return result


def report(system, batch_kib, megabytes, result):
    """Prints a row, and returns the limits that it exceeds."""
    sent, produced, seconds = result["sent"], result["bytes"], result["s"]
    records, connections = (result[f"weir_zone_{name}_bytes_total"] / sent for name in ("record", "connection"))
    of_weir = [100 * records, 100 * connections, 100 * result["weir_replication_bytes_total"] / produced]
    of_weir += [result["PUT"] / seconds, result["GET"] / seconds]
    cells = ["Kafka" if system == "kafka" else f"Weir, `{system}`", f"{produced / result['batches'] / 1024:.0f}"]
    cells += [f"{produced / seconds / 1e6:.1f}", f"{100 * sent / produced:.1f}", f"{sent / result['batches']:,.0f}"]
    cells += ["" if system == "kafka" else f"{value:.1f}" for value in of_weir]
    # Kafka's JVM is not warm, so only its bytes count.
    speed = [result["produce_ms"], result["consume_ms"], f"{result['cpu_s'] / produced * 1e9:.1f}"]
    cells += [""] * 5 if system == "kafka" else speed
    print(f"| {' | '.join(cells)} |", flush=True)
    faults = {
        "the clients did not reach their rate": produced / seconds < 0.85e6 * megabytes,
        "too many bytes between zones": system == "bucket" and sent > LIMITS[batch_kib] * produced,
        "the counters miss traffic": system in ("kafka", "network") and sent < 2.6 * produced,
        "a metric is off by more than 5 %": system == "network" and max(abs(records - 1), abs(connections - 1)) > 0.05,
    }
    return [f"{system}, {batch_kib} KiB: {fault}" for fault, applies in faults.items() if applies]


def main():
    systems = ["kafka", "network", "bucket", "auto"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--systems", nargs="+", choices=systems, default=systems)
    parser.add_argument("--seconds", type=float, default=45, help="of each row; a third of it warms a system up")
    parser.add_argument("--mb", type=float, default=10, help="produced megabytes per second")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting of all nodes")
    args, faults = parser.parse_args(), []
    for line in ("link set lo up", "link add br0 type bridge", "link set br0 up"):
        run(f"ip {line}")
    with ExitStack() as stack:
        start(stack, f"tests/runtimes.sh s3 {STORE} 9000", stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_for("tests/runtimes.sh s3-curl --request PUT http://127.0.0.1:9000/bench")
        zones = [Zone(stack, number) for number in IDS]
        print(f"| {COLUMNS} |\n|{'---|' * len(COLUMNS.split('|'))}", flush=True)
        for system in args.systems:
            with ExitStack() as nodes:
                for zone in zones:
                    zone.start_node(nodes, system == "kafka", args.set)
                measure(zones, system, "warm-up", 16, args.mb, args.seconds / 3)
                for batch_kib in LIMITS:
                    result = measure(zones, system, f"batches-{batch_kib}", batch_kib, args.mb, args.seconds)
                    faults += report(system, batch_kib, args.mb, result)
    sys.exit("\n".join(faults) or None)


if __name__ == "__main__":
    main()
