//! `weir schema import`.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tests::wait::WAIT;

use super::{AGE, ORDER, Registry, STATE, USER, user_with};

/// A registry with gaps in its ids and versions, deleted versions, a context, references, rules and configs.
fn source() -> Registry {
    let weir = Registry::start(&[]);
    for schema in [USER.to_owned(), user_with(AGE), user_with(&AGE.replace("age", "size"))] {
        weir.register("u-value", "avro", &schema);
    }
    weir.out("schema delete u-value --version 1 --permanent");
    weir.out("schema delete u-value --version 2");
    for context in ["", ":.c:"] {
        weir.register(&format!("{context}z/state.proto"), "protobuf", STATE);
        weir.register(&format!("{context}a-value --reference state.proto=z/state.proto"), "protobuf", ORDER);
    }
    weir.out("schema delete :.c:a-value");
    weir.out("schema delete :.c:z/state.proto");
    let rules = json!({"domainRules": [{"name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "true"}]});
    let contract = json!({"schemaType": "JSON", "schema": "{}", "metadata": {"properties": {"owner": "shop"}}, "ruleSet": rules});
    weir.call("POST /subjects/j/versions", &contract);
    weir.call(
        "PUT /config/j",
        &json!({"compatibility": "NONE", "defaultMetadata": {"properties": {"a": "b"}}}),
    );
    weir.out("schema compatibility --set FULL");
    weir.out("schema compatibility :.c: --set FORWARD");
    weir
}

fn state(weir: &Registry) -> Vec<Value> {
    let paths =
        ["/schemas?deleted=true&subjectPrefix=:*:", "/schemas?subjectPrefix=:*:", "/contexts", "/config"];
    let paths = paths.into_iter().chain(["/config/j", "/config/:.c:"]);
    paths.map(|path| weir.call(&format!("GET {path}"), &Value::Null)).collect()
}

/// Forwards requests to a port, and records them. From the request `last` on, it closes all connections.
pub(super) fn proxy(port: u16, last: &'static str) -> (String, Arc<Mutex<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (url, requests) =
        (format!("http://{}", listener.local_addr().unwrap()), Arc::<Mutex<String>>::default());
    let seen = Arc::clone(&requests);
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let (mut server, seen) = (TcpStream::connect(("127.0.0.1", port)).unwrap(), Arc::clone(&seen));
            let (mut responses, mut to_client) = (server.try_clone().unwrap(), client.try_clone().unwrap());
            std::thread::spawn(move || std::io::copy(&mut responses, &mut to_client));
            std::thread::spawn(move || {
                let mut buffer = [0; 8192];
                while let Ok(count @ 1..) = client.read(&mut buffer) {
                    let mut seen = seen.lock().unwrap();
                    seen.push_str(&String::from_utf8_lossy(&buffer[..count]));
                    if seen.contains(last) || server.write_all(&buffer[..count]).is_err() {
                        break;
                    }
                }
                for stream in [client, server] {
                    stream.shutdown(Shutdown::Both).ok();
                }
            });
        }
    });
    (url, requests)
}

#[test]
fn an_interrupted_import_resumes_copies_everything_and_restores_the_mode() {
    let (source, target) = (source(), Registry::start(&[]));
    let import = format!("schema import {}", source.url());
    target.out("schema mode --set READONLY");
    assert_eq!(target.json(&format!("{import} --dry-run"))["new_versions"], 7);
    assert_eq!(target.out("schema list"), "");

    let (broken, _) = proxy(target.port, "POST /subjects/a-value/");
    target.fails(&format!("{import} --registry {broken}"), "", "run the command again");
    assert_eq!(target.json("schema mode")[0]["mode"], "IMPORT");

    let (watched, requests) = proxy(source.port, "POST ");
    let kafka =
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=ann\nsasl.password=secret\n";
    target.write("kafka.properties", kafka);
    let files = "--command-config kafka.properties --source-config kafka.properties";
    let resumed = target.json(&format!("schema import {watched} {files}"));
    assert!(matches!(resumed["new_versions"].as_u64(), Some(1..=2)), "{resumed}");
    assert!(!requests.lock().unwrap().to_lowercase().contains("authorization"));
    assert_eq!(state(&target), state(&source));
    assert_eq!(state(&target)[0].as_array().unwrap().len(), 7);
    assert_eq!(target.json("schema mode")[0]["mode"], "READONLY");
    for scope in [":.c:", "__weir_import", ":.c:__weir_import"] {
        assert_eq!(target.json(&format!("schema mode {scope}"))[0]["inherited"], true, "{scope}");
    }

    let again = target.json(&import);
    assert_eq!([&again["new_versions"], &again["soft_deletions"], &again["changed_configs"]], [0, 0, 0]);
    target.out("schema mode --set READWRITE");
    assert_eq!(target.register("new", "avro", "\"long\"")["id"], 7);
}

#[test]
fn conflicts_are_named_before_anything_is_written() {
    let (source, target) = (source(), Registry::start(&[]));
    target.register("j", "avro", "\"int\"");
    target.register("own", "avro", "\"long\"");
    let before = target.out("topic offsets _schemas");
    let refused = target.fails(&format!("schema import {}", source.url()), "", "because of 2 conflicts");
    for conflict in [
        "its id is 6 in the source and 1 in the target",
        "its id 2 belongs to another schema, of own version 1",
    ] {
        assert!(refused.out.contains(conflict), "{refused:?}");
    }
    assert_eq!(target.out("topic offsets _schemas"), before);

    for subject in ["j", "own"] {
        target.out(&format!("schema delete {subject} --permanent"));
    }
    target.out("schema mode own --set IMPORT");
    target.call("POST /subjects/own/versions", &json!({"schema": "\"int\"", "id": 100, "version": 1}));
    let imported = target.run(&format!("schema import {}", source.url()), "");
    assert!(imported.code == 0 && imported.err.contains("the global config was not copied"), "{imported:?}");
    assert_eq!(target.json("schema compatibility own")[0]["level"], "BACKWARD");
    assert_eq!(target.json("schema mode")[0]["mode"], "READWRITE");
}

#[test]
fn a_subject_with_an_alias_keeps_its_own_versions() {
    let (source, target) = (Registry::start(&[]), Registry::start(&[]));
    source.register("old", "avro", "\"int\"");
    source.register("old", "avro", "\"long\"");
    source.register("older", "avro", "\"string\"");
    source.call("PUT /config/old", &json!({"alias": "older"}));
    target.out(&format!("schema import {}", source.url()));
    assert_eq!(target.call("GET /schemas", &Value::Null), source.call("GET /schemas", &Value::Null));
    assert_eq!(target.call("GET /schemas/ids/2", &Value::Null)["schema"], "\"long\"");
}

#[test]
fn aliases_and_modes_are_copied_and_do_not_block_the_next_run() {
    let (source, target) = (Registry::start(&[]), Registry::start(&[]));
    let import = format!("schema import {}", source.url());
    for subject in ["locked", "plain", ":.c:s"] {
        source.register(subject, "avro", USER);
    }
    source.call("PUT /config/old", &json!({"alias": "plain", "normalize": true}));
    source.call("PUT /config/:.empty:old", &json!({"alias": ":.:plain"}));
    for arguments in ["locked --set READONLY", ":.c: --set READONLY_OVERRIDE", "--set READONLY"] {
        source.out(&format!("schema mode {arguments}"));
    }
    let imported = target.run(&import, "");
    assert!(
        imported.code == 0 && imported.err.contains("global mode READONLY was not copied"),
        "{imported:?}"
    );
    let assert_copied = || {
        for path in
            ["/config/old", "/subjects/:.empty:old/versions/1", "/mode/locked", "/mode/:.c:", "/schemas"]
        {
            let [from, to] = [&source, &target].map(|it| it.call(&format!("GET {path}"), &Value::Null));
            assert_eq!(from, to, "{path}");
        }
        let plain = json!({"subject": "plain", "mode": "READWRITE", "inherited": true});
        assert_eq!(target.json("schema mode plain")[0], plain);
    };
    assert_copied();
    let again = target.json(&import);
    assert_eq!([&again["changed_configs"], &again["changed_modes"], &again["reserved_ids"]], [0, 0, 0]);

    source.out("schema mode locked --set READWRITE");
    source.register("locked", "avro", &user_with(AGE));
    let refused = target.fails(&import, "", "because of 1 conflict");
    assert!(refused.out.contains("it has the mode READONLY in the target"), "{refused:?}");
    source.out("schema mode locked --set READONLY");
    assert_eq!(target.json(&import)["new_versions"], 1);
    assert_copied();

    target.register("own", "avro", "\"int\"");
    source.out("schema mode --set READWRITE");
    source.call("PUT /config/own", &json!({"alias": "plain"}));
    assert!(target.fails(&import, "", "1 conflict").out.contains("it is an alias in the source"));
}

#[test]
fn permanently_deleted_ids_stay_unused_also_after_an_interruption() {
    let (source, mut target) = (Registry::start(&[]), Registry::start(&[]));
    for context in ["", ":.c:"] {
        source.register(&format!("{context}s"), "avro", USER);
        source.register(&format!("{context}gone"), "avro", "\"int\"");
        source.out(&format!("schema delete {context}gone --permanent"));
    }
    let import = format!("schema import {}", source.url());
    assert_eq!(target.json(&format!("{import} --dry-run"))["reserved_ids"], 2);
    let (broken, _) = proxy(target.port, "permanent=true");
    target.fails(&format!("{import} --registry {broken}"), "", "cannot reserve the ids");
    target.out(&import);
    assert_eq!(target.out("schema list --deleted"), source.out("schema list --deleted"));
    assert_eq!(target.json(&import)["reserved_ids"], 0);

    target.node.kill();
    target.node.launch();
    WAIT.until("the registry responds", || target.run("schema list", "").code == 0);
    target.fails("schema show --id 2", "", "40403");
    for subject in ["new", ":.c:new"] {
        assert_eq!(target.register(subject, "avro", "\"long\"")["id"], 3, "{subject}");
    }
}
