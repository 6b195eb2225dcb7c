"""KCL, KPL and Flink through reshards, and PyArrow on the output of Firehose."""

import contextlib
import json
import threading
from collections.abc import Iterator

from botocore.exceptions import ClientError
from cluster import Cluster, Test
from firehose import FirehoseTest, conversion
from processes import CLIENTS, Process, is_listening, java, new_directory, ports, repeating, run, wait
from streams import NumberedWriter, Stream, data

# KCL takes minutes for its first lease on a loaded machine.
LIBRARY_TIMEOUT_S = 600


def java_env(cluster):
    if not cluster.secured:
        return cluster.env()
    store = new_directory("truststore") / "ca.p12"
    run(["keytool", "-importcert", "-noprompt", "-file", cluster.ca, "-keystore", store, "-storepass", "public"])
    return cluster.env() | {
        "JAVA_TOOL_OPTIONS": f"-Djavax.net.ssl.trustStore={store} -Djavax.net.ssl.trustStorePassword=public"}


@contextlib.contextmanager
def dynamodb_mock() -> Iterator[dict[str, str]]:
    """Yields the environment of its clients."""
    port = next(ports)
    command = [CLIENTS / "dynamodb/bin/python", "-m", "moto.server", "--host", "127.0.0.1", "--port", port]
    with Process("dynamodb", command) as server:
        server.wait_for("its port", lambda: is_listening(port), timeout_s=LIBRARY_TIMEOUT_S)
        yield {"AWS_ENDPOINT_URL_DYNAMODB": f"http://127.0.0.1:{port}"}


@contextlib.contextmanager
def kcl(cluster, stream, mode, workers):
    with dynamodb_mock() as leases:
        with Process("kcl", java("kcl", "Kcl.java", stream.name, mode, workers), java_env(cluster) | leases) as process:
            yield process


class Kcl(Test):
    def read_through_reshards_and_failures(self, mode):
        cluster = self.enterContext(Cluster(3))
        clients = [cluster.client("kinesis", node=it, attempts=1) for it in cluster.nodes]
        stream = Stream.create(cluster.client("kinesis"), 2)
        writer = NumberedWriter(stream, clients)
        reader = self.enterContext(kcl(cluster, stream, mode, workers=2))
        writer.write()
        reader.wait_for("the first record", reader.lines, timeout_s=LIBRARY_TIMEOUT_S)
        changes = [(3, stream.split), (2, lambda: stream.merge(1)),
                   (4, lambda: stream.scale(4)), (2, lambda: stream.scale(2))]
        with repeating(writer.write, 0.05):
            for step, (count, change) in enumerate(changes):
                writer.wait_for_progress()
                leader = cluster.nodes[cluster.partitions(stream.name)[step % 2].leader - 1]
                stream.client = cluster.client("kinesis", node=cluster.nodes[leader.id % 3], attempts=10)
                killer = threading.Timer(0.01, leader.process.stop)
                killer.start()
                # A retry of the request fails if its first attempt has had its effect.
                with contextlib.suppress(ClientError):
                    change()
                killer.join()
                self.assertEqual(stream.wait_until_active()["OpenShardCount"], count)
                writer.wait_for_progress()
                cluster.start([leader])
        writer.check(data(stream.read_all()))
        reader.wait_for("all records", lambda: not writer.missing(reader.lines()), timeout_s=LIBRARY_TIMEOUT_S)
        writer.check(reader.lines(), repeats=True)

    def test_polling_loses_and_reorders_nothing(self):
        self.read_through_reshards_and_failures("polling")

    def test_fan_out_loses_and_reorders_nothing(self):
        self.read_through_reshards_and_failures("fan-out")

    def test_a_worker_continues_at_the_checkpoints_of_a_killed_leader(self) -> None:
        cluster = self.enterContext(Cluster())
        stream = Stream.create(cluster.client("kinesis"), 4)
        writer = NumberedWriter(stream)
        env = cluster.env() | self.enterContext(dynamodb_mock())
        command = java("kcl", "Kcl.java", stream.name, "polling", 1)
        writer.write()
        oldest = writer.missing([])
        leader = self.enterContext(Process("leader", command, env))
        leader.wait_for("all shards", lambda: not writer.missing(leader.lines()), timeout_s=LIBRARY_TIMEOUT_S)
        with repeating(writer.write, 0.5):
            survivor = self.enterContext(Process("survivor", command, env))
            survivor.wait_for("a lease", survivor.lines, timeout_s=LIBRARY_TIMEOUT_S)
            leader.stop()
            stream.split()
            writer.wait_for_progress()
        survivor.wait_for("all records", lambda: not writer.missing(leader.lines() + survivor.lines()),
                          timeout_s=LIBRARY_TIMEOUT_S)
        writer.check(leader.lines() + survivor.lines(), repeats=True)
        self.assertFalse(oldest.intersection(survivor.lines()))


class Kpl(Test):
    def test_kcl_receives_all_aggregated_records_across_a_split(self):
        cluster = self.enterContext(Cluster(secured=True))
        stream, rounds = Stream.create(cluster.client("kinesis"), 2), ["first", "before", "stale", "after"]
        with Process("kpl", java("kpl", "Kpl.java", stream.name), cluster.env()) as producer:
            for name in rounds:
                if name == "stale":
                    stream.split()
                producer.send(name)
                producer.wait_for("acknowledgements", lambda it=name: it in producer.lines(), timeout_s=180)
        self.assertTrue(any(it.startswith(b"\xf3\x89\x9a\xc2") for it in data(stream.read_all())))
        expected = {f"{name}:{number}" for name in rounds for number in range(1000)}
        unpacked = cluster.weir("consume", stream.name, "--from", "earliest", "--exit-at-end", "--unpack-kpl")
        self.assertEqual(set(unpacked.stdout.split()), expected)
        with kcl(cluster, stream, "fan-out", workers=1) as reader:
            reader.wait_for("all records", lambda: set(reader.lines()) == expected, timeout_s=LIBRARY_TIMEOUT_S)


class Flink(Test):
    def test_both_modes_read_each_record_once_across_reshards(self):
        cluster = self.enterContext(Cluster())
        stream = Stream.create(cluster.client("kinesis"), 2)
        writer = NumberedWriter(stream)
        job = self.enterContext(Process("flink", java("flink", "Flink.java", stream.name), cluster.env()))
        for change in stream.summary, stream.split, lambda: stream.merge(1):
            change()
            writer.write()
            expected = [f"{mode}> {value}" for mode in ("POLLING", "EFO") for value in writer.missing([])]
            job.wait_for("all records", lambda it=expected: len(job.lines()) >= len(it), timeout_s=LIBRARY_TIMEOUT_S)
            self.assertCountEqual(job.lines(), expected)


class Parquet(FirehoseTest):
    def test_pyarrow_reads_converted_records(self):
        rows = [{"id": it, "name": f"ü{it}", "address": {"floor": it / 2}, "tags": ["a"]} for it in range(100)]
        self.create(self.s3(**conversion("ParquetSerDe")))
        self.put(*map(json.dumps, rows))
        program = "import json, sys, pyarrow.parquet as p; print(json.dumps(p.read_table(sys.argv[1:]).to_pylist()))"

        def read():
            return json.loads(run([CLIENTS / "pyarrow/bin/python", "-c", program, *self.objects()]).stdout)

        wait("all rows", lambda: self.objects() and len(read()) >= len(rows))
        self.assertCountEqual(read(), rows)
