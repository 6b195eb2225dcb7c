"""The migration from a cluster whose clients can only use IAM."""

import itertools
import json
import re
import signal
import tempfile
import time
from pathlib import Path

from cluster import WEIR, Cluster, Test
from confluent_kafka import TopicPartition
from iam import ONLY_IAM, client_settings
from processes import TIMEOUT_S, repeating, run, wait

SESSION_S = 2
GUIDE = (Path(__file__).parent / "../../docs/guides/from-msk.md").read_text()
HERE = Path(tempfile.gettempdir())


def follow(step, target):
    """Runs the `weir` commands in a section of the guide."""
    commands = re.findall(r"(?m)^weir (.*)", GUIDE.split(f"\n## {step}. ")[1].split("\n## ")[0])
    assert commands
    for command in commands:
        run(["sh", "-c", f'"$0" {command}', WEIR], {"WEIR_COMMAND_CONFIG": target.command_config})


def write_policy(name, actions):
    statement = {"Effect": "Allow", "Action": [f"kafka-cluster:{it}" for it in actions.split()], "Resource": "*"}
    (HERE / name).write_text(json.dumps({"Statement": statement}))
    return name


def authentications(cluster):
    """A client may renew its session on the same connection or on a new one."""
    name = "kafka_server_socket_server_metrics_successful_"
    return sum(float(it.split()[-1]) for it in cluster.metrics().splitlines() if it.startswith(name))


class Mirror(Test):
    def setUp(self):
        settings = ONLY_IAM | {"connections.max.reauth.ms": SESSION_S * 1000, "weir.console.tls.enable": "false"}
        self.source = self.enterContext(Cluster(secured=True, settings=settings))
        self.target = self.enterContext(Cluster(secured=True))
        self.topic = self.source.create_topic(3)

    def test_the_guide_loses_and_repeats_no_record_through_reauthentication_and_the_cut_over(self):
        source, target, topic = self.source, self.target, self.topic
        policy = write_policy("mirror.json", "Connect Describe* ReadData WriteData WriteDataIdempotently AlterGroup")
        source.weir("acl", "import", policy, "--principal", "User:mirror", "--execute")
        key = source.create_key("mirror")
        old = client_settings(source, awsAccessKeyId=key.id, awsSecretAccessKey=key.secret)
        old.rename(HERE / "msk.properties")
        (HERE / "server.properties").write_text("auto.create.topics.enable=false\nzookeeper.session.timeout.ms=18000\n")
        write_policy("billing.json", "Connect Describe* ReadData AlterGroup")
        numbers, results = itertools.count(), []
        producer = source.producer({"enable.idempotence": True})

        def produce():
            for number in itertools.islice(numbers, 20):
                producer.produce(topic, str(number), partition=number % 3, on_delivery=lambda *it: results.append(it))
            producer.poll(0)

        def wait_for_progress():
            count = len(results) + 300
            wait("acknowledgements", lambda: len(results) > count)

        with repeating(produce, 0.01):
            wait_for_progress()
            with source.consumer({"group.id": "billing"}) as consumer:
                consumer.commit(offsets=[TopicPartition(topic, 0, 7)], asynchronous=False)
            for step in 2, 3, 4:
                follow(step, target)
            wait("the copy", lambda: target.partitions(topic))
            self.assert_error("InvalidArgumentException", target.client("kinesis").put_record, naming="cut-over",
                              StreamName=topic, PartitionKey="k", Data=b"0")
            before, expiry = authentications(source), time.monotonic() + SESSION_S
            wait("a new session", lambda: time.monotonic() > expiry and authentications(source) > before)
            wait_for_progress()
        self.assertEqual(producer.flush(TIMEOUT_S), 0)
        self.assertNotIn(key.secret, target.weir("config", "describe", "mirror", "msk").output)
        producer = target.producer({"enable.idempotence": True})
        with repeating(produce, 0.01):
            wait_for_progress()
            follow(6, target)
            wait_for_progress()
        self.assertEqual(producer.flush(TIMEOUT_S), 0)

        self.assertEqual([error for error, _ in results if error], [])
        stored = [(it.offset(), it.partition(), int(it.value())) for it in target.consume(topic)]
        self.assertTrue(sorted(stored) == [(it // 3, it % 3, it) for it in range(next(numbers))])
        with target.consumer({"group.id": "billing"}) as consumer:
            self.assertEqual(consumer.committed([TopicPartition(topic, 0)], TIMEOUT_S)[0].offset, 7)
        follow(7, target)
        self.assertCountEqual([(it.offset(), it.partition(), int(it.value())) for it in source.consume(topic)], stored)

    def test_a_mirror_uses_the_credentials_of_the_node_only_if_that_is_enabled(self):
        target, env, setting = self.target, self.source.env(), "weir.mirror.aws.credentials.enable"
        self.source.produce(self.topic, [("k", "v")])
        create = "mirror", "create", "old", "--from", client_settings(self.source), "--topics", self.topic
        self.source.weir("config", "set", "broker", "default", "log.retention.ms=-1")
        plan = target.weir("mirror", "plan", *create[3:], env=env).output
        self.assertIn(" log.retention.ms,", plan)
        self.assertNotIn("retention.ms of topic", plan)
        target.stop(signal.SIGTERM)
        target.start(env=env)
        self.assertIn(setting, target.weir(*create, env=env, fails=True).output)
        self.assertFalse(target.partitions(self.topic))
        target.stop(signal.SIGTERM)
        target.nodes[0].settings[setting] = "true"
        target.start(env=env)
        target.weir(*create, env=env)
        wait("the copy", lambda: target.consume(self.topic))
