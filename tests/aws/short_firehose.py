"""The operations of Firehose, with a directory as the bucket."""

import base64
import gzip
import io
import json
import zipfile

from cluster import error_code
from firehose import BUCKET, PROMPTLY, ROLE, FirehoseTest, conversion, processing, processor
from processes import Endpoint, new_directory, new_file, ports, wait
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
        cls.registry = f"127.0.0.1:{next(ports)}"
        cls.settings = {"weir.delivery.credentials.dir": directory, "weir.aws.roles": "writer=granted",
                        "weir.registry.address": cls.registry}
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
        self.assert_error(INVALID, firehose.start_delivery_stream_encryption, naming="encrypt", **named)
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
        users = {"7": {"id": 7}, "10": {"id": 10.0}, "a": {"id": "a"}, "ü b/c:d": {"id": "ü b/c:d"}}
        values = {key: json.dumps({"user": user, "time": 1704110400}) for key, user in users.items()}
        self.put(*values.values(), b"not JSON")
        for key, value in values.items():
            self.assertEqual(self.wait_for_lines(1, f"data/2024/id={key}"), [value])
        self.assert_error_output("errors/metadata-extraction-failed", b"not JSON")

    def test_keys_have_the_text_of_jq_1_6(self):
        extraction = processor("MetadataExtraction", MetadataExtractionQuery="{id: ((.a | tostring) + (.b | @uri))}")
        self.create(self.s3("!{partitionKeyFromQuery:id}/", **PARTITIONED, **processing(extraction)))
        value = '{"a":1.0,"b":"!"}'
        self.put(value)
        self.assertEqual(self.wait_for_lines(1, "data/1!"), [value])

    def partitioned(self, *processors):
        extraction = processor("MetadataExtraction", MetadataExtractionQuery="{id}")
        return self.s3("!{partitionKeyFromQuery:id}/", **PARTITIONED, **processing(extraction, *processors))

    def test_each_document_of_each_record_in_an_aggregate_has_its_own_key(self):
        stream = Stream.create(self.kinesis)
        self.create(kinesis_source(stream) | self.partitioned(processor("RecordDeAggregation", SubRecordType="JSON")))
        stream.put(aggregate(b"k", [b'{"id":1}{"id":2}', b'{}\n{"id":1}\n']))
        self.assertEqual([self.wait_for_lines(1, f"data/{it}") for it in "12"], [['{"id":1}' * 2], ['{"id":2}']])
        self.assert_error_output("errors/metadata-extraction-failed", b"{}")

    def test_a_stream_with_the_former_rules_keeps_its_paths_after_an_update(self):
        self.create(self.partitioned())
        self.cluster.weir("delivery", "alter", self.name, "--set", "prefix.rules=hive")
        self.update(FileExtension=".json")
        self.put(b"{}", b'{"id":"a/b"}')
        for key in "__HIVE_DEFAULT_PARTITION__", "a%2Fb":
            self.wait_for_lines(1, f"data/{key}")

    def test_a_backup_has_the_records_that_a_function_drops(self):
        function = self.enterContext(Endpoint(lambda event: {"records": [
            {"recordId": it["recordId"], "result": "Ok" if it["data"] == "YQo=" else "Dropped", "data": "QQo="}
            for it in event["records"]]}))
        backup = BUCKET | {"Prefix": f"{self.name}/all/", "CompressionFormat": "ZIP"}
        self.create(self.s3(S3BackupMode="Enabled", S3BackupConfiguration=backup,
                            **processing(processor("Lambda", LambdaArn=self.cluster.name_function(function)))))
        self.put(b"a\n", b"b\n")
        self.assertEqual(self.wait_for_lines(1), ["A"])
        lines = self.wait_for_lines(2, "all", lambda it: zipfile.ZipFile(io.BytesIO(it)).read("records"))
        self.assertEqual(lines, ["a", "b"])

    def test_a_glue_table_needs_a_subject_and_has_its_columns(self):
        request = self.s3(**conversion("ParquetSerDe", "sales"))
        self.assert_error(INVALID, self.create, naming="shop/sales=SUBJECT", request=request)
        self.cluster.weir("config", "set", "broker", "default", "weir.aws.destinations=shop/sales=sales")
        self.assert_error(INVALID, self.create, naming="schema.subject", request=request)
        schema = new_file('{"type": "record", "name": "Sale", "fields": [{"name": "price", "type": "double"}]}')
        self.cluster.weir("schema", "register", "sales", schema, "--format=avro", f"--registry=http://{self.registry}")
        self.create(request)
        self.put(b'{"other": 1}', b'{"PRICE": "free"}')
        (path,) = wait("the object", self.objects)
        self.assertEqual([it in path.read_bytes() for it in (b"price", b"other")], [True, False])
        self.assert_error_output("errors/format-conversion-failed", b'{"PRICE": "free"}')

    def test_a_failing_request_is_retried_and_then_goes_to_the_bucket(self):
        endpoint = self.enterContext(Endpoint(lambda it: {} if {"data": "YmFk"} in it["records"] else acknowledge(it)))
        self.create(http_destination(endpoint, RetryOptions={"DurationInSeconds": 1},
                                     S3Configuration=BUCKET | {"Prefix": f"{self.name}/"}))
        self.put(b"bad")
        self.assert_error_output("http-endpoint-failed", b"bad")
        self.assertGreater(len(endpoint.bodies), 1)
        self.put(b"a")
        wait("the next record", lambda: endpoint.bodies[-1]["records"] == [{"data": "YQ=="}])

    def assert_outage_goes_to_the_bucket(self, product, error_type, server, **options):
        with server:
            self.create({f"{product}DestinationConfiguration": options | {
                "RetryOptions": {"DurationInSeconds": 1}, "S3Configuration": BUCKET | {"Prefix": f"{self.name}/"}}})
        self.addCleanup(self.firehose.delete_delivery_stream, **self.named)
        self.put(b'{"a":1}')
        self.assert_error_output(error_type, b'{"a":1}')

    def test_records_for_an_unreachable_function_go_to_the_bucket(self):
        function = Endpoint(dict)
        self.assert_outage_goes_to_the_bucket(
            "HttpEndpoint", "processing-failed", function, **PROMPTLY,
            EndpointConfiguration={"Url": self.enterContext(Endpoint(acknowledge)).url},
            **processing(processor("Lambda", LambdaArn=self.cluster.name_function(function))))

    def test_records_for_an_unreachable_splunk_go_to_the_bucket(self):
        splunk = Endpoint(lambda _: {"code": 0, "acks": {}})
        self.assert_outage_goes_to_the_bucket("Splunk", "splunk-failed", splunk, **PROMPTLY,
                                              HECEndpoint=splunk.url, HECEndpointType="Raw", HECToken="token")

    def test_a_null_key_of_a_function_is_missing(self):
        function = self.enterContext(Endpoint(lambda event: {"records": [
            it | {"result": "Ok", "metadata": {"partitionKeys": {"id": None}}} for it in event["records"]]}))
        self.create(self.s3("!{partitionKeyFromLambda:id}/", **PARTITIONED,
                            **processing(processor("Lambda", LambdaArn=self.cluster.name_function(function)))))
        self.put(b"a")
        self.assert_error_output("errors/metadata-extraction-failed", b"a")

    def test_a_name_can_have_dots(self):
        name = f"{self.name}.resend"
        self.named = {"DeliveryStreamName": name}
        self.assert_has(self.create(self.s3()), **self.named)
        self.update(FileExtension=".txt")
        self.put(b"a")
        self.assertEqual(self.wait_for_lines(1), ["a"])
        self.assertIn(name, self.firehose.list_delivery_streams(Limit=100)["DeliveryStreamNames"])
        self.assertNotIn(self.name, str(self.kinesis.list_streams()["StreamNames"]))
        similar = {"DeliveryStreamName": f"{self.name}_resend"}
        self.assert_error("ResourceNotFoundException", self.firehose.delete_delivery_stream, **similar)
        self.assert_error("ResourceInUseException", self.firehose.create_delivery_stream, **similar, **self.s3())
        self.firehose.delete_delivery_stream(**self.named)
        wait("the deletion of the topic", lambda: not self.cluster.partitions(f"firehose.{name}"))

    def test_a_kinesis_stream_does_not_become_a_buffer(self):
        self.kinesis.create_stream(StreamName=f"firehose.{self.name}", ShardCount=1)
        self.assert_error("ResourceInUseException", self.create, naming="Kinesis", request=self.s3())

    def test_an_update_restarts_a_stream_whose_source_was_created_again(self):
        stream = Stream.create(self.kinesis)
        self.create(kinesis_source(stream) | self.s3())
        self.kinesis.delete_stream(StreamName=stream.name)
        wait("the advice", lambda: "UpdateDestination" in str(self.describe()))
        self.kinesis.create_stream(StreamName=stream.name, ShardCount=1)
        stream.put(b"a")
        self.update()
        self.assertEqual(self.wait_for_lines(1), ["a"])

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
            "S3Backup": self.s3(S3BackupMode="Enabled"),
            "CompressionFormat": self.s3(CompressionFormat="LZ4"),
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
        self.create(self.s3(CloudWatchLoggingOptions={"Enabled": True}, S3BackupMode="Disabled"))
        self.assertIn("CloudWatchLoggingOptions has no", self.cluster.weir("delivery", "describe", self.name).output)


class LittleMemory(FirehoseTest):
    # Enough for one task.
    settings = {"weir.delivery.memory.bytes": 3 << 20, "weir.aws.volumes.encrypted": "true"}

    def test_a_stream_that_cannot_run_is_refused_and_an_existing_topic_is_used(self):
        self.cluster.weir("topic", "create", f"firehose.{self.name}")
        self.firehose.create_delivery_stream(DeliveryStreamName="other", **self.s3())
        self.assert_error("LimitExceededException", self.create, naming="SizeInMBs", request=self.s3())
        self.firehose.delete_delivery_stream(DeliveryStreamName="other")
        self.assertNotIn("FailureDescription", self.create(self.s3()))
        self.addCleanup(self.firehose.delete_delivery_stream, **self.named)
        self.cluster.weir("delivery", "pause", self.name)
        self.assertIn("paused", self.describe()["FailureDescription"]["Details"])

    def test_encryption_is_confirmed_if_the_operator_states_it(self):
        created = self.create(self.s3() | {"DeliveryStreamEncryptionConfigurationInput": {"KeyType": "AWS_OWNED_CMK"}})
        self.addCleanup(self.firehose.delete_delivery_stream, **self.named)
        self.assert_has(created["DeliveryStreamEncryptionConfiguration"], Status="ENABLED", KeyType="AWS_OWNED_CMK")
        self.firehose.stop_delivery_stream_encryption(**self.named)
        self.assertEqual(self.describe()["DeliveryStreamEncryptionConfiguration"], {"Status": "DISABLED"})
