"""The operations of Firehose, with a directory as the bucket."""

import base64
import gzip
import json

from cluster import error_code
from firehose import BUCKET, PROMPTLY, ROLE, FirehoseTest, conversion, processing, processor
from processes import Endpoint, new_directory, wait
from streams import INVALID, Stream, aggregate, shard_id

PARTITIONED = {"DynamicPartitioningConfiguration": {"Enabled": True}}


def kinesis_source(stream):
    return {"DeliveryStreamType": "KinesisStreamAsSource",
            "KinesisStreamSourceConfiguration": ROLE | {"KinesisStreamARN": stream.arn}}


def http_destination(endpoint, **options):
    return {"HttpEndpointDestinationConfiguration": ROLE | PROMPTLY | {
        "EndpointConfiguration": {"Url": endpoint.url}, "S3Configuration": BUCKET, **options}}


def acknowledge(request):
    return {"requestId": request["requestId"], "timestamp": request["timestamp"]}


class Firehose(FirehoseTest):
    @classmethod
    def setUpClass(cls):
        directory = new_directory("credentials")
        cls.settings = {"weir.delivery.credentials.dir": directory, "weir.aws.roles": "writer=granted"}
        super().setUpClass()
        (directory / "granted.properties").write_text(
            f"users=*\ndestinations=loopback,file://{cls.cluster.lake}/\n"
            "secret.access.key=granted-key\nsecret.transform.token=unused")

    def test_a_stream_is_created_listed_tagged_and_deleted(self):
        firehose, named = self.firehose, self.named
        tags = [{"Key": "a", "Value": "1"}, {"Key": "b", "Value": "2"}]
        description = self.create({"S3DestinationConfiguration": BUCKET, "Tags": tags[:1]})
        self.assert_has(description, DeliveryStreamType="DirectPut", VersionId="1", HasMoreDestinations=False,
                        DeliveryStreamARN=f"arn:aws:firehose:us-east-1:000000000000:deliverystream/{self.name}")
        self.assert_has(description["Destinations"][0]["S3DestinationDescription"], **BUCKET,
                        BufferingHints={"SizeInMBs": 5, "IntervalInSeconds": 300}, CompressionFormat="UNCOMPRESSED")
        self.assert_error("ResourceInUseException", self.create, request=self.s3())
        for kind, listed in ("DirectPut", True), ("MSKAsSource", False):
            names = firehose.list_delivery_streams(DeliveryStreamType=kind, Limit=100)["DeliveryStreamNames"]
            self.assertEqual(self.name in names, listed)
        firehose.tag_delivery_stream(**named, Tags=tags[1:])
        self.assertEqual(firehose.list_tags_for_delivery_stream(**named)["Tags"], tags)
        firehose.untag_delivery_stream(**named, TagKeys=["a"])
        self.assertEqual(firehose.list_tags_for_delivery_stream(**named)["Tags"], tags[1:])
        for operation in firehose.start_delivery_stream_encryption, firehose.stop_delivery_stream_encryption:
            self.assert_error(INVALID, operation, naming="encrypt", **named)
        self.assertIn(self.name, self.cluster.weir("delivery", "list").stdout)
        self.cluster.wait_for_setting("retention.ms", 86400000, f"firehose.{self.name}")
        firehose.delete_delivery_stream(**named)
        wait("the deletion", lambda: error_code(self.describe) == "ResourceNotFoundException")
        wait("the deletion of the topic", lambda: not self.cluster.partitions(f"firehose.{self.name}"))
        self.assert_error("ResourceNotFoundException", lambda: self.put(b"late"))

    def test_records_arrive_unchanged_below_the_hour(self):
        self.create(self.s3())
        self.assertTrue(self.firehose.put_record(**self.named, Record={"Data": b"a\n"})["RecordId"])
        self.put(b"b\n", b"c\n")
        self.assertCountEqual(self.wait_for_lines(3), "abc")
        self.assertRegex(str(self.objects()[0].parent), r"/data/\d{4}/\d\d/\d\d/\d\d$")

    def test_puts_have_the_limits_of_firehose(self):
        self.create(self.s3())
        self.put(*[bytes(1024000)] * 4)
        for values in [], [b"x"] * 501, [bytes(1024001)], [bytes(1000000)] * 5:
            self.assert_error(INVALID, lambda values=values: self.put(*values))

    def test_an_update_merges_fields_and_needs_the_current_version(self):
        created = self.create(self.s3(CompressionFormat="GZIP"))
        request = self.named | {"CurrentDeliveryStreamVersionId": created["VersionId"],
                                "DestinationId": created["Destinations"][0]["DestinationId"],
                                "ExtendedS3DestinationUpdate": {"Prefix": f"{self.name}/new/"}}
        self.firehose.update_destination(**request)
        self.assert_error("ConcurrentModificationException", self.firehose.update_destination, **request)
        self.assert_has(self.describe()["Destinations"][0]["ExtendedS3DestinationDescription"], **BUCKET, **PROMPTLY,
                        Prefix=f"{self.name}/new/", CompressionFormat="GZIP")
        objects = wait("the new prefix", lambda: self.put(b"a\n") or self.objects("new"))
        self.assertEqual(objects[0].suffix, ".gz")
        self.assertEqual(self.wait_for_lines(1, "new", gzip.decompress)[0], "a")

    def test_a_kinesis_source_starts_now_and_unpacks_aggregates(self):
        stream = Stream.create(self.kinesis)
        stream.put(b"old")
        created = self.create(kinesis_source(stream) | self.s3(**processing(processor("AppendDelimiterToRecord"))))
        self.assert_has(created["Source"]["KinesisStreamSourceDescription"], KinesisStreamARN=stream.arn)
        stream.put(aggregate(b"k", [b"a", b"b"]), b"c")
        self.assertCountEqual(self.wait_for_lines(3), "abc")
        self.assert_error("InvalidArgumentException InvalidSourceException", lambda: self.put(b"x"))
        self.firehose.delete_delivery_stream(**self.named)
        self.assertEqual(len(stream.read()), 3)

    def test_an_msk_source_starts_at_a_time_and_prefixes_have_the_time_of_the_record(self):
        topic, noon_s = self.cluster.create_topic(1, "--config", "retention.ms=-1"), 1704110400
        self.cluster.produce(topic, [(None, "old\n")], timestamp=(noon_s - 60) * 1000)
        self.cluster.produce(topic, [(None, "new\n")], timestamp=noon_s * 1000)
        source = {"MSKClusterARN": self.cluster.describe()["ClusterArn"], "TopicName": topic,
                  "AuthenticationConfiguration": ROLE | {"Connectivity": "PRIVATE"}, "ReadFromTimestamp": noon_s}
        self.create({"DeliveryStreamType": "MSKAsSource", "MSKSourceConfiguration": source} | self.s3(
            "day=!{timestamp:yyyy-MM-dd}/!{timestamp:HH}/!{firehose:random-string}/",
            CustomTimeZone="Asia/Tokyo", FileExtension=".txt"))
        self.assertEqual(self.wait_for_lines(1), ["new"])
        self.assertRegex(str(self.objects()[0]), r"/day=2024-01-01/21/[\w-]{11}/[^/]+\.txt$")

    def assert_error_output(self, prefix, value):
        (error,) = map(json.loads, self.wait_for_lines(1, prefix))
        self.assertEqual(base64.b64decode(error["rawData"]), value)
        self.assertTrue(error["errorCode"] and error["errorMessage"])

    def test_jq_partitions_records(self):
        extraction = processor("MetadataExtraction", JsonParsingEngine="JQ-1.6",
                               MetadataExtractionQuery='{id: .user.id, year: .time | strftime("%Y")}')
        self.create(self.s3("!{partitionKeyFromQuery:year}/id=!{partitionKeyFromQuery:id}/", **PARTITIONED,
                            **processing(extraction, processor("AppendDelimiterToRecord"))))
        users = {"7": {"id": 7}, "a": {"id": "a"}, "__HIVE_DEFAULT_PARTITION__": {}}
        values = {key: json.dumps({"user": user, "time": 1704110400}) for key, user in users.items()}
        self.put(*values.values(), b"not JSON")
        for key, value in values.items():
            self.assertEqual(self.wait_for_lines(1, f"data/2024/id={key}"), [value])
        self.assert_error_output("errors", b"not JSON")

    def test_a_function_transforms_partitions_drops_and_rejects_records(self):
        def transform(record):
            value = base64.b64decode(record["data"]).decode()
            return {"recordId": record["recordId"], "result": value if len(value) > 1 else "Ok",
                    "data": base64.b64encode(f"{value.upper()}\n".encode()).decode(),
                    "metadata": {"partitionKeys": {"letter": value}}}

        function = self.enterContext(Endpoint(lambda event: {"records": [transform(it) for it in event["records"]]}))
        stream, transformer = Stream.create(self.kinesis), self.cluster.name_function(function)
        created = self.create(kinesis_source(stream) | self.s3(
            "!{partitionKeyFromLambda:letter}/", **PARTITIONED,
            **processing(processor("Lambda", LambdaArn=transformer))))
        number, *_ = stream.put(aggregate(b"inner", [b"a", b"b"]), b"Dropped", b"ProcessingFailed")
        self.assertEqual([self.wait_for_lines(1, f"data/{it}") for it in "ab"], [["A"], ["B"]])
        self.assert_error_output("errors/processing-failed", b"ProcessingFailed")
        self.assertEqual(len(self.objects()), 2)
        event = next(it for it in function.bodies if it["records"])
        self.assert_has(event, deliveryStreamArn=created["DeliveryStreamARN"], sourceKinesisStreamArn=stream.arn)
        self.assert_has(event["records"][1]["kinesisRecordMetadata"], shardId=shard_id(0), partitionKey="inner",
                        sequenceNumber=number, subsequenceNumber=1)

    def test_json_becomes_parquet(self):
        self.create(self.s3(**conversion("ParquetSerDe")))
        self.put(b'{"customer": "a"}', b"not JSON")
        (path,) = wait("the object", self.objects)
        self.assertRegex(path.read_bytes(), b"(?s)^PAR1.*customer.*PAR1$")
        self.assert_error_output("errors/format-conversion-failed", b"not JSON")

    def test_an_http_endpoint_gets_the_protocol_of_firehose(self):
        endpoint = self.enterContext(Endpoint(acknowledge))
        created = self.create(http_destination(
            endpoint, EndpointConfiguration={"Url": endpoint.url, "AccessKey": "secret-key"},
            RequestConfiguration={"CommonAttributes": [{"AttributeName": "team", "AttributeValue": "a"}]}))
        self.assertNotIn("secret-key", str(created) + self.cluster.weir("delivery", "describe", self.name).output)
        self.firehose.tag_delivery_stream(**self.named, Tags=[{"Key": "a"}])
        self.firehose.update_destination(**self.named, CurrentDeliveryStreamVersionId=created["VersionId"],
                                         DestinationId=created["Destinations"][0]["DestinationId"],
                                         HttpEndpointDestinationUpdate={"RetryOptions": {"DurationInSeconds": 60}})
        self.put(b"\xff\x00")
        self.assertEqual(wait("the request", lambda: endpoint.bodies)[0]["records"], [{"data": "/wA="}])
        headers = endpoint.headers[0]
        self.assertEqual(headers["X-Amz-Firehose-Access-Key"], "secret-key")
        self.assertEqual(headers["X-Amz-Firehose-Source-Arn"], created["DeliveryStreamARN"])
        self.assertEqual(json.loads(headers["X-Amz-Firehose-Common-Attributes"]), {"commonAttributes": {"team": "a"}})

    def test_requests_with_parts_of_one_aggregate_have_different_ids(self):
        endpoint, stream = self.enterContext(Endpoint(acknowledge)), Stream.create(self.kinesis)
        self.create(kinesis_source(stream) | http_destination(endpoint))
        stream.put(aggregate(b"k", [b"a"] * 1500))
        wait("all parts", lambda: sum({it["requestId"]: len(it["records"]) for it in endpoint.bodies}.values()) == 1500)

    def test_an_update_removes_the_secret_of_another_kind_of_destination(self):
        endpoint = self.enterContext(Endpoint(acknowledge))
        created = self.create(http_destination(endpoint, EndpointConfiguration={"Url": endpoint.url, "AccessKey": "a"}))
        self.firehose.update_destination(**self.named, CurrentDeliveryStreamVersionId=created["VersionId"],
                                         DestinationId=created["Destinations"][0]["DestinationId"],
                                         ExtendedS3DestinationUpdate=self.s3().popitem()[1])
        wait("an object", lambda: self.put(b"a") or self.objects())

    def test_a_role_selects_granted_credentials(self):
        endpoint = self.enterContext(Endpoint(acknowledge))
        self.create(http_destination(endpoint, RoleARN="arn:aws:iam::000000000000:role/service-role/writer"))
        self.put(b"a")
        self.assertEqual(wait("the request", lambda: endpoint.headers)[0]["X-Amz-Firehose-Access-Key"], "granted-key")

    def test_an_option_without_an_equivalent_is_named_and_nothing_is_created(self):
        for word, request in {
            "CloudWatchLoggingOptions": self.s3(CloudWatchLoggingOptions={"Enabled": True}),
            "S3Backup": self.s3(S3BackupMode="Enabled", S3BackupConfiguration=BUCKET),
            "CompressionFormat": self.s3(CompressionFormat="ZIP"),
            "Orc": self.s3(**conversion("OrcSerDe")),
            "Decompression": self.s3(**processing(processor("Decompression"))),
            "weir.aws.functions": self.s3(**processing(processor("Lambda", LambdaArn="unknown"))),
            "too long": self.s3("b" * 300 + "/"),
            "Prefix": self.s3("!{unknown:x}/"),
            "weir.delivery.allowed.destinations": self.s3(BucketARN="arn:aws:s3:::forbidden"),
            "Encryption": self.s3() | {"DeliveryStreamEncryptionConfigurationInput": {"KeyType": "AWS_OWNED_CMK"}},
            "destination": {},
        }.items():
            with self.subTest(word):
                self.assert_error(INVALID, self.create, naming=word, request=request)
                self.assert_error("ResourceNotFoundException", self.describe)
        wait("no topic", lambda: not self.cluster.partitions(f"firehose.{self.name}"))
        self.create(self.s3(CloudWatchLoggingOptions={"Enabled": False}, S3BackupMode="Disabled"))


class LittleMemory(FirehoseTest):
    # Enough for one task.
    settings = {"weir.delivery.memory.bytes": 3 << 20}

    def test_a_stream_that_cannot_run_is_refused_and_an_existing_topic_is_used(self):
        self.cluster.weir("topic", "create", f"firehose.{self.name}")
        self.firehose.create_delivery_stream(DeliveryStreamName="other", **self.s3())
        self.assert_error("LimitExceededException", self.create, request=self.s3())
        self.firehose.delete_delivery_stream(DeliveryStreamName="other")
        self.assertNotIn("FailureDescription", self.create(self.s3()))
        self.cluster.weir("delivery", "pause", self.name)
        self.assertIn("paused", self.describe()["FailureDescription"]["Details"])
