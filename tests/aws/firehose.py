"""The base class of the tests of Firehose."""

from cluster import ClusterTest, unique
from processes import wait

ROLE = {"RoleARN": "arn:aws:iam::000000000000:role/any"}
BUCKET = ROLE | {"BucketARN": "arn:aws:s3:::lake"}
PROMPTLY = {"BufferingHints": {"IntervalInSeconds": 0, "SizeInMBs": 1}}


def processor(kind, **parameters):
    return {"Type": kind,
            "Parameters": [{"ParameterName": name, "ParameterValue": value} for name, value in parameters.items()]}


def processing(*processors):
    return {"ProcessingConfiguration": {"Enabled": True, "Processors": list(processors)}}


def conversion(serializer, table=None):
    schema = {"SchemaConfiguration": ROLE | {"DatabaseName": "shop", "TableName": table}} if table else {}
    return {"DataFormatConversionConfiguration": {
        "Enabled": True,
        **schema,
        "InputFormatConfiguration": {"Deserializer": {"OpenXJsonSerDe": {}}},
        "OutputFormatConfiguration": {"Serializer": {serializer: {}}},
    }}


class FirehoseTest(ClusterTest):
    """Each test has one delivery stream, whose objects are below its name in the bucket."""

    def setUp(self):
        self.firehose, self.name = self.cluster.client("firehose"), unique("hose")
        self.named = {"DeliveryStreamName": self.name}

    def s3(self, prefix="", **options):
        prefixes = {"Prefix": f"{self.name}/data/{prefix}",
                    "ErrorOutputPrefix": self.name + "/errors/!{firehose:error-output-type}/"}
        return {"ExtendedS3DestinationConfiguration": BUCKET | PROMPTLY | prefixes | options}

    def describe(self):
        return self.firehose.describe_delivery_stream(**self.named)["DeliveryStreamDescription"]

    def create(self, request):
        self.firehose.create_delivery_stream(**self.named, **request)
        return wait("an active stream", lambda: (it := self.describe())["DeliveryStreamStatus"] == "ACTIVE" and it)

    def update(self, **changes):
        description = self.describe()
        self.firehose.update_destination(
            **self.named, CurrentDeliveryStreamVersionId=description["VersionId"],
            DestinationId=description["Destinations"][0]["DestinationId"], ExtendedS3DestinationUpdate=changes)

    def put(self, *values):
        response = self.firehose.put_record_batch(**self.named, Records=[{"Data": it} for it in values])
        self.assertEqual(response["FailedPutCount"], 0)
        self.assertEqual(len({it["RecordId"] for it in response["RequestResponses"]}), len(values))

    def objects(self, prefix="data"):
        paths = (self.cluster.lake / self.name / prefix).rglob(f"{self.name}*")
        return sorted(it for it in paths if "#" not in it.name)

    def wait_for_lines(self, count, prefix="data", decode=bytes):
        def lines():
            return b"".join(decode(it.read_bytes()) for it in self.objects(prefix)).decode().splitlines()

        try:
            wait(f"{count} lines below {prefix}", lambda: len(lines()) >= count)
        except AssertionError as error:
            self.fail(f"{error}\n{self.objects('')}\n{self.cluster.weir('delivery', 'describe', self.name).output}")
        return lines()
