"""The operations of Kinesis, with boto3 and the SDKs for Java and JavaScript."""

import hashlib
import itertools
import os
import random
import time

from cluster import MIB, ClusterTest, error_code, unique
from confluent_kafka import KafkaException
from confluent_kafka.admin import NewPartitions
from processes import TIMEOUT_S, java, javascript, repeating, run, wait
from streams import INVALID, NumberedWriter, Stream, aggregate, data, hash_range, parents, shard_id


def take(events, count):
    """Returns at least `count` values, and the last event."""
    values, deadline = [], time.monotonic() + TIMEOUT_S
    for event in events:
        values += data(event["Records"])
        if len(values) >= count or time.monotonic() > deadline:
            return values, event
    raise AssertionError(f"the subscription ended after {values}")


class Streams(ClusterTest):
    def test_a_stream_is_a_topic_until_it_is_deleted(self):
        stream = Stream.create(self.kinesis, 3)
        self.assertEqual(stream.arn, f"arn:aws:kinesis:us-east-1:000000000000:stream/{stream.name}")
        self.assert_has(stream.summary(), OpenShardCount=3, RetentionPeriodHours=24, EncryptionType="NONE")
        width = 2**128 // 3
        self.assertEqual([hash_range(it) for it in stream.shards()],
                         [(0, width - 1), (width, 2 * width - 1), (2 * width, 2**128 - 1)])
        self.assertEqual(len(self.cluster.partitions(stream.name)), 3)
        self.assertGreaterEqual(self.kinesis.describe_limits()["OpenShardCount"], 3)
        self.assert_error("ResourceInUseException", self.kinesis.create_stream, StreamName=stream.name, ShardCount=1)
        self.kinesis.delete_stream(StreamARN=stream.arn)
        wait("the deletion", lambda: error_code(stream.summary) == "ResourceNotFoundException")
        self.assert_error("ResourceNotFoundException", lambda: stream.put(b"late"))
        self.assertFalse(self.cluster.partitions(stream.name))

    def test_the_topic_of_the_registry_is_no_stream(self):
        self.assert_error("InvalidArgumentException", self.kinesis.create_stream, StreamName="_schemas", ShardCount=1)
        self.cluster.weir("topic", "create", "_schemas", "--partitions", 1, "--config", "cleanup.policy=compact")
        wait("the topic", lambda: self.cluster.partitions("_schemas"))
        for operation, options in [(self.kinesis.describe_stream_summary, {}), (self.kinesis.delete_stream, {}),
                                   (self.kinesis.put_record, {"PartitionKey": "key", "Data": b"no schema"})]:
            self.assert_error("ResourceNotFoundException", operation, StreamName="_schemas", **options)

    def test_lists_have_pages(self):
        stream, _ = Stream.create(self.kinesis, 3), Stream.create(self.kinesis)
        pages = self.kinesis.get_paginator("list_streams").paginate(PaginationConfig={"PageSize": 1})
        self.assertEqual([it["StreamNames"] for it in pages],
                         [[it] for it in self.kinesis.list_streams()["StreamNames"]])
        first = self.kinesis.list_shards(StreamName=stream.name, MaxResults=2)
        second = self.kinesis.list_shards(NextToken=first["NextToken"])
        self.assertEqual(first["Shards"] + second["Shards"], stream.shards())
        self.assertNotIn("NextToken", second)
        page = self.kinesis.describe_stream(StreamARN=stream.arn, Limit=1, ExclusiveStartShardId=shard_id(0))
        self.assert_has(page["StreamDescription"], Shards=stream.shards()[1:2], HasMoreShards=True)

    def test_both_sets_of_operations_change_the_same_tags(self):
        arn = Stream.create(self.kinesis, Tags={"a": "1", "b": "2"}).arn
        self.kinesis.add_tags_to_stream(StreamARN=arn, Tags={"c": "3"})
        self.kinesis.tag_resource(ResourceARN=arn, Tags={"d": "ü"})
        self.kinesis.remove_tags_from_stream(StreamARN=arn, TagKeys=["a"])
        self.kinesis.untag_resource(ResourceARN=arn, TagKeys=["c"])
        tags = [{"Key": "b", "Value": "2"}, {"Key": "d", "Value": "ü"}]
        self.assertEqual(self.kinesis.list_tags_for_resource(ResourceARN=arn)["Tags"], tags)
        self.assert_has(self.kinesis.list_tags_for_stream(StreamARN=arn, Limit=1), Tags=tags[:1], HasMoreTags=True)
        self.assert_error(f"{INVALID} LimitExceededException", self.kinesis.add_tags_to_stream, StreamARN=arn,
                          Tags={f"tag{it}": "" for it in range(49)})

    def test_retention_is_that_of_the_topic(self):
        stream = Stream.create(self.kinesis)
        increase = self.kinesis.increase_stream_retention_period
        decrease = self.kinesis.decrease_stream_retention_period
        for change, hours in (increase, 72), (decrease, 48):
            change(StreamName=stream.name, RetentionPeriodHours=hours)
            self.cluster.wait_for_setting("retention.ms", hours * 3600000, stream.name)
            self.assert_has(stream.wait_until_active(), RetentionPeriodHours=hours)
        for change, hours in (increase, 47), (increase, 8761), (decrease, 49), (decrease, 23):
            self.assert_error(INVALID, change, StreamName=stream.name, RetentionPeriodHours=hours)

    def test_mode_throughput_and_monitoring_are_stored(self):
        name = unique("stream")
        self.kinesis.create_stream(StreamName=name, StreamModeDetails={"StreamMode": "ON_DEMAND"})
        stream = Stream(self.kinesis, name)
        self.kinesis.update_stream_warm_throughput(StreamName=name, WarmThroughputMiBps=4)
        self.assertEqual(stream.wait_until_active()["WarmThroughput"]["TargetMiBps"], 4)
        self.kinesis.update_stream_mode(StreamARN=stream.arn, StreamModeDetails={"StreamMode": "PROVISIONED"})
        self.kinesis.enable_enhanced_monitoring(StreamName=name, ShardLevelMetrics=["IncomingBytes", "OutgoingBytes"])
        self.kinesis.disable_enhanced_monitoring(StreamName=name, ShardLevelMetrics=["IncomingBytes"])
        self.assert_has(stream.summary(), OpenShardCount=4, StreamModeDetails={"StreamMode": "PROVISIONED"},
                        EnhancedMonitoring=[{"ShardLevelMetrics": ["OutgoingBytes"]}])

    def test_automatic_distribution_needs_no_key(self):
        name = unique("stream")
        self.kinesis.create_stream(StreamName=name, StreamModeDetails={"StreamMode": "ON_DEMAND"})
        arn = Stream(self.kinesis, name).arn
        self.assert_error(INVALID, self.kinesis.put_record, StreamARN=arn, Data=b"x")
        self.kinesis.update_stream_record_distribution_strategy(StreamARN=arn, RecordDistributionStrategy="AUTO")
        self.assertGreater(len({self.kinesis.put_record(StreamARN=arn, Data=b"x")["ShardId"] for _ in range(20)}), 1)

    def test_encryption_and_policies_are_rejected(self):
        arn = Stream.create(self.kinesis).arn
        self.assert_error(INVALID, self.kinesis.start_stream_encryption, naming="encrypt", StreamARN=arn,
                          EncryptionType="KMS", KeyId="alias/any")
        self.assert_error(INVALID, self.kinesis.put_resource_policy, naming="ACL", ResourceARN=arn, Policy="{}")


class Records(ClusterTest):
    def test_a_kafka_consumer_reads_what_boto3_put(self):
        stream = Stream.create(self.kinesis, 4)
        records = [{"PartitionKey": f"ключ-{it}", "Data": os.urandom(it + 1)} for it in range(500)]
        results = self.kinesis.put_records(StreamARN=stream.arn, Records=records)["Records"]
        shards = [hashlib.md5(it["PartitionKey"].encode()).digest()[0] >> 6 for it in records]
        self.assertEqual([it["ShardId"] for it in results], [shard_id(it) for it in shards])
        self.assertCountEqual([(it.key().decode(), it.value()) for it in self.cluster.consume(stream.name)],
                              [(it["PartitionKey"], it["Data"]) for it in records])
        stored = {it["SequenceNumber"]: it["Data"] for it in stream.read_all()}
        self.assertEqual([stored[it["SequenceNumber"]] for it in results], data(records))

    def test_an_explicit_hash_key_selects_the_shard(self):
        stream = Stream.create(self.kinesis, 3)
        for shard in stream.shards():
            for key in shard["HashKeyRange"].values():
                result = self.kinesis.put_record(StreamARN=stream.arn, PartitionKey="a", Data=b"", ExplicitHashKey=key)
                self.assertEqual(result["ShardId"], shard["ShardId"])

    def test_each_iterator_type_starts_at_its_position(self):
        stream = Stream.create(self.kinesis)
        _, second = stream.put(b"a", b"b")
        latest = stream.iterator("LATEST")
        stream.put(b"c")
        self.assertEqual(data(stream.read_from(latest)[0]), [b"c"])
        self.assertEqual(data(stream.read("AT_SEQUENCE_NUMBER", StartingSequenceNumber=second)), [b"b", b"c"])
        self.assertEqual(data(stream.read("AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=second)), [b"c"])
        self.assertEqual(data(stream.read("AT_TIMESTAMP", Timestamp=1)), [b"a", b"b", b"c"])
        self.assertEqual(stream.read("AT_TIMESTAMP", Timestamp=time.time() + 1), [])
        self.assertEqual(stream.read_from(f'"{stream.iterator()}"')[0], stream.read())
        first = self.kinesis.get_records(ShardIterator=stream.iterator(), Limit=1)
        self.assertEqual(data(first["Records"]), [b"a"])
        self.assertAlmostEqual(first["Records"][0]["ApproximateArrivalTimestamp"].timestamp(), time.time(), delta=300)
        rest, last = stream.read_from(first["NextShardIterator"])
        self.assertEqual(data(rest), [b"b", b"c"])
        self.assert_has(last, MillisBehindLatest=0, ChildShards=None)

    def test_arguments_that_aws_rejects_are_rejected(self) -> None:
        stream = Stream.create(self.kinesis, 2)
        record = {"PartitionKey": "k", "Data": b""}
        of_aws = f"2{1700000000:09x}0{5:016x}00{1700000000:09x}{0:08x}2"
        for number in *stream.put(b"a"), "0", str(int(of_aws, 16)):
            self.kinesis.put_record(StreamName=stream.name, SequenceNumberForOrdering=number, **record)
        impossible = [of_aws[:at] + "8" + of_aws[at + 1:] for at in (0, 11, 29, 38, 46)]
        future = {"ShardId": shard_id(0), "ShardIteratorType": "AT_TIMESTAMP", "Timestamp": time.time() + 120}
        for name, request in [
            *(("put_record", record | {"SequenceNumberForOrdering": str(int(it, 16))}) for it in impossible),
            *(("add_tags_to_stream", {"Tags": it}) for it in ({"a;": "b"}, {"a": "b,c"}, {"a": "b\n"})),
            ("get_shard_iterator", future),
            ("merge_shards", {"ShardToMerge": shard_id(1), "AdjacentShardToMerge": shard_id(0)}),
        ]:
            self.assert_error("InvalidArgumentException", getattr(self.kinesis, name), StreamARN=stream.arn, **request)

    def test_a_record_of_1_mib_and_a_request_of_10_mib_succeed(self):
        stream = Stream.create(self.kinesis)
        values = [os.urandom(MIB), *[os.urandom(MIB - 1)] * 10]
        self.kinesis.put_record(StreamName=stream.name, PartitionKey="k", Data=values[0])
        stream.put(*values[1:], key="k")
        first = self.kinesis.get_records(ShardIterator=stream.iterator())
        self.assertLessEqual(len(first["Records"]), 10)
        self.assertTrue(data(first["Records"] + stream.read_from(first["NextShardIterator"])[0]) == values)

    def test_a_larger_record_needs_a_higher_limit(self):
        stream = Stream.create(self.kinesis)
        request = {"StreamName": stream.name, "PartitionKey": "k", "Data": os.urandom(2 * MIB)}
        self.assert_error(INVALID, self.kinesis.put_record, **request)
        self.kinesis.update_max_record_size(StreamARN=stream.arn, MaxRecordSizeInKiB=3072)
        wait("the new limit", lambda: not error_code(self.kinesis.put_record, **request))
        self.assertTrue(data(stream.read()) == [request["Data"]])

    def test_a_dry_run_writes_nothing(self):
        stream = Stream.create(self.kinesis)
        self.assert_error("DryRunOperationException", self.kinesis.put_record, StreamName=stream.name,
                          PartitionKey="k", Data=b"x", DryRun=True)
        self.assertEqual(stream.read(), [])

    def test_keys_and_tombstones_of_a_topic_are_converted(self):
        topic = self.cluster.create_topic(1, "--config", "compression.type=zstd")
        self.cluster.produce(topic, [(None, b"a"), (b"", b"b"), (b"\xff\xfe", b"c"), ("é" * 300, b"d"), (b"k", None)])
        self.assertEqual([(it["PartitionKey"], it["Data"]) for it in Stream(self.kinesis, topic).read()],
                         [("null", b"a"), ("null", b"b"), ("//4=", b"c"), ("é" * 256, b"d"), ("k", b"")])

    def test_an_aggregate_is_stored_unchanged_and_weir_consume_unpacks_it(self):
        stream, packed = Stream.create(self.kinesis), aggregate(b"k", [b"one", b"two"])
        stream.put(packed, b"three")
        self.assertEqual(data(stream.read()), [packed, b"three"])
        result = self.cluster.weir("consume", stream.name, "--from", "earliest", "--exit-at-end", "--unpack-kpl")
        self.assertEqual(result.stdout.split(), ["one", "two", "three"])

    def test_java_gets_times_and_subscriptions_and_skips_aborted_transactions(self):
        topic, producer = self.cluster.create_topic(), self.cluster.producer({"transactional.id": "java"})
        producer.init_transactions(TIMEOUT_S)
        producer.list_topics(topic, TIMEOUT_S)
        for value in "aborted", "first", "aborted", "last":
            producer.begin_transaction()
            producer.produce(topic, value)
            producer.flush(TIMEOUT_S)
            (producer.abort_transaction if value == "aborted" else producer.commit_transaction)(TIMEOUT_S)
        stream = Stream.create(self.kinesis)
        run(java("sdk", "Sdk.java", "records", stream.name, topic, *(stream.register() for _ in range(3))),
            self.cluster.env())

    def test_javascript_puts_gets_and_subscribes(self):
        stream = Stream.create(self.kinesis)
        run(javascript("sdk.js", stream.name, stream.register()), self.cluster.env())


class FanOut(ClusterTest):
    def test_consumers_are_registered_listed_and_removed(self):
        stream = Stream.create(self.kinesis)
        removed, arn = stream.register(), stream.register()
        self.assertRegex(arn, rf"^{stream.arn}/consumer/consumer-\d+:\d{{10}}$")
        self.kinesis.deregister_stream_consumer(ConsumerARN=removed)
        (consumer,) = self.kinesis.list_stream_consumers(StreamARN=stream.arn)["Consumers"]
        self.assertEqual(consumer["ConsumerARN"], arn)
        self.assert_error("ResourceNotFoundException", stream.subscribe(consumer=removed).__enter__)
        self.assert_error("ResourceInUseException", self.kinesis.register_stream_consumer, StreamARN=stream.arn,
                          ConsumerName=consumer["ConsumerName"])
        self.assert_error("ResourceInUseException", self.kinesis.delete_stream, StreamARN=stream.arn)
        self.kinesis.delete_stream(StreamARN=stream.arn, EnforceConsumerDeletion=True)

    def test_resubscribing_neither_skips_nor_repeats(self):
        stream = Stream.create(self.kinesis)
        with stream.subscribe() as events:
            stream.put(b"a", b"b")
            values, last = take(events, 2)
        self.assertEqual(values, [b"a", b"b"])
        stream.put(b"c", b"d")
        for kind in "AT_SEQUENCE_NUMBER", "AFTER_SEQUENCE_NUMBER":
            with stream.subscribe(kind, SequenceNumber=last["ContinuationSequenceNumber"]) as events:
                self.assertEqual(take(events, 2)[0], [b"c", b"d"], kind)

    def test_a_subscription_ends_with_the_children_of_its_shard(self):
        stream = Stream.create(self.kinesis)
        stream.put(b"old")
        with stream.subscribe("LATEST") as subscription:
            stream.put(b"parent")
            stream.split()
            NumberedWriter(stream).write()
            events = list(itertools.islice(subscription, 20))
        self.assertEqual([value for it in events for value in data(it["Records"])], [b"parent"])
        self.assertNotIn("ContinuationSequenceNumber", events[-1])
        self.assertCountEqual([it["ShardId"] for it in events[-1]["ChildShards"]], [shard_id(1), shard_id(2)])


class Resharding(ClusterTest):
    size = 3

    def test_keys_stay_in_order_with_puts_through_all_nodes(self):
        stream = Stream.create(self.kinesis, 2)
        clients = [self.cluster.client("kinesis", node=it) for it in self.cluster.nodes]
        writer = NumberedWriter(stream, clients)
        with repeating(writer.write, 0.005):
            for change in stream.split, lambda: stream.merge(1), lambda: stream.scale(4), lambda: stream.scale(3):
                writer.wait_for_progress()
                change()
            writer.wait_for_progress()
        records = stream.read_all()
        writer.check(data(records))
        writer.check(data(sorted(records, key=lambda it: it["SequenceNumber"])))
        for low, high in map(hash_range, stream.open_shards()):
            self.assertAlmostEqual((high - low) / 2**128, 1 / 3, places=3)
        iterator = stream.iterator()
        for client in clients:
            self.assertEqual(Stream(client, stream.name).read_from(iterator)[0], stream.read())

    def test_50_splits_and_merges_need_only_the_peak_of_partitions(self):
        stream, choices, count, peak = Stream.create(self.kinesis), random.Random(1), 1, 1
        writer = NumberedWriter(stream)
        for _ in range(50):
            if count == 1 or (count < 5 and choices.random() < 0.5):
                stream.split(choices.randrange(count))
                count += 1
            else:
                stream.merge(choices.randrange(count - 1))
                count -= 1
            peak = max(peak, count)
            writer.write()
        self.assertEqual(len(self.cluster.partitions(stream.name)), peak)
        writer.check(data(stream.read_all()))

    def test_shards_name_their_parents_and_children_and_filters_select_them(self):
        stream = Stream.create(self.kinesis)
        stream.put(b"a")
        stream.split()
        stream.merge()
        ids = [shard_id(it) for it in range(4)]
        self.assertEqual([parents(it) for it in stream.shards()], [set(), {ids[0]}, {ids[0]}, {ids[1], ids[2]}])
        self.assertEqual([len(it["SequenceNumberRange"]) for it in stream.shards()], [2, 2, 2, 1])
        _, last = stream.read_from(stream.iterator("LATEST", ids[2]))
        self.assertNotIn("NextShardIterator", last)
        self.assertEqual([(it["ShardId"], sorted(it["ParentShards"])) for it in last["ChildShards"]],
                         [(ids[3], ids[1:3])])
        for shard_filter, expected in [
            ({"Type": "AT_TRIM_HORIZON"}, ids[:1]),
            ({"Type": "FROM_TRIM_HORIZON"}, ids),
            ({"Type": "AT_LATEST"}, ids[3:]),
            ({"Type": "AFTER_SHARD_ID", "ShardId": ids[1]}, ids[2:]),
            ({"Type": "AT_TIMESTAMP", "Timestamp": time.time() + 10}, ids[3:]),
            ({"Type": "FROM_TIMESTAMP", "Timestamp": 1}, ids),
        ]:
            self.assertEqual([it["ShardId"] for it in stream.shards(ShardFilter=shard_filter)], expected, shard_filter)

    def test_an_idle_partition_rejects_kafka_producers_until_a_split(self):
        stream = Stream.create(self.kinesis, 2)
        stream.merge()
        errors = [self.cluster.produce(stream.name, [("k", "merged")], it) for it in (0, 1)]
        self.assertCountEqual(errors, [[], ["POLICY_VIOLATION"]])
        stream.split()
        for partition in 0, 1:
            wait("an open shard", lambda it=partition: not self.cluster.produce(stream.name, [("k", "split")], it))
        self.assertEqual(data(stream.read_all()), [b"merged", b"split", b"split"])

    def test_no_record_of_a_kafka_producer_is_hidden_by_a_reshard(self):
        stream = Stream(self.kinesis, self.cluster.create_topic(2))
        producer, numbers, acknowledged = self.cluster.producer({"linger.ms": 0}), itertools.count(), set()

        def produce():
            number = next(numbers)
            producer.produce(stream.name, str(number), partition=number % 2,
                             on_delivery=lambda error, message: error or acknowledged.add(message.value()))
            producer.poll(0)

        with repeating(produce, 0.001):
            for change in [stream.merge, stream.split] * 3:
                target = len(acknowledged) + 10
                wait("acknowledgements", lambda target=target: len(acknowledged) > target)
                change()
        self.assertEqual(producer.flush(TIMEOUT_S), 0)
        values = data(stream.read_all())
        self.assertEqual(acknowledged - set(values), set())
        self.assertCountEqual(values, [it.value() for it in self.cluster.consume(stream.name)])

    def test_a_compacted_topic_is_not_resharded(self):
        stream = Stream(self.kinesis, self.cluster.create_topic(1, "--config", "cleanup.policy=compact"))
        self.assert_error("InvalidArgumentException", stream.split, naming="compacted")

    def test_kafka_adds_partitions_only_to_ordinary_topics(self):
        stream, topic, admin = Stream.create(self.kinesis), self.cluster.create_topic(), self.cluster.admin()
        results = admin.create_partitions([NewPartitions(stream.name, 2), NewPartitions(topic, 2)])
        self.assertIsInstance(results[stream.name].exception(TIMEOUT_S), KafkaException)
        results[topic].result(TIMEOUT_S)
        wait("the new shard", lambda: len(Stream(self.kinesis, topic).shards()) == 2)
