"""Lambda's event source mappings, with an HTTP endpoint as the function."""

import base64
import json
import time

from cluster import ClusterTest, error_code
from confluent_kafka import TopicPartition
from processes import Endpoint, wait
from streams import NumberedWriter, Stream, aggregate, shard_id


def values(event):
    return [base64.b64decode(it["kinesis"]["data"]) for it in event["Records"]]


class Mappings(ClusterTest):
    def setUp(self):
        self.client, self.stream = self.cluster.client("lambda"), Stream.create(self.kinesis)
        self.function = self.enterContext(Endpoint(lambda _: None))
        self.function_arn = self.cluster.name_function(self.function)

    def create(self, **options):
        request = {"FunctionName": self.function_arn.split(":")[-1], "EventSourceArn": self.stream.arn,
                   "StartingPosition": "TRIM_HORIZON", **options}
        mapping = self.client.create_event_source_mapping(**request)
        self.addCleanup(error_code, self.client.delete_event_source_mapping, UUID=mapping["UUID"])
        return mapping

    def received(self):
        return [value for event in self.function.bodies for value in values(event)]

    def received_until(self, last):
        wait(f"the record {last}", lambda: last in self.received())
        return self.received()

    def test_the_five_operations(self):
        client, created = self.client, self.create(Enabled=False)
        uuid = created["UUID"]
        self.assert_has(client.get_event_source_mapping(UUID=uuid), State="Disabled", BatchSize=100,
                        FunctionArn=self.function_arn, EventSourceArn=self.stream.arn, MaximumRetryAttempts=-1)
        conflict = self.assert_error("ResourceConflictException", self.create)
        self.create(EventSourceArn=Stream.create(self.kinesis).arn)
        listed = client.list_event_source_mappings(EventSourceArn=self.stream.arn, FunctionName=self.function_arn)
        self.assertEqual([it["UUID"] for it in listed["EventSourceMappings"]], [uuid])
        self.assertIn(f"mapping-{uuid}", self.cluster.weir("delivery", "list").stdout)
        self.stream.put(b"a", b"b", b"c")
        updated = client.update_event_source_mapping(UUID=uuid, Enabled=True, BatchSize=2)
        self.received_until(b"c")
        self.assertEqual([values(it) for it in self.function.bodies], [[b"a", b"b"], [b"c"]])
        wait("the result", lambda: client.get_event_source_mapping(UUID=uuid).get("LastProcessingResult") == "OK")
        self.assert_has(client.get_event_source_mapping(UUID=uuid), State="Enabled", BatchSize=2)
        deleted = client.delete_event_source_mapping(UUID=uuid)
        self.assertEqual([it["ResponseMetadata"]["HTTPStatusCode"] for it in (created, conflict, updated, deleted)],
                         [202, 409, 202, 202])
        self.assert_error("ResourceNotFoundException", client.get_event_source_mapping, UUID=uuid)

    def test_the_key_in_a_url_reaches_only_its_function(self) -> None:
        uuid = self.create(FunctionName=self.cluster.name_function(self.function, "a?code=hunter2"))["UUID"]
        self.client.update_event_source_mapping(UUID=uuid, BatchSize=2)
        self.stream.put(b"a")
        self.received_until(b"a")
        described = self.cluster.weir("delivery", "describe", f"mapping-{uuid}").stdout
        self.assertNotIn("hunter2", described)
        self.assertIn("secret.query", described)
        self.assertRegex(described, r"DEFAULTS +0\.2")
        self.client.update_event_source_mapping(UUID=uuid, FunctionName=self.function_arn)
        self.stream.put(b"b")
        self.received_until(b"b")
        self.assertEqual(set(self.function.paths), {"/a?code=hunter2", "/"})

    def test_a_function_can_be_limited_to_users(self) -> None:
        theirs = self.cluster.name_function(self.function, " users=User:billing")
        for name in (theirs, f"{theirs}:2"):
            self.assert_error("AccessDeniedException", self.create, naming="weir.aws.functions", FunctionName=name)
        self.create(FunctionName=self.cluster.name_function(self.function, " users=User:billing;User:ANONYMOUS"))

    def test_an_event_has_the_fields_of_kinesis_and_whole_aggregates(self):
        self.stream.put(b"old")
        self.create(StartingPosition="LATEST")
        packed = aggregate(b"k", [b"a", b"b"])
        (number,) = self.stream.put(packed)
        self.assertEqual(self.received_until(packed), [packed])
        (record,) = self.function.bodies[0]["Records"]
        self.assert_has(record, eventSource="aws:kinesis", eventVersion="1.0", eventName="aws:kinesis:record",
                        eventID=f"{shard_id(0)}:{number}", awsRegion="us-east-1", eventSourceARN=self.stream.arn)
        self.assertIn("invokeIdentityArn", record)
        self.assert_has(record["kinesis"], kinesisSchemaVersion="1.0", partitionKey="key", sequenceNumber=number)
        self.assertAlmostEqual(record["kinesis"]["approximateArrivalTimestamp"], time.time(), delta=300)

    def test_parents_come_before_children(self):
        stream, writer = self.stream, NumberedWriter(self.stream)

        def write_between(*changes):
            for change in changes:
                for _ in range(3):
                    writer.write()
                change()
            writer.write()

        write_between(stream.split, stream.merge)
        self.create(BatchSize=7, EventSourceArn=stream.register())
        wait("the first call", self.received)
        write_between(stream.split, lambda: stream.split(1))
        wait("all records", lambda: not writer.missing(it.decode() for it in self.received()))
        writer.check(self.received(), repeats=True)
        for event in self.function.bodies:
            self.assertEqual(len({it["eventID"].split(":")[0] for it in event["Records"]}), 1)

    def test_children_that_wait_do_not_take_the_memory_of_their_parent(self):
        self.stream.put(*[bytes(1000000)] * 8)
        for count in 2, 4, 8, 16, 32, 64:
            self.stream.scale(count)
        for shard in self.stream.open_shards():
            self.kinesis.put_record(StreamName=self.stream.name, PartitionKey="k", Data=bytes(1000000),
                                    ExplicitHashKey=shard["HashKeyRange"]["StartingHashKey"])
        uuid = self.create(BatchSize=1, Enabled=False)["UUID"]
        self.cluster.weir("delivery", "alter", f"mapping-{uuid}", "--batch-bytes", 1024)
        self.function.respond = lambda _: time.sleep(0.2 if len(self.function.bodies) < 8 else 0)
        self.client.update_event_source_mapping(UUID=uuid, Enabled=True)
        wait("all records", lambda: len({it["Records"][0]["eventID"] for it in self.function.bodies}) == 72)

    def test_a_partial_failure_repeats_from_the_first_failed_record(self):
        numbers = self.stream.put(b"a", b"b", b"c", b"d")
        failures = iter([[numbers[3], numbers[1]], ["not in the batch"], [numbers[3]]])
        self.function.respond = lambda _: {"batchItemFailures": [{"itemIdentifier": it} for it in next(failures, [])]}
        self.create(FunctionResponseTypes=["ReportBatchItemFailures"])
        wait("four calls", lambda: len(self.function.bodies) >= 4)
        self.assertEqual([b"".join(values(it)) for it in self.function.bodies], [b"abcd", b"bcd", b"bcd", b"d"])

    def test_filters_drop_other_records_and_those_that_are_not_json(self):
        self.stream.put(b'{"seats": 1}', b'{"seats": 20}', b"not JSON")
        self.stream.put(b"last", key="wanted")
        patterns = {"data": {"seats": [{"numeric": [">", 10]}]}}, {"partitionKey": ["wanted"]}
        uuid = self.create(FilterCriteria={"Filters": [{"Pattern": json.dumps(it)} for it in patterns]})["UUID"]
        self.assertEqual(self.received_until(b"last"), [b'{"seats": 20}', b"last"])
        self.assertNotIn("FilterCriteria", self.client.update_event_source_mapping(UUID=uuid, FilterCriteria={}))
        self.stream.put(b"unfiltered")
        self.received_until(b"unfiltered")

    def test_bisecting_sends_only_the_bad_record_to_the_failure_destination(self):
        def respond(event):
            if b"bad" in values(event):
                raise RuntimeError("bad record")

        self.function.respond, topic = respond, self.cluster.create_topic()
        _, number, _ = self.stream.put(b"a", b"bad", b"c")
        self.create(BisectBatchOnFunctionError=True, MaximumRetryAttempts=0,
                    DestinationConfig={"OnFailure": {"Destination": f"kafka://{topic}"}})
        (message,) = wait("the failure record", lambda: self.cluster.consume(topic))
        self.assert_has(json.loads(message.value())["KinesisBatchInfo"], shardId=shard_id(0), batchSize=1,
                        startSequenceNumber=number, endSequenceNumber=number, streamArn=self.stream.arn)
        wait("the last record", lambda: values(self.function.bodies[-1]) == [b"c"])

    def test_an_msk_source_starts_at_the_offsets_of_its_group(self):
        topic, arn = self.cluster.create_topic(), self.cluster.describe()["ClusterArn"]
        self.cluster.produce(topic, [("k", "a"), ("k", "b")])
        with self.cluster.consumer({"group.id": "trigger"}) as consumer:
            consumer.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
        self.create(EventSourceArn=arn, Topics=[topic],
                    AmazonManagedKafkaEventSourceConfig={"ConsumerGroupId": "trigger"})
        event = wait("the call", lambda: self.function.bodies)[0]
        self.assert_has(event, eventSource="aws:kafka", eventSourceArn=arn)
        self.assertEqual([it["offset"] for it in event["records"][f"{topic}-0"]], [1])

    def test_failures_for_a_queue_go_where_the_operator_says_and_metrics_get_a_note(self) -> None:
        self.function.respond = lambda _: {"batchItemFailures": [{}]}
        topic = self.cluster.create_topic()
        self.cluster.weir("config", "set", "broker", "default", f"weir.aws.destinations+=mapped=kafka://{topic}")
        uuid = self.create(MaximumRetryAttempts=0, FunctionResponseTypes=["ReportBatchItemFailures"],
                           MetricsConfig={"Metrics": ["EventCount"]},
                           DestinationConfig={"OnFailure": {"Destination": "arn:aws:sns:us-east-1:1:other"}})["UUID"]
        self.assertRegex(self.cluster.weir("delivery", "describe", f"mapping-{uuid}").stdout,
                         "(?s)MetricsConfig has no effect.*Failures become dead letters")
        mapped = {"OnFailure": {"Destination": "arn:aws:sqs:us-east-1:1:mapped"}}
        self.assert_has(self.client.update_event_source_mapping(UUID=uuid, DestinationConfig=mapped),
                        DestinationConfig=mapped, MetricsConfig={"Metrics": ["EventCount"]})
        self.stream.put(b"a")
        (message,) = wait("the failure record", lambda: self.cluster.consume(topic))
        self.assertEqual(json.loads(message.value())["requestContext"]["functionArn"], self.function_arn)

    def test_a_mapping_whose_stream_was_deleted_is_disabled_until_it_is_enabled(self) -> None:
        uuid = self.create(StartingPosition="LATEST")["UUID"]
        self.stream.put(b"old")
        wait("the commit", lambda: self.client.get_event_source_mapping(UUID=uuid)["LastProcessingResult"] == "OK")
        self.client.update_event_source_mapping(UUID=uuid, Enabled=True)
        self.kinesis.delete_stream(StreamName=self.stream.name)
        self.assert_has(self.client.get_event_source_mapping(UUID=uuid), State="Disabled")
        self.kinesis.create_stream(StreamName=self.stream.name, ShardCount=1)
        self.stream.put(b"new")
        wait("the state", lambda: self.client.get_event_source_mapping(UUID=uuid)["State"] == "Disabled")
        self.client.update_event_source_mapping(UUID=uuid, Enabled=True)
        self.assertEqual(self.received_until(b"new"), [b"old", b"new"])
        self.assert_has(self.client.get_event_source_mapping(UUID=uuid), State="Enabled")

    def test_a_schema_registry_config_becomes_the_setting_decode(self) -> None:
        def create(uri: str) -> str:
            registry = {"SchemaRegistryURI": uri, "EventRecordFormat": "SOURCE",
                        "SchemaValidationConfigs": [{"Attribute": "VALUE"}]}
            return self.create(EventSourceArn=self.cluster.describe()["ClusterArn"], Topics=[self.stream.name],
                               AmazonManagedKafkaEventSourceConfig={"SchemaRegistryConfig": registry})["UUID"]

        self.assert_error("InvalidParameterValueException", create, naming="Glue", uri="arn:aws:glue:r:1:registry/a")
        self.cluster.weir("config", "set", "broker", "default", "weir.aws.destinations+=https://old.test=built-in")
        settings = self.cluster.rows("delivery", "describe", f"mapping-{create('https://old.test')}")["settings"]
        self.assertEqual([settings.get(it) for it in ("decode", "decode.format", "schema.registry.url")],
                         ["value", "source", None])

    def test_a_mapping_reads_several_topics_and_waits_for_a_missing_one(self) -> None:
        topics = [self.cluster.create_topic(), "created.later"]
        source = {"EventSourceArn": self.cluster.describe()["ClusterArn"]}
        uuid = self.create(**source, Topics=topics)["UUID"]
        self.assert_error("ResourceConflictException", self.create, **source, Topics=topics[1:])
        self.cluster.weir("topic", "create", topics[1])
        self.assert_has(self.client.update_event_source_mapping(UUID=uuid, BatchSize=2, Enabled=True), Topics=topics)
        for topic in topics:
            self.cluster.produce(topic, [("k", "a")])
        wait("both calls", lambda: len(self.function.bodies) == 2)
        self.assertCountEqual([name for it in self.function.bodies for name in it["records"]],
                              [f"{topic}-0" for topic in topics])

    def test_unsupported_and_invalid_options_are_rejected(self):
        queue = "arn:aws:sqs:us-east-1:000000000000:queue"
        for options in [
            {"TumblingWindowInSeconds": 60},
            {"EventSourceArn": queue},
            {"EventSourceArn": self.stream.arn + "-missing"},
            {"DestinationConfig": {"OnFailure": {"Destination": self.stream.arn}}},
            {"BatchSize": 10001},
            {"StartingPosition": "AT_TIMESTAMP"},
            {"FilterCriteria": {"Filters": [{"Pattern": "{"}]}},
            {"FunctionName": "unknown"},
        ]:
            with self.subTest(options):
                self.assert_error("InvalidParameterValueException ValidationException ResourceNotFoundException",
                                  self.create, **options)
        self.assertEqual(self.client.list_event_source_mappings()["EventSourceMappings"], [])
