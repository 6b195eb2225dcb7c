"""Clusters of Weir with the AWS listener, their clients, and the base class of the tests."""

import base64
import collections
import contextlib
import datetime
import http.client
import itertools
import json
import os
import re
import signal
import unittest
import urllib.request
from pathlib import Path
from unittest import mock

import boto3
import confluent_kafka
import confluent_kafka.admin
from botocore.config import Config
from botocore.exceptions import ClientError
from processes import TIMEOUT_S, Process, is_listening, new_directory, new_file, ports, run, wait

WEIR = os.environ["WEIR"]
MIB = 1 << 20
Key = collections.namedtuple("Key", "id secret")
numbers = itertools.count(100)


def unique(prefix):
    return f"{prefix}-{next(numbers)}"


def properties(settings):
    return new_file("".join(f"{name}={value}\n" for name, value in settings.items()))


def signing_clock(offset_s):
    """Moves the time in botocore's signatures."""
    time = datetime.datetime.now(datetime.UTC).replace(tzinfo=None) + datetime.timedelta(seconds=offset_s)
    return mock.patch("botocore.auth.get_current_datetime", return_value=time)


def error_code(operation, **request):
    try:
        operation(**request)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


class Node:
    def __init__(self, number, directory):
        self.id, self.process, self.settings = number, None, {}
        self.port = next(ports)
        self.aws_port = self.port + 3
        self.audit_file = directory / f"audit-{number}.log"

    def start(self, env=None):
        self.process = Process(f"node-{self.id}", [WEIR, "server", "--config", properties(self.settings)], env)

    def memory_bytes(self):
        status = Path(f"/proc/{self.process.child.pid}/status").read_text()
        return int(re.search(r"RssAnon:\s*(\d+)", status)[1]) * 1024


class Cluster:
    """A secured cluster has the files of `weir security init --aws --iam`, and `key` belongs to a super user."""

    def __init__(self, size=1, secured=False, settings=None):
        self.directory, self.secured = new_directory("cluster"), secured
        self.nodes = [Node(number, self.directory) for number in range(1, size + 1)]
        self.bootstrap = ",".join(f"localhost:{it.port}" for it in self.nodes)
        self.key, self.ca = Key("dummy", "dummy"), None
        self.lake = self.directory / "lake"
        self.lake.mkdir()
        self.kafka_settings = {"bootstrap.servers": self.bootstrap, "broker.address.family": "v4", "log_level": 0}
        if secured:
            self.configure_secured()
        else:
            self.configure_open()
        for node in self.nodes:
            node.settings |= {
                "log.dirs": self.directory / f"data-{node.id}",
                "broker.rack": f"zone-{node.id}",
                "offsets.topic.num.partitions": 1,
                "transaction.state.log.num.partitions": 1,
                "group.initial.rebalance.delay.ms": 0,
                "weir.aws.address": f"0.0.0.0:{node.aws_port}",
                "weir.http.address": f"127.0.0.1:{node.port + 4}",
                "weir.audit.file": node.audit_file,
                "weir.delivery.allowed.destinations": f"file://{self.lake}/,loopback",
                "weir.aws.destinations": f"lake=file://{self.lake},forbidden=file://{new_directory('forbidden')}",
                **(settings or {}),
            }

    def configure_open(self):
        self.command_config = properties({"bootstrap.servers": self.bootstrap})
        cluster_id = base64.urlsafe_b64encode(b"a" + os.urandom(15)).decode().rstrip("=")
        size = len(self.nodes)
        for node in self.nodes:
            node.settings = {
                "node.id": node.id,
                "cluster.id": cluster_id,
                "process.roles": "broker,controller",
                "listeners": f"PLAINTEXT://127.0.0.1:{node.port},CONTROLLER://127.0.0.1:{node.port + 1}",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": ",".join(f"{it.id}@127.0.0.1:{it.port + 1}" for it in self.nodes),
                "default.replication.factor": size,
                "offsets.topic.replication.factor": size,
                "transaction.state.log.replication.factor": size,
                "transaction.state.log.min.isr": min(size, 2),
                "min.insync.replicas": min(size, 2),
            }

    def configure_secured(self):
        files = self.directory / "security"
        nodes = [f"--node={it.id}@localhost:{it.port}" for it in self.nodes]
        run([WEIR, "security", "init", files, "--aws", "--iam", *nodes])
        self.command_config, self.ca = files / "admin.properties", str(files / "authority.pem")
        for node in self.nodes:
            text = (files / f"server-{node.id}.properties").read_text()
            node.settings = dict(re.findall(r"(?m)^([^#=\n]+)=(.*)$", text))
        self.kafka_settings |= {
            "bootstrap.servers": ",".join(f"localhost:{it.port + 2}" for it in self.nodes),
            "security.protocol": "SSL",
            "ssl.ca.location": self.ca,
            "ssl.certificate.location": str(files / "admin.pem"),
            "ssl.key.location": str(files / "admin.pem"),
        }

    def __enter__(self):
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self.stop)
            self.start()
            if self.secured:
                self.key = self.create_key("admin")
            on_failure.pop_all()
        return self

    def __exit__(self, *_):
        self.stop()
        for node in self.nodes:
            log = node.process.log.read_text()
            assert "panicked" not in log, log[log.index("panicked"):][:2000]

    def start(self, nodes=None, env=None):
        for node in nodes or self.nodes:
            node.start(env)
        for node in nodes or self.nodes:
            node.process.wait_for("the AWS listener", lambda port=node.aws_port: is_listening(port))
            self.weir("broker", "wait", node.id)

    def stop(self, how=signal.SIGKILL):
        for node in self.nodes:
            node.process.stop(how)

    def weir(self, *arguments, config=None, env=None, fails=False, timeout_s=TIMEOUT_S):
        env = {"WEIR_COMMAND_CONFIG": config or self.command_config, **(env or {})}
        return run([WEIR, *arguments, "--timeout", timeout_s], env, fails)

    def rows(self, *arguments):
        return json.loads(self.weir(*arguments, "-o", "json").stdout)

    def create_key(self, user):
        (row,) = self.rows("user", "key", "create", user)
        key = Key(row["access_key_id"], row["secret_access_key"])
        for node in self.nodes:
            wait("the new key", self.client("sts", key, node).get_caller_identity, ignoring=ClientError)
        return key

    def allow(self, user, *arguments):
        self.weir("acl", "add", "--allow-principal", f"User:{user}", *arguments)

    def audit_lines(self, *words):
        text = "".join(it.audit_file.read_text() for it in self.nodes if it.audit_file.exists())
        return [line for line in text.splitlines() if all(word in line for word in words)]

    def metrics(self):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.nodes[0].port + 4}/metrics") as response:
            return response.read().decode()

    def url(self, node=None):
        return f"{'https://localhost' if self.secured else 'http://127.0.0.1'}:{(node or self.nodes[0]).aws_port}"

    def env(self):
        return {"AWS_ENDPOINT_URL": self.url(), "AWS_CA_BUNDLE": self.ca, "NODE_EXTRA_CA_CERTS": self.ca,
                "AWS_ACCESS_KEY_ID": self.key.id, "AWS_SECRET_ACCESS_KEY": self.key.secret}

    def client(self, service, key=None, node=None, attempts=5):
        """The client does not validate arguments, so that Weir must."""
        key = key or self.key
        config = Config(parameter_validation=False, retries={"mode": "legacy", "total_max_attempts": attempts})
        return boto3.client(service, endpoint_url=self.url(node), verify=self.ca, config=config,
                            aws_access_key_id=key.id, aws_secret_access_key=key.secret)

    def post(self, operation, body, headers=None, host="127.0.0.1"):
        """Sends an unsigned request to Kinesis without TLS, and returns the status and the body."""
        headers = {"X-Amz-Target": f"Kinesis_20131202.{operation}", "Content-Type": "application/x-amz-json-1.1",
                   **(headers or {})}
        with contextlib.closing(http.client.HTTPConnection(host, self.nodes[0].aws_port, TIMEOUT_S)) as connection:
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                connection.request("POST", "/", body, headers)
            response = connection.getresponse()
            return response.status, response.read()

    def admin(self):
        return confluent_kafka.admin.AdminClient(self.kafka_settings)

    def partitions(self, topic):
        metadata = self.admin().list_topics(timeout=TIMEOUT_S).topics.get(topic)
        return metadata.partitions if metadata else {}

    def create_topic(self, partitions=1, *options):
        name = unique("topic")
        self.weir("topic", "create", name, "--partitions", partitions, *options)
        wait("the topic", lambda: self.partitions(name))
        return name

    def setting(self, kind, entity, name):
        admin = self.admin()
        (future,) = admin.describe_configs([confluent_kafka.admin.ConfigResource(kind, str(entity))]).values()
        return future.result(TIMEOUT_S)[name].value

    def wait_for_setting(self, name, value, topic=None):
        entity = ("topic", topic) if topic else ("broker", 1)
        wait(f"{name}={value}", lambda: self.setting(*entity, name) == str(value))

    def producer(self, settings=None):
        return confluent_kafka.Producer(self.kafka_settings | (settings or {}))

    def produce(self, topic, records, partition=0, **options):
        """Writes pairs of key and value with Kafka's protocol, and returns the names of the errors."""
        producer, results = self.producer({"enable.idempotence": False, "max.in.flight": 1}), []
        producer.list_topics(topic, TIMEOUT_S)
        for key, value in records:
            producer.produce(topic, value, key, partition, on_delivery=lambda it, _: results.append(it), **options)
        assert producer.flush(TIMEOUT_S) == 0
        return [it.name() for it in results if it]

    def consumer(self, settings=None):
        defaults = {"group.id": unique("group"), "enable.auto.commit": False, "fetch.wait.max.ms": 20}
        return contextlib.closing(confluent_kafka.Consumer(self.kafka_settings | defaults | (settings or {})))

    def consume(self, topic):
        """Reads a whole topic with Kafka's protocol."""
        unfinished, messages = set(self.partitions(topic)), []
        with self.consumer({"enable.partition.eof": True}) as consumer:
            consumer.list_topics(topic, TIMEOUT_S)
            start = confluent_kafka.OFFSET_BEGINNING
            consumer.assign([confluent_kafka.TopicPartition(topic, it, start) for it in unfinished])
            while unfinished:
                message = consumer.poll(TIMEOUT_S)
                assert message is not None, f"partitions {unfinished} of {topic} did not end"
                if message.error():
                    assert message.error().name() == "_PARTITION_EOF", message.error()
                    unfinished.discard(message.partition())
                else:
                    messages.append(message)
        return messages

    def name_function(self, endpoint, suffix=""):
        name = unique("function")
        self.weir("config", "set", "broker", "default", f"weir.aws.functions+={name}=function+{endpoint.url}{suffix}")
        wait("the function", lambda: name in self.setting("broker", 1, "weir.aws.functions"))
        return f"arn:aws:lambda:us-east-1:000000000000:function:{name}"

    def describe(self):
        (cluster,) = self.client("kafka").list_clusters()["ClusterInfoList"]
        return cluster

    def version(self):
        """The arguments that each change in the API of MSK needs."""
        return {name: value for name, value in self.describe().items() if name in ("ClusterArn", "CurrentVersion")}

    def wait_for_operation(self, response):
        client, arn = self.client("kafka"), response["ClusterOperationArn"]

        def finished():
            info = client.describe_cluster_operation(ClusterOperationArn=arn)["ClusterOperationInfo"]
            assert not info["OperationState"].endswith("_FAILED"), info
            return info["OperationState"].endswith("_COMPLETE") and info

        return wait("the operation", finished, 2 * TIMEOUT_S)


class Test(unittest.TestCase):
    def assert_error(self, codes, operation, /, naming="", **request):
        """`codes` has alternatives, separated by spaces. The message must contain `naming`."""
        with self.assertRaises(ClientError) as caught:
            operation(**request)
        response = caught.exception.response
        self.assertIn(response["Error"]["Code"], codes.split(), response["Error"])
        self.assertIn(naming.lower(), response["Error"]["Message"].lower())
        self.assertLess(response["ResponseMetadata"]["HTTPStatusCode"], 500)
        return response

    def assert_has(self, actual, /, **expected):
        self.assertEqual({name: actual.get(name) for name in expected}, expected)


class ClusterTest(Test):
    """The tests of a class share one cluster."""

    size, secured, settings = 1, False, None

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(cls.size, cls.secured, cls.settings))
        cls.kinesis = cls.cluster.client("kinesis")
