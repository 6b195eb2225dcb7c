"""The APIs of MSK and Application Auto Scaling."""

import base64
import json
import re
from pathlib import Path

from cluster import ClusterTest, error_code
from processes import TIMEOUT_S, repeating, wait
from streams import NumberedWriter, Stream, data

BAD_REQUEST = "BadRequestException"


def configs(values):
    return base64.b64encode(json.dumps(values).encode()).decode()


class Msk(ClusterTest):
    size = 3
    settings = {"weir.aws.cluster.name": "main", "weir.aws.account.id": "111122223333"}

    def setUp(self):
        self.kafka, self.arn = self.cluster.client("kafka"), self.cluster.describe()["ClusterArn"]

    def test_rebalancing_is_switched_and_the_creation_time_stays(self) -> None:
        first = self.kafka.list_clusters_v2()["ClusterInfoList"][0]
        self.assertEqual(first["Provisioned"]["Rebalancing"], {"Status": "PAUSED"})
        version = first["CurrentVersion"]
        self.assert_error(BAD_REQUEST, self.kafka.update_rebalancing, ClusterArn=self.arn, CurrentVersion=version,
                          Rebalancing={"Status": "ON"})
        for status in ("ACTIVE", "PAUSED"):
            wanted = {"Status": status}
            receipt = self.kafka.update_rebalancing(ClusterArn=self.arn, CurrentVersion=version, Rebalancing=wanted)
            operation = self.kafka.describe_cluster_operation(ClusterOperationArn=receipt["ClusterOperationArn"])
            self.assert_has(operation["ClusterOperationInfo"], OperationState="UPDATE_COMPLETE")
            cluster = self.kafka.describe_cluster(ClusterArn=self.arn)["ClusterInfo"]
            self.assert_has(cluster, Rebalancing=wanted, CreationTime=first["CreationTime"])
            version = cluster["CurrentVersion"]

    def test_the_cluster_and_its_nodes_are_described(self):
        kafka, arn = self.kafka, self.arn
        self.assertRegex(arn, r"^arn:aws:kafka:us-east-1:111122223333:cluster/main/[\w-]+$")
        self.assert_has(self.cluster.client("sts").get_caller_identity(), Account="111122223333")
        self.assert_has(kafka.describe_cluster(ClusterArn=arn)["ClusterInfo"], State="ACTIVE", NumberOfBrokerNodes=3)
        info = kafka.describe_cluster_v2(ClusterArn=arn)["ClusterInfo"]
        self.assertEqual((info["ClusterType"], info["Provisioned"]["NumberOfBrokerNodes"]), ("PROVISIONED", 3))
        self.assertEqual(kafka.list_clusters_v2(ClusterNameFilter="ma")["ClusterInfoList"], [info])
        self.assertEqual(kafka.list_clusters(ClusterNameFilter="other")["ClusterInfoList"], [])
        pages = kafka.get_paginator("list_nodes").paginate(ClusterArn=arn, PaginationConfig={"PageSize": 2})
        self.assertEqual(list(pages.search("NodeInfoList[].BrokerNodeInfo.BrokerId")), [1, 2, 3])
        self.assertCountEqual(kafka.get_bootstrap_brokers(ClusterArn=arn)["BootstrapBrokerString"].split(","),
                              [f"127.0.0.1:{it.port}" for it in self.cluster.nodes])
        self.assertTrue(kafka.list_kafka_versions()["KafkaVersions"])
        other = "arn:aws:kafka:us-east-1:111122223333:cluster/other/00000000-0000-0000-0000-000000000000-1"
        self.assert_error("NotFoundException", kafka.describe_cluster, ClusterArn=other)

    def test_the_cluster_has_tags(self):
        self.kafka.tag_resource(ResourceArn=self.arn, Tags={"a": "1", "b c": "2", "d": "3"})
        self.kafka.untag_resource(ResourceArn=self.arn, TagKeys=["a", "b c"])
        self.assertEqual(self.kafka.list_tags_for_resource(ResourceArn=self.arn)["Tags"], {"d": "3"})
        self.assertEqual(self.cluster.describe()["Tags"], {"d": "3"})

    def test_a_topic_is_created_changed_and_deleted(self):
        kafka, topic = self.kafka, {"ClusterArn": self.arn, "TopicName": "orders"}
        kafka.create_topic(**topic, PartitionCount=2, ReplicationFactor=3, Configs=configs({"retention.ms": "60000"}))
        self.assert_error("TopicExistsException", kafka.create_topic, **topic, PartitionCount=1, ReplicationFactor=1)
        self.cluster.wait_for_setting("retention.ms", 60000, "orders")
        kafka.update_topic(**topic, Configs=configs({"retention.ms": "70000"}))
        kafka.update_topic(**topic, PartitionCount=3)
        described = wait("partitions", lambda: (it := kafka.describe_topic(**topic))["PartitionCount"] == 3 and it)
        self.assert_has(described, ReplicationFactor=3, Status="ACTIVE")
        self.assertEqual(json.loads(base64.b64decode(described["Configs"]))["retention.ms"], "70000")
        partitions = kafka.describe_topic_partitions(**topic)["Partitions"]
        self.assertEqual([sorted(it["Replicas"]) for it in partitions], [[1, 2, 3]] * 3)
        (listed,) = kafka.list_topics(ClusterArn=self.arn, TopicNameFilter="ord")["Topics"]
        self.assert_has(listed, TopicArn=self.arn.replace(":cluster/", ":topic/") + "/orders", PartitionCount=3)
        for change in {"PartitionCount": 1}, {"Configs": "!"}, {"Configs": configs({"unknown": "1"})}:
            self.assert_error(f"{BAD_REQUEST} KafkaRequestException", kafka.update_topic, **topic, **change)
        kafka.delete_topic(**topic)
        wait("the deletion", lambda: error_code(kafka.describe_topic, **topic) == "NotFoundException")

    def test_configurations_have_revisions(self):
        kafka, text = self.kafka, b"# first\r\nnum.partitions = 2\r\n"
        arn = kafka.create_configuration(Name="stored", ServerProperties=text, KafkaVersions=["3.6.0"])["Arn"]
        self.assert_error("ConflictException", kafka.create_configuration, Name="stored", ServerProperties=text)
        self.assert_error(BAD_REQUEST, kafka.update_configuration, naming="line 2", Arn=arn,
                          ServerProperties=b"\nunknown.setting=1")
        kafka.update_configuration(Arn=arn, ServerProperties=b"num.partitions=3", Description="second")
        described = kafka.describe_configuration(Arn=arn)
        self.assert_has(described, Name="stored", State="ACTIVE", KafkaVersions=["3.6.0"])
        self.assert_has(described["LatestRevision"], Revision=2, Description="second")
        self.assertEqual(kafka.describe_configuration_revision(Arn=arn, Revision=1)["ServerProperties"], text)
        self.assertEqual(len(kafka.list_configuration_revisions(Arn=arn)["Revisions"]), 2)
        self.assertIn(arn, [it["Arn"] for it in kafka.list_configurations()["Configurations"]])
        wait("the revision", lambda: "num.partitions=3" in self.cluster.weir("configuration", "show", "stored").stdout)
        kafka.delete_configuration(Arn=arn)
        self.assert_error(BAD_REQUEST, kafka.describe_configuration, naming="Configuration ARN does not exist", Arn=arn)

    def test_applying_a_revision_is_an_operation_that_needs_the_current_version(self):
        kafka = self.kafka
        arn = kafka.create_configuration(Name="applied", ServerProperties=b"num.partitions=5")["Arn"]
        kafka.update_configuration(Arn=arn, ServerProperties=b"num.partitions=6")
        self.assertEqual(self.cluster.setting("broker", 1, "num.partitions"), "1")
        version = self.cluster.version()
        response = kafka.update_cluster_configuration(**version, ConfigurationInfo={"Arn": arn, "Revision": 1})
        operation = self.cluster.wait_for_operation(response)
        self.assert_has(operation, OperationType="UPDATE_CLUSTER_CONFIGURATION", ClusterArn=self.arn)
        self.assert_error(BAD_REQUEST, kafka.update_cluster_configuration, naming="version", **version,
                          ConfigurationInfo={"Arn": arn, "Revision": 2})
        self.cluster.wait_for_setting("num.partitions", 5)
        self.assert_has(self.cluster.describe()["CurrentBrokerSoftwareInfo"], ConfigurationArn=arn,
                        ConfigurationRevision=1)
        for listing in kafka.list_cluster_operations, kafka.list_cluster_operations_v2:
            self.assertIn(operation["OperationArn"],
                          [it["OperationArn"] for it in listing(ClusterArn=self.arn)["ClusterOperationInfoList"]])
        described = kafka.describe_cluster_operation_v2(ClusterOperationArn=operation["OperationArn"])
        self.assert_has(described["ClusterOperationInfo"], OperationState="UPDATE_COMPLETE")
        self.assert_error(BAD_REQUEST, kafka.delete_configuration, Arn=arn)

    def test_operations_of_other_tools_name_their_command(self):
        kafka, version = self.kafka, self.cluster.version()
        for operation, request in [
            (kafka.create_cluster_v2, {"ClusterName": "new"}),
            (kafka.delete_cluster, version),
            (kafka.update_broker_count, version | {"TargetNumberOfBrokerNodes": 6}),
            (kafka.update_broker_type, version | {"TargetInstanceType": "kafka.m5.large"}),
            (kafka.update_cluster_kafka_version, version | {"TargetKafkaVersion": "4.0.x"}),
            (kafka.update_security, version),
            (kafka.update_connectivity, version | {"ConnectivityInfo": {}}),
        ]:
            with self.subTest(operation.__name__):
                self.assert_error(BAD_REQUEST, operation, naming="helm ", **request)
        self.assert_error(BAD_REQUEST, kafka.batch_associate_scram_secret, naming="weir user set", ClusterArn=self.arn,
                          SecretArnList=["any"])

    def test_the_reference_lists_every_operation(self):
        words = re.findall(r"\w+", (Path(__file__).parent / "../../docs/reference/aws-operations.md").read_text())
        for service in "kinesis", "firehose", "kafka", "application-autoscaling":
            self.assertEqual(set(self.cluster.client(service).meta.service_model.operation_names) - set(words), set())

    def test_rebooting_a_broker_loses_no_record(self):
        stream, node = Stream.create(self.kinesis, 3), self.cluster.nodes[1]
        writer = NumberedWriter(stream)
        self.assert_error(f"{BAD_REQUEST} NotFoundException", self.kafka.reboot_broker, ClusterArn=self.arn,
                          BrokerIds=["9"])
        with repeating(writer.write, 0.02):
            writer.wait_for_progress()
            response = self.kafka.reboot_broker(ClusterArn=self.arn, BrokerIds=["2"])
            self.assertGreater(node.process.child.wait(TIMEOUT_S), 0)
            writer.wait_for_progress()
            self.assert_error(BAD_REQUEST, self.kafka.reboot_broker, ClusterArn=self.arn, BrokerIds=["3"])
            self.cluster.start([node])
            self.cluster.wait_for_operation(response)
        # The broker gives its partition away, and gets it back.
        writer.check(data(stream.read_all()))
        self.assertEqual([it.process.child.poll() for it in self.cluster.nodes], [None] * 3)


class Scaling(ClusterTest):
    settings = {"weir.storage.autoscaling.command": "false"}

    def test_a_storage_policy_sets_the_thresholds_of_autoscaling(self):
        client = self.cluster.client("application-autoscaling")
        target = {"ServiceNamespace": "kafka", "ScalableDimension": "kafka:broker-storage:VolumeSize",
                  "ResourceId": self.cluster.describe()["ClusterArn"]}

        def policy(percent):
            return target | {
                "PolicyName": "storage", "PolicyType": "TargetTrackingScaling",
                "TargetTrackingScalingPolicyConfiguration": {
                    "TargetValue": percent, "DisableScaleIn": True, "ScaleOutCooldown": 0,
                    "PredefinedMetricSpecification": {"PredefinedMetricType": "KafkaBrokerStorageUtilization"}}}

        self.assert_error("ObjectNotFoundException", client.put_scaling_policy, **policy(70))
        self.assert_error("ValidationException", client.register_scalable_target,
                          **target | {"ServiceNamespace": "ecs"}, MinCapacity=1, MaxCapacity=2)
        arn = client.register_scalable_target(**target, MinCapacity=1, MaxCapacity=4000, Tags={"a": "1"})
        self.assertEqual(client.list_tags_for_resource(ResourceARN=arn["ScalableTargetARN"])["Tags"], {"a": "1"})
        for percent in 9, 81:
            self.assert_error("ValidationException", client.put_scaling_policy, **policy(percent))
        client.put_scaling_policy(**policy(70.0))
        for name, value in ("max.bytes", 4000 << 30), ("target.percent", 70), ("cooldown.ms", 21600000):
            self.cluster.wait_for_setting(f"weir.storage.autoscaling.{name}", value)
        (described,) = client.describe_scalable_targets(ServiceNamespace="kafka")["ScalableTargets"]
        self.assert_has(described, **target, MinCapacity=1, MaxCapacity=4000)
        (described,) = client.describe_scaling_policies(**target)["ScalingPolicies"]
        self.assert_has(described, **policy(70))
        client.delete_scaling_policy(**target, PolicyName="storage")
        self.assertEqual(client.describe_scaling_policies(**target)["ScalingPolicies"], [])
        client.deregister_scalable_target(**target)
        self.assert_error("ObjectNotFoundException", client.deregister_scalable_target, **target)
        for name, value in ("max.bytes", 16 << 40), ("target.percent", 60):
            self.cluster.wait_for_setting(f"weir.storage.autoscaling.{name}", value)
