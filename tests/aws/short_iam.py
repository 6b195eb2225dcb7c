"""IAM authentication on a Kafka listener and in Weir's commands, and the import of policies."""

import json
import re
import socket
import time
import urllib.parse

from cluster import WEIR, Cluster, ClusterTest, Key, error_code, properties, unique
from iam import COMMANDS, NO_KEY, Connection, IamClient, client_settings, signed_message
from processes import Endpoint, new_file, run, wait

MECHANISMS = "AWS_MSK_IAM", "OAUTHBEARER"
SASL_AUTHENTICATION_FAILED = 58


class Iam(ClusterTest):
    secured = True
    settings = {"connection.failed.authentication.delay.ms": 0, "connections.max.reauth.ms": 3600000}

    def authenticate(self, mechanism, key, **options):
        with Connection(self.cluster) as connection:
            return connection.authenticate(mechanism, signed_message(mechanism, key, **options))

    def test_each_client_works_at_the_address_from_the_api(self):
        brokers = self.cluster.client("kafka").get_bootstrap_brokers(ClusterArn=self.cluster.describe()["ClusterArn"])
        self.assert_has(brokers, BootstrapBrokerStringSaslScram=self.cluster.bootstrap, BootstrapBrokerString=None)
        for name in COMMANDS:
            with self.subTest(name), IamClient(self.cluster, name, brokers["BootstrapBrokerStringSaslIam"]) as client:
                client.round_trip()

    def test_bad_signatures_fail_alike_and_are_audited(self):
        key, deleted = self.cluster.key, self.cluster.create_key(unique("user"))
        self.cluster.weir("user", "key", "delete", deleted.id)
        client = self.cluster.client("kinesis", deleted)
        wait("the deletion", lambda: error_code(client.list_streams))
        for mechanism in MECHANISMS:
            self.assertEqual(self.authenticate(mechanism, key, token="a+b/c= d", age_s=600)[0], 0)
            before = len(self.cluster.audit_lines('"log-in"', "CLIENTS"))
            failures = [self.authenticate(mechanism, it) for it in (Key(key.id, "wrong"), deleted)]
            for options in {"age_s": 1300}, {"age_s": -600}, {"service": "kinesis"}:
                failures.append(self.authenticate(mechanism, key, **options))
            self.assertEqual(set(failures), {(SASL_AUTHENTICATION_FAILED, failures[0][1])})
            for options in {"expires_s": 3600, "age_s": 1000}, {"action": "ReadData"}:
                self.assertEqual(self.authenticate(mechanism, key, **options)[0], SASL_AUTHENTICATION_FAILED, options)
            wait("audit lines", lambda it=before: len(self.cluster.audit_lines('"log-in"', "CLIENTS")) >= it + 7)

    def test_malformed_messages_fail(self):
        for message in b"", b"{}", b"\xff", b"[" * 10000:
            with Connection(self.cluster) as connection:
                self.assertEqual(connection.authenticate("AWS_MSK_IAM", message)[0], SASL_AUTHENTICATION_FAILED)

    def test_the_url_in_a_token_is_not_opened(self):
        with socket.create_server(("127.0.0.1", 0)) as server:
            for scheme in "http", "https":
                url = f"{scheme}://127.0.0.1:{server.getsockname()[1]}/"
                self.assertEqual(self.authenticate("OAUTHBEARER", Key("UNKNOWN", "x"), url=url)[0],
                                 SASL_AUTHENTICATION_FAILED)
                self.authenticate("OAUTHBEARER", self.cluster.key, url=url)
            server.setblocking(False)
            self.assertRaises(BlockingIOError, server.accept)

    def test_a_connection_authenticates_again_only_with_a_key_of_its_user(self):
        user = unique("user")
        first, second = self.cluster.create_key(user), self.cluster.create_key(user)
        for mechanism in MECHANISMS:
            for key, code in (second, 0), (self.cluster.key, SASL_AUTHENTICATION_FAILED):
                with Connection(self.cluster) as connection:
                    self.assertEqual(connection.authenticate(mechanism, signed_message(mechanism, first))[0], 0)
                    self.assertEqual(connection.authenticate(mechanism, signed_message(mechanism, key))[0], code)

    def test_a_listener_without_tls_cannot_have_iam(self):
        settings = Cluster(secured=True).nodes[0].settings
        run([WEIR, "server", "--check", "--config", properties(settings)])
        settings["listener.security.protocol.map"] = "CLIENTS:SASL_PLAINTEXT,NODES:SSL,CONTROLLER:SSL"
        result = run([WEIR, "server", "--check", "--config", properties(settings)], fails=True)
        self.assertIn("AWS_MSK_IAM", result.output)

    def test_commands_take_credentials_from_the_usual_sources(self):
        key, topic = self.cluster.key, self.cluster.create_topic()
        profile = f"aws_access_key_id = {key.id}\naws_secret_access_key = {key.secret}\n"
        other = "[other] # a comment\naws_access_key_id = wrong\n"
        named = {"AWS_SHARED_CREDENTIALS_FILE": new_file(f"[weir]\n{profile}")}
        for env, options in [
            (self.cluster.env(), {}),
            (self.cluster.env() | {"AWS_SESSION_TOKEN": "a+b/c="}, {}),
            (NO_KEY | {"AWS_SHARED_CREDENTIALS_FILE": new_file(f"[default]\n{profile}{other}")}, {}),
            (NO_KEY | named | {"AWS_PROFILE": "weir"}, {}),
            (named, {"awsProfileName": "weir"}),
            ({}, {"awsAccessKeyId": key.id, "awsSecretAccessKey": key.secret}),
        ]:
            with self.subTest(env=list(env), options=list(options)):
                config = client_settings(self.cluster, **options)
                self.assertIn(topic, self.cluster.weir("topic", "list", config=config, env=env).stdout)
        failed = self.cluster.weir("topic", "list", config=client_settings(self.cluster), fails=True)
        self.assertRegex(failed.output, "(?i)authentication")
        indirect = NO_KEY | {"AWS_SHARED_CREDENTIALS_FILE": new_file(f"[default]\n{profile}role_arn = a\n")}
        for env, options in (indirect, {}), (self.cluster.env(), {"awsAccessKeyId": key.id}):
            self.cluster.weir("topic", "list", config=client_settings(self.cluster, **options), env=env, fails=True)

    def test_commands_assume_a_role(self):
        key, role = self.cluster.key, "arn:aws:iam::000000000000:role/reader"
        expiry = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 3600))
        sts = self.enterContext(Endpoint(lambda _: (
            f"<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>{key.id}</AccessKeyId>"
            f"<SecretAccessKey>{key.secret}</SecretAccessKey><SessionToken>token</SessionToken>"
            f"<Expiration>{expiry}</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>")))
        self.cluster.weir("group", "list", config=client_settings(self.cluster, awsRoleArn=role),
                          env={"AWS_ENDPOINT_URL_STS": sts.url})
        self.assertEqual(len(sts.bodies), 1)
        self.assert_has(dict(urllib.parse.parse_qsl(sts.bodies[0].lstrip("/?"))), Action="AssumeRole", RoleArn=role)
        self.assertRegex(sts.headers[0]["Authorization"], r"Credential=dummy/\d+/[\w-]+/sts/aws4_request")


def statement(effect, actions, topic=None, **more):
    resource = f"topic/old/*/{topic}" if topic else "cluster/old/*"
    return {"Effect": effect, "Action": [f"kafka-cluster:{it}" for it in actions.split()],
            "Resource": f"arn:aws:kafka:us-east-1:000000000000:{resource}", **more}


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": [statement("Allow", "Connect"), *statements]}, indent=1)


class Policies(ClusterTest):
    secured = True
    write_orders = statement("Allow", "DescribeTopic WriteData", "orders*")

    def setUp(self):
        self.user = unique("user")

    def import_policy(self, text, *options, fails=False):
        return self.cluster.weir("acl", "import", new_file(text), "--principal", f"User:{self.user}", *options,
                                 fails=fails)

    def test_acls_grant_no_more_than_the_policy(self):
        text = policy(self.write_orders, statement("Deny", "WriteData", "orders-secret"),
                      statement("Allow", "DescribeTopic WriteData", "a*z", Sid="InnerWildcard"))
        self.assertIn("InnerWildcard", self.import_policy(text).output)
        self.assertNotIn(self.user, self.cluster.weir("acl", "list").stdout)
        self.import_policy(text, "--execute")
        key = self.cluster.create_key(self.user)
        config = client_settings(self.cluster, awsAccessKeyId=key.id, awsSecretAccessKey=key.secret)
        for topic, is_denied in ("orders-1", False), ("orders-secret", True), ("ab", True):
            self.cluster.weir("topic", "create", topic)
            result = self.cluster.weir("produce", topic, "-v", "x", config=config, fails=is_denied)
            self.assertEqual("TOPIC_AUTHORIZATION_FAILED" in result.output, is_denied, result.output)
        self.kinesis.create_stream(StreamName="orders-2", ShardCount=1)
        put = self.cluster.client("kinesis", key).put_record
        self.assertEqual(error_code(put, StreamName="orders-2", PartitionKey="k", Data=b"x"), "AccessDeniedException")

    def test_a_deny_statement_without_an_equivalent_stops_the_import(self):
        text = policy(self.write_orders, statement("Deny", "WriteData", "*-secret", Sid="Suffix"))
        self.assertIn("Suffix", self.import_policy(text, "--execute", fails=True).output)
        self.assertNotIn(self.user, self.cluster.weir("acl", "list").stdout)

    def test_a_policy_has_the_same_result_however_it_was_saved(self):
        text = policy(self.write_orders)
        self.assertEqual(self.import_policy("\ufeff" + text.replace("\n", " \r\n")).stdout,
                         self.import_policy(text).stdout)
        self.assertIn("line 3", self.import_policy(re.sub('"Statement":', "?", text), fails=True).output)
