"""What the user of an imported IAM policy can do in Kinesis."""

import json

from cluster import ClusterTest, Key, unique
from processes import new_file
from streams import Stream

DENIED = "AccessDeniedException"


class Policies(ClusterTest):
    secured = True

    def key_with(self, user: str, action: str) -> Key:
        policy = new_file(json.dumps({"Statement": {"Effect": "Allow", "Action": action, "Resource": "*"}}))
        self.cluster.weir("acl", "import", policy, "--principal", f"User:{user}", "--execute")
        return self.cluster.create_key(user)

    def test_a_policy_for_msk_reaches_no_stream(self) -> None:
        earlier = Stream.create(self.kinesis)
        client = self.cluster.client("kinesis", self.key_with("app", "kafka-cluster:*"))
        for stream in earlier, Stream.create(self.kinesis):
            self.assert_error(DENIED, client.delete_stream, naming=":kinesis", StreamName=stream.name)
        (acl,) = self.cluster.rows("acl", "list", "--topic", earlier.name)
        self.assertIn("DENY", acl.values())

    def test_a_policy_for_all_streams_reaches_no_kafka_topic(self) -> None:
        stream = Stream.create(self.kinesis)
        topic = self.cluster.create_topic()
        client = self.cluster.client("kinesis", self.key_with(unique("user"), "kinesis:PutRecord"))
        client.put_record(StreamName=stream.name, PartitionKey="k", Data=b"a")
        self.assert_error(DENIED, client.put_record, StreamName=topic, PartitionKey="k", Data=b"a")
        self.assert_error(DENIED, client.delete_stream, StreamName=stream.name)
