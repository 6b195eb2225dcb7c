"""Streams as a client of Kinesis sees them, and a writer whose records show loss and reordering."""

import collections
import contextlib
import hashlib

from botocore.exceptions import BotoCoreError, ClientError
from cluster import unique
from processes import wait

# AWS uses the first for a constraint of the service model, and the second for other bad arguments.
INVALID = "ValidationException InvalidArgumentException"


def shard_id(number):
    return f"shardId-{number:012}"


def hash_range(shard):
    return int(shard["HashKeyRange"]["StartingHashKey"]), int(shard["HashKeyRange"]["EndingHashKey"])


def parents(shard):
    return {shard[it] for it in ("ParentShardId", "AdjacentParentShardId") if it in shard}


def data(records):
    return [it["Data"] for it in records]


def aggregate(key, values):
    """Packs short values as KPL does."""
    def field(number, content):
        assert len(content) < 128
        return bytes([number << 3 | 2, len(content)]) + content

    message = field(1, key) + b"".join(field(3, b"\x08\x00" + field(3, it)) for it in values)
    return b"\xf3\x89\x9a\xc2" + message + hashlib.md5(message).digest()


class Stream:
    def __init__(self, client, name):
        self.client, self.name = client, name
        self.arn = self.wait_until_active()["StreamARN"]

    @classmethod
    def create(cls, client, shards=1, **options):
        name = unique("stream")
        client.create_stream(StreamName=name, ShardCount=shards, **options)
        return cls(client, name)

    def summary(self):
        return self.client.describe_stream_summary(StreamName=self.name)["StreamDescriptionSummary"]

    def wait_until_active(self):
        return wait("an active stream", lambda: (it := self.summary())["StreamStatus"] == "ACTIVE" and it)

    def shards(self, **options):
        return self.client.list_shards(StreamName=self.name, **options)["Shards"]

    def open_shards(self):
        return sorted(self.shards(ShardFilter={"Type": "AT_LATEST"}), key=hash_range)

    def split(self, index=0):
        shard = self.open_shards()[index]
        middle = sum(hash_range(shard)) // 2 + 1
        self.client.split_shard(StreamName=self.name, ShardToSplit=shard["ShardId"], NewStartingHashKey=str(middle))
        self.wait_until_active()

    def merge(self, index=0):
        lower, upper = (it["ShardId"] for it in self.open_shards()[index:index + 2])
        self.client.merge_shards(StreamName=self.name, ShardToMerge=lower, AdjacentShardToMerge=upper)
        self.wait_until_active()

    def scale(self, count):
        self.client.update_shard_count(StreamName=self.name, TargetShardCount=count, ScalingType="UNIFORM_SCALING")
        self.wait_until_active()

    def put(self, *values, key="key"):
        records = [{"PartitionKey": key, "Data": it} for it in values]
        response = self.client.put_records(StreamName=self.name, Records=records)
        assert response["FailedRecordCount"] == 0, response
        return [it["SequenceNumber"] for it in response["Records"]]

    def iterator(self, kind="TRIM_HORIZON", shard=None, **options):
        return self.client.get_shard_iterator(StreamName=self.name, ShardId=shard or shard_id(0),
                                              ShardIteratorType=kind, **options)["ShardIterator"]

    def read_from(self, iterator):
        """Returns the records up to the end of the shard, and the last response."""
        records = []
        for _ in range(1000):
            response = self.client.get_records(ShardIterator=iterator)
            records += response["Records"]
            iterator = response.get("NextShardIterator")
            if not iterator or not (response["Records"] or response["MillisBehindLatest"]):
                return records, response
        raise AssertionError(f"the shard does not end: {response}")

    def read(self, *position, **options):
        return self.read_from(self.iterator(*position, **options))[0]

    def read_all(self):
        """Reads parents first, and otherwise the newest shard first, so that a missing parent breaks the order."""
        unread, records = {it["ShardId"]: parents(it) for it in self.shards()}, []
        while unread:
            shard = max(it for it in unread if not unread[it] & unread.keys())
            records += self.read(shard=shard)
            del unread[shard]
        return records

    def register(self):
        response = self.client.register_stream_consumer(StreamARN=self.arn, ConsumerName=unique("consumer"))
        arn = response["Consumer"]["ConsumerARN"]
        describe = self.client.describe_stream_consumer
        wait("the consumer", lambda: describe(ConsumerARN=arn)["ConsumerDescription"]["ConsumerStatus"] == "ACTIVE")
        return arn

    @contextlib.contextmanager
    def subscribe(self, kind="TRIM_HORIZON", consumer=None, **position):
        response = self.client.subscribe_to_shard(ConsumerARN=consumer or self.register(), ShardId=shard_id(0),
                                                  StartingPosition={"Type": kind, **position})
        with contextlib.closing(response["EventStream"]) as events:
            yield (it["SubscribeToShardEvent"] for it in events)


class NumberedWriter:
    """Writes `KEY:NUMBER` through each client in turn. A key's number grows when its record is acknowledged."""

    def __init__(self, stream, clients=None):
        self.name, self.clients = stream.name, collections.deque(clients or [stream.client])
        self.counts = {f"key{it}": 0 for it in range(20)}
        # These records had no acknowledgement at first, so the stream may have them twice.
        self.retried = set()

    def write(self):
        records = [{"PartitionKey": key, "Data": f"{key}:{count}"} for key, count in self.counts.items()]
        self.clients.rotate()
        try:
            response = self.clients[0].put_records(StreamName=self.name, Records=records)
        except (BotoCoreError, ClientError) as error:
            if isinstance(error, ClientError) and error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
                raise
            self.retried.update(data(records))
            return
        for record, result in zip(records, response["Records"], strict=True):
            if "ErrorCode" in result or response["ResponseMetadata"]["RetryAttempts"]:
                self.retried.add(record["Data"])
            if "ErrorCode" not in result:
                self.counts[record["PartitionKey"]] += 1

    def wait_for_progress(self):
        before = dict(self.counts)
        wait("puts of each key", lambda: all(self.counts[key] >= count + 3 for key, count in before.items()))

    def missing(self, values):
        return {f"{key}:{number}" for key, count in self.counts.items() for number in range(count)} - set(values)

    def check(self, values, repeats=False):
        """With `repeats`, the reader may have returned to a checkpoint."""
        values = [it.decode() if isinstance(it, bytes) else it for it in values]
        assert not self.missing(values), f"lost records: {sorted(self.missing(values))[:20]}"
        expected = collections.Counter()
        for value in values:
            key, number = value.split(":")
            assert int(number) <= expected[key], f"{value} came before {key}:{expected[key]}"
            if int(number) == expected[key]:
                expected[key] += 1
            else:
                assert repeats or value in self.retried, f"{value} came twice"
