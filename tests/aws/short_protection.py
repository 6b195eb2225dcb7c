"""Kafka's requests and defaults do not harm streams, the buffers of Firehose or the schemas."""

import os
from concurrent.futures import Future

from cluster import MIB
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions
from firehose import FirehoseTest
from processes import TIMEOUT_S, ports, wait
from streams import Stream

UNCLEAN = "unclean.leader.election.enable"


def change(topic: str, name: str, value: str) -> list[ConfigResource]:
    entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
    return [ConfigResource("topic", topic, incremental_configs=[entry])]


class Requests(FirehoseTest):
    settings = {"weir.registry.address": f"127.0.0.1:{next(ports)}"}

    def assert_refused(self, results: dict[object, Future], naming: str = "") -> None:
        (result,) = results.values()
        self.assertRegex(str(result.exception(TIMEOUT_S)), f"POLICY_VIOLATION.*{naming}")

    def test_a_buffer_stays_until_its_stream_is_deleted(self) -> None:
        self.create(self.s3())
        admin = self.cluster.admin()
        topic = f"firehose.{self.name}"
        owner = f"the Firehose stream {self.name}"
        self.assert_refused(admin.delete_topics([topic]))
        self.assertIn(owner, self.cluster.weir("topic", "delete", topic, fails=True).output)
        self.assert_refused(admin.delete_records([TopicPartition(topic, 0, 0)]))
        for name, value in ("retention.ms", "1"), ("retention.bytes", "1"), ("cleanup.policy", "compact"):
            self.assert_refused(admin.incremental_alter_configs(change(topic, name, value)), owner)
        self.assertNotIn(topic, self.kinesis.list_streams()["StreamNames"])
        self.assert_error("ResourceNotFoundException", self.kinesis.delete_stream, StreamName=topic)
        self.assertNotIn(topic, self.cluster.weir("topic", "list").stdout)
        self.cluster.weir("config", "set", "topic", topic, "retention.ms=172800000")
        self.cluster.weir("config", "set", "topic", topic, "retention.ms=3600000", "--force")
        self.cluster.weir("topic", "delete-records", topic, "--before", 0, "--force")
        self.put("line\n")
        self.assertEqual(self.wait_for_lines(1), ["line"])
        self.cluster.weir("delivery", "delete", self.name)
        admin.delete_topics([topic])[topic].result(TIMEOUT_S)

    def test_the_schemas_are_deleted_only_by_force(self) -> None:
        self.cluster.weir("topic", "create", "_schemas", "--partitions", 1, "--config", "cleanup.policy=compact")
        admin = self.cluster.admin()
        self.assert_refused(admin.delete_topics(["_schemas"]))
        for results in [
            admin.create_partitions([NewPartitions("_schemas", 2)]),
            admin.incremental_alter_configs(change("_schemas", "cleanup.policy", "compact,delete")),
            admin.incremental_alter_configs(change("_schemas", UNCLEAN, "true")),
            admin.alter_configs([ConfigResource("topic", "_schemas", set_config={"segment.ms": "3600000"})]),
        ]:
            self.assert_refused(results, "the schema registry")
        self.cluster.weir("topic", "delete", "_schemas", "--force")


class Defaults(FirehoseTest):
    settings = {"log.retention.bytes": 1, "log.segment.bytes": MIB, UNCLEAN: "true", "delete.topic.enable": "false"}

    def test_a_stream_keeps_its_promises_also_without_its_own_configs(self) -> None:
        stream = Stream.create(self.kinesis)
        self.cluster.weir("config", "delete", "topic", stream.name, "retention.bytes", UNCLEAN)
        self.assertEqual(self.cluster.setting("topic", stream.name, "retention.bytes"), "-1")
        self.assertEqual(self.cluster.setting("topic", stream.name, UNCLEAN), "false")
        stream.put(os.urandom(MIB))

    def test_a_longer_retention_of_any_topic_lifts_the_default_limit(self) -> None:
        topic = self.cluster.create_topic()
        self.kinesis.increase_stream_retention_period(StreamName=topic, RetentionPeriodHours=200)
        self.cluster.wait_for_setting("retention.bytes", -1, topic)

    def test_streams_can_be_deleted_although_topics_cannot(self) -> None:
        self.create(self.s3())
        self.firehose.delete_delivery_stream(**self.named)
        wait("the deletion", lambda: not self.cluster.partitions(f"firehose.{self.name}"))
        self.kinesis.delete_stream(StreamName=Stream.create(self.kinesis).name)
        topic = self.cluster.create_topic()
        self.assert_error("InvalidArgumentException", self.kinesis.delete_stream, naming="delete.topic.enable",
                          StreamName=topic)
        self.assertIn("delete.topic.enable", self.cluster.weir("topic", "delete", topic, "--force", fails=True).output)
