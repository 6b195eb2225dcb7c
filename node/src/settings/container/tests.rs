//! Tests environments in the styles of the Apache, Confluent and Bitnami images.
#![allow(clippy::disallowed_methods, clippy::unwrap_used)]

use super::setting_of_kafkas;
use crate::settings::Settings;

/// The file system of a container.
struct Container(tempfile::TempDir);

impl Container {
    fn with(files: &[(&str, &str)]) -> Container {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        Container(root)
    }

    /// `variables` has words of the form NAME=value.
    fn read(&self, variables: &str) -> Result<Settings, String> {
        let all = format!("WEIR_CONTAINER=true WEIR_LOG_DIRS=/var/lib/weir HOSTNAME=box {variables}");
        let pairs = all.split_whitespace().map(|word| word.split_once('=').unwrap());
        let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Settings::read_under(self.0.path(), None, environment, &[]).map_err(|error| error.to_string())
    }
}

fn read(variables: &str) -> Result<Settings, String> {
    Container::with(&[]).read(variables)
}

const FORMATTED: (&str, &str) = ("var/lib/weir/meta.properties", "cluster.id=old\n");
const THREE_VOTERS: &str = "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:7001,2@b:7002,3@c:7003";

#[test]
fn a_new_node_refuses_variables_that_would_split_the_cluster_and_a_formatted_one_warns() {
    for variable in
        ["KAFKA_ZOOKEEPER_CONNECT", "KAFKA_CFG_ZOOKEEPER_CONNECT", "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND"]
    {
        let variables = format!("KAFKA_BROKER_ID=2 {variable}=x");
        let why = read(&variables).unwrap_err();
        assert!(why.contains(variable) && why.contains("controller.quorum.voters"), "{why}");
        assert_eq!(Container::with(&[FORMATTED]).read(&variables).unwrap().notes, [why]);
        assert!(read(&format!("{variables} {THREE_VOTERS}")).is_ok());
    }
}

#[test]
fn the_cluster_id_of_an_image_applies_to_new_nodes() {
    for variable in ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"] {
        let new = read(&format!("{variable}=new")).unwrap();
        assert_eq!((new.values["cluster.id"].as_str(), new.notes.len()), ("new", 0));
        let old = Container::with(&[FORMATTED]).read(&format!("{variable}=new")).unwrap();
        assert!(
            !old.values.contains_key("cluster.id") && old.notes[0].contains("cluster old"),
            "{:?}",
            old.notes
        );
    }
    assert_eq!(read(THREE_VOTERS).unwrap().values["cluster.id"], "5L6g3nShT-eMCtK--X86sw");
    let obstacle = |variables: &str| read(variables).unwrap().first_start.unwrap().obstacle.unwrap();
    assert!(obstacle(&THREE_VOTERS.replace("KAFKA_", "KAFKA_CFG_")).contains("CLUSTER_ID"));
    let dynamic = "CLUSTER_ID=new KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=a:1";
    assert!(obstacle(dynamic).contains("KAFKA_INITIAL_CONTROLLERS"));
    let first = read(&format!("{dynamic} KAFKA_INITIAL_CONTROLLERS=list")).unwrap().first_start.unwrap();
    assert_eq!(first.initial_controllers.as_deref(), Some("list"));
}

#[test]
fn listeners_follow_the_advertised_ones_and_include_the_controller() {
    let advertised = "KAFKA_ADVERTISED_LISTENERS=IN://kafka:9093,OUT://localhost:19092";
    let alone =
        read(&format!("{advertised} KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=IN:PLAINTEXT,OUT:PLAINTEXT"))
            .unwrap();
    assert_eq!(alone.values["listeners"], "IN://:9093,OUT://:19092,CONTROLLER://127.0.0.1:9094");
    assert_eq!(
        alone.values["listener.security.protocol.map"],
        "IN:PLAINTEXT,OUT:PLAINTEXT,CONTROLLER:PLAINTEXT"
    );
    let voter = read(&format!("{advertised} {THREE_VOTERS} KAFKA_NODE_ID=2")).unwrap();
    assert_eq!(voter.values["listeners"], "IN://:9093,OUT://:19092,CONTROLLER://:7002");
    let broker = read(&format!("{advertised} {THREE_VOTERS} KAFKA_PROCESS_ROLES=broker")).unwrap();
    assert_eq!(broker.values["listeners"], "IN://:9093,OUT://:19092");
    for prefix in ["WEIR", "KAFKA_CFG"] {
        let published = read(&format!("{prefix}_ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092")).unwrap();
        assert_eq!(published.values.get("listeners"), None, "the default port is kept");
    }
}

#[test]
fn a_listener_without_a_host_is_advertised_with_the_host_name() {
    let explicit = read("KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://:9092").unwrap();
    assert_eq!(explicit.values["advertised.listeners"], "PLAINTEXT://box:9092");
    let without_variable = Container::with(&[("proc/sys/kernel/hostname", "own\n")])
        .read("HOSTNAME= KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://:9092");
    assert_eq!(without_variable.unwrap().values["advertised.listeners"], "PLAINTEXT://own:9092");
    let of_cluster =
        read(&format!("{THREE_VOTERS} KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:7001")).unwrap();
    assert_eq!(of_cluster.values["advertised.listeners"], "PLAINTEXT://box:9092");
}

#[test]
fn data_goes_to_the_volume_that_was_mounted_for_kafka() {
    let dirs = |files: &[(&str, &str)], variables| {
        Container::with(files).read(variables).unwrap().values["log.dirs"].clone()
    };
    assert_eq!(dirs(&[("data/x", "")], "KAFKA_LOG_DIRS=/data/logs"), "/data/logs");
    assert_eq!(dirs(&[("bitnami/x", "")], ""), "/bitnami/kafka/data");
    assert_eq!(dirs(&[("tmp/x", "")], "KAFKA_LOG_DIRS=/tmp/logs"), "/var/lib/weir");
    assert_eq!(dirs(&[("data/x", ""), FORMATTED], "KAFKA_LOG_DIRS=/data"), "/var/lib/weir");
}

#[test]
fn the_data_directory_of_a_given_config_file_is_used_or_a_note_says_why_not() {
    let read = |files: &[(&str, &str)], config: &str| {
        let container = Container::with(&[files, &[("own.properties", config)]].concat());
        let root = container.0.path();
        let variables = [("WEIR_CONTAINER", "true"), ("WEIR_LOG_DIRS", "/var/lib/weir")];
        let environment = variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        let settings =
            Settings::read_under(root, Some(&root.join("own.properties")), environment, &[]).unwrap();
        format!("{} with {} notes", settings.values["log.dirs"], settings.notes.len())
    };
    let volume = ("data/x", "");
    assert_eq!(read(&[volume], "log.dirs=/data"), "/data with 0 notes");
    assert_eq!(read(&[volume], "log.dir=/data"), "/data with 0 notes");
    assert_eq!(read(&[], "log.dirs=/data"), "/var/lib/weir with 1 notes");
    assert_eq!(read(&[volume, FORMATTED], "log.dirs=/data"), "/var/lib/weir with 1 notes");
    assert_eq!(read(&[("bitnami/x", "")], "node.id=1"), "/var/lib/weir with 0 notes");
}

#[test]
fn a_mounted_config_file_is_read_and_variables_override_it() {
    let container =
        Container::with(&[("mnt/shared/config/server.properties", "num.partitions=4\nnode.id=5\n")]);
    let values = container.read("KAFKA_NODE_ID=6").unwrap().values;
    assert_eq!((values["num.partitions"].as_str(), values["node.id"].as_str()), ("4", "6"));
}

#[test]
fn key_stores_and_their_passwords_are_read_from_the_secrets_directory() {
    let variables = "KAFKA_ADVERTISED_LISTENERS=SSL://a:1 KAFKA_SSL_KEYSTORE_FILENAME=own.jks KAFKA_SSL_KEYSTORE_CREDENTIALS=word";
    let container = Container::with(&[("etc/kafka/secrets/word", "${file:a:b}\n")]);
    let settings = container.read(variables).unwrap();
    assert!(settings.values["ssl.keystore.location"].ends_with("/etc/kafka/secrets/own.jks"));
    assert_eq!((settings.values["ssl.keystore.password"].as_str(), settings.notes.len()), ("${file:a:b}", 0));
    assert!(read(variables).unwrap_err().starts_with("KAFKA_SSL_KEYSTORE_CREDENTIALS: cannot read"));
}

#[test]
fn bitnami_requires_client_certificates_by_default() {
    let variables = "KAFKA_CFG_LISTENERS=SSL://:1 KAFKA_CERTIFICATE_PASSWORD=word";
    let container = Container::with(&[("opt/bitnami/kafka/config/certs/kafka.keystore.jks", "")]);
    let values = container.read(variables).unwrap().values;
    assert!(values["ssl.truststore.location"].ends_with("certs/kafka.truststore.jks"));
    assert_eq!(
        (values["ssl.client.auth"].as_str(), values["ssl.keystore.password"].as_str()),
        ("required", "word")
    );
    assert!(read(variables).unwrap_err().contains("mount kafka.keystore.jks"));
}

#[test]
fn a_listener_gets_its_section_of_the_jaas_file() {
    let file = "KafkaServer { a.ScramLoginModule required; a.PlainLoginModule required user_a=\"1\"; };\n\
                in.KafkaServer { a.PlainLoginModule required user_b=\"2\"; };";
    let variables = "KAFKA_LISTENERS=IN://:1,OUT://:2 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=IN:SASL_PLAINTEXT,OUT:SASL_PLAINTEXT \
                     KAFKA_SASL_ENABLED_MECHANISMS=PLAIN KAFKA_OPTS=-Djava.security.auth.login.config=/etc/jaas.conf";
    let values = Container::with(&[("etc/jaas.conf", file)]).read(variables).unwrap().values;
    assert_eq!(
        values["listener.name.out.plain.sasl.jaas.config"],
        "a.PlainLoginModule required user_a=\"1\";"
    );
    assert_eq!(
        values["listener.name.in.plain.sasl.jaas.config"],
        "a.PlainLoginModule required user_b=\"2\";"
    );
    assert!(read(variables).unwrap_err().starts_with("KAFKA_OPTS: cannot read"));
}

#[test]
fn clients_of_bitnami_are_not_users_of_the_controller_and_passwords_have_no_default() {
    let variables = "KAFKA_CFG_LISTENERS=OUT://:1,CONTROLLER://:2 KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN \
                     KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=OUT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT \
                     KAFKA_CLIENT_USERS=ann,bob KAFKA_CLIENT_PASSWORDS=a\"1,b2";
    assert!(read(variables).unwrap_err().contains("set KAFKA_CONTROLLER_PASSWORD"));
    let settings = read(&format!("{variables} KAFKA_CONTROLLER_PASSWORD=c3")).unwrap();
    let options = |listener: &str| {
        let module = &settings.values[&format!("listener.name.{listener}.plain.sasl.jaas.config")];
        module.split_once(" required ").unwrap().1
    };
    assert_eq!(options("out"), r#""user_ann"="a\"1" "user_bob"="b2";"#);
    assert_eq!(
        options("controller"),
        r#"username="controller_user" password="c3" "user_controller_user"="c3";"#
    );
    assert_eq!(settings.first_start.as_ref().unwrap().scram_users.len(), 4);
    assert_eq!(settings.notes, [""; 0]);
}

#[test]
fn setting_variables_of_other_images_are_distinguished_from_script_variables() {
    for (variable, name) in [
        ("KAFKA_LISTENERS", "listeners"),
        ("KAFKA_CFG_LISTENERS", "listeners"),
        ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "listener.name.sasl_ssl.ssl.client.auth"),
        (
            "KAFKA_LISTENER_NAME_INTERNAL_SSL_KEYSTORE_LOCATION",
            "listener.name.internal.ssl.keystore.location",
        ),
    ] {
        assert_eq!(setting_of_kafkas(variable).as_deref(), Some(name));
    }
    for other in ["KAFKA_HEAP_OPTS", "KAFKA_OPTS", "KAFKA_HOME", "KAFKA_JMX_PORT", "KAFKA_", "WEIR_LISTENERS"]
    {
        assert_eq!(setting_of_kafkas(other), None, "{other}");
    }
}

const OWN_KEY: &str = "KAFKA_CFG_LISTENERS=SSL://:1 KAFKA_CFG_SSL_KEYSTORE_LOCATION=/own.jks";

#[test]
fn bitnami_requires_client_certificates_also_with_a_key_store_of_the_operator() {
    let own = format!("{OWN_KEY} KAFKA_CFG_SSL_TRUSTSTORE_LOCATION=/trusted.jks");
    for (variable, name, expected) in [
        ("", "ssl.client.auth", "required"),
        ("KAFKA_TLS_CLIENT_AUTH=required", "ssl.client.auth", "required"),
        ("KAFKA_TLS_CLIENT_AUTH=none", "ssl.client.auth", "none"),
        ("KAFKA_TLS_SSL_CLIENT_AUTH=requested", "listener.name.ssl.ssl.client.auth", "requested"),
        ("KAFKA_CERTIFICATE_PASSWORD=word", "ssl.keystore.password", "word"),
        ("", "ssl.keystore.location", "/own.jks"),
    ] {
        for container in [Container::with(&[]), Container::with(&[FORMATTED])] {
            let settings = container.read(&format!("{own} {variable}")).unwrap();
            assert_eq!((settings.values[name].as_str(), settings.notes), (expected, vec![]), "{variable}");
        }
    }
    let both = format!("{own} KAFKA_TLS_CLIENT_AUTH=required KAFKA_CFG_SSL_CLIENT_AUTH=none");
    assert!(read(&both).unwrap_err().contains("conflicts with ssl.client.auth=none"));
}

#[test]
fn the_mounted_stores_of_bitnami_complete_those_of_the_operator() {
    let container = Container::with(&[
        ("bitnami/kafka/config/certs/kafka.keystore.jks", ""),
        ("bitnami/kafka/config/certs/kafka.truststore.jks", ""),
    ]);
    let values = container.read(OWN_KEY).unwrap().values;
    assert!(values["ssl.truststore.location"].ends_with("certs/kafka.truststore.jks"));
    let one_of_two = "KAFKA_CFG_LISTENERS=A://:1,B://:2 KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=A:SSL,B:SSL \
                      KAFKA_CFG_LISTENER_NAME_A_SSL_KEYSTORE_LOCATION=/own.jks";
    let values = container.read(one_of_two).unwrap().values;
    assert_eq!(values["listener.name.a.ssl.keystore.location"], "/own.jks");
    assert!(values["listener.name.b.ssl.keystore.location"].ends_with("kafka.keystore.jks"));

    assert_eq!(read(OWN_KEY).unwrap().values["ssl.client.auth"], "required");
    let formatted = Container::with(&[FORMATTED]).read(OWN_KEY).unwrap();
    assert!(
        !formatted.values.contains_key("ssl.client.auth") && formatted.notes[0].contains("no truststore")
    );
}

#[test]
fn system_properties_in_a_jaas_file_are_expanded() {
    let file = r#"KafkaServer { a.PlainLoginModule required user_a="<${a.pw}${/}${b}>" user_b="${{b}}${"; };
                  Client { a.Other required password="${unused}"; };"#;
    let variables = "KAFKA_LISTENERS=SASL_PLAINTEXT://:1 KAFKA_SASL_ENABLED_MECHANISMS=PLAIN \
                     EXTRA_ARGS=-Djava.security.auth.login.config=/jaas JAVA_TOOL_OPTIONS=-Db='2'";
    for files in [&[("jaas", file)][..], &[("jaas", file), FORMATTED]] {
        let container = Container::with(files);
        let values = container.read(&format!(r#"{variables} KAFKA_OPTS=-Da.pw=x="\${{b}}"#)).unwrap().values;
        assert_eq!(
            values["listener.name.sasl_plaintext.plain.sasl.jaas.config"],
            r#"a.PlainLoginModule required user_a="<x=\"\\${b}/2>" user_b="${{b}}${";"#
        );
        assert!(container.read(variables).unwrap_err().ends_with("add -Da.pw=VALUE to KAFKA_OPTS"));
    }
}

#[test]
fn variables_define_config_providers() {
    let container = Container::with(&[("values", "rack=north\n")]);
    for prefix in ["KAFKA", "KAFKA_CFG"] {
        let variables = format!(
            "{prefix}_CONFIG_PROVIDERS=f {prefix}_BROKER_RACK=${{f:{}/values:rack}} \
             {prefix}_CONFIG_PROVIDERS_F_CLASS=org.apache.kafka.common.config.provider.FileConfigProvider",
            container.0.path().display()
        );
        let settings = container.read(&variables).unwrap();
        assert_eq!((settings.values["broker.rack"].as_str(), settings.notes), ("north", vec![]));
    }
}

#[test]
fn ignored_variables_are_named_except_those_of_kubernetes_services() {
    let of_services = "KAFKA_PORT=tcp://10.0.0.1:9092 KAFKA_SERVICE_HOST=10.0.0.1 KAFKA_SERVICE_PORT=9092 \
                       KAFKA_UI_SERVICE_PORT_HTTP=80 KAFKA_PORT_9092_TCP=tcp://10.0.0.1:9092 KAFKA_0_PORT_9092_TCP_PORT=9092";
    assert_eq!(read(of_services).unwrap().notes, [""; 0]);
    for name in ["KAFKA_ADVERTISED_PORT", "KAFKA_JMX_PORT", "KAFKA_PORT", "KAFKA_MY_SERVICE_NAME"] {
        let notes = read(&format!("{name}=1")).unwrap().notes;
        assert_eq!(notes, [format!("{name} is ignored: it is not a broker setting")]);
    }
}
