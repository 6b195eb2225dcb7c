//! Concurrent registrations on three nodes, while the leaders of `_schemas` are killed.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use tests::wait::{LONG_WAIT, WAIT};

use crate::registry::records::SCHEMAS;
use crate::registry::support::{self, Api, avro, avro_record};

const REGISTRATIONS: usize = 1_000;
const CLIENTS: usize = 12;
const SETTINGS: &[&str] = &[
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "broker.session.timeout.ms=2000",
    "broker.heartbeat.interval.ms=300",
];

/// Two neighbours share a schema, and each subject has ten versions.
fn subject_and_schema(number: usize) -> (String, String) {
    let field = format!(r#"{{"name":"f{}","type":"int","default":0}}"#, number / 2);
    (format!("s{}", number % 100), avro_record("R", &field))
}

/// Retries on the next node, as a client with several URLs does. Then every node that responds must serve the id.
fn register(apis: &[Api], number: usize) -> i32 {
    let (subject, schema) = subject_and_schema(number);
    let (path, body) = (format!("/subjects/{subject}/versions"), avro(&schema).to_string());
    let mut targets = apis.iter().cycle().skip(number % apis.len());
    let id = LONG_WAIT.until("a node registers the schema", || {
        match targets.next().unwrap().try_send("POST", &path, body.as_bytes()) {
            Ok(reply) if reply.status < 500 => Ok(reply.id()),
            failed => Err(format!("{failed:?}")),
        }
    });
    for api in apis {
        let reply = api.try_send("GET", &format!("/schemas/ids/{id}"), b"");
        if let Some(reply) = reply.ok().filter(|reply| reply.status < 500) {
            assert_eq!(reply.ok()["schema"], schema, "id {id}");
        }
    }
    id
}

#[test]
fn killed_leaders_lose_no_registration_and_no_id_is_given_twice() {
    let (mut nodes, apis) = support::cluster(3, SETTINGS);
    let (next, ids) = (AtomicUsize::new(1), Mutex::new(BTreeMap::from([(0, register(&apis, 0))])));
    std::thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                for number in numbers.take_while(|number| *number < REGISTRATIONS) {
                    let id = register(&apis, number);
                    ids.lock().unwrap().insert(number, id);
                }
            });
        }
        for progress in [100, 500] {
            LONG_WAIT.every_ms(5).until("clients make progress", || next.load(Ordering::Relaxed) >= progress);
            let (leader, _) =
                nodes[0].wait_for_leader(SCHEMAS, "all replicas are in sync", |(_, isr)| isr == 3);
            let leader = nodes.iter_mut().find(|node| node.id() == leader).unwrap();
            leader.kill();
            let resumed = (next.load(Ordering::Relaxed) + 3 * CLIENTS).min(REGISTRATIONS);
            WAIT.every_ms(5).until("another node leads", || next.load(Ordering::Relaxed) >= resumed);
            leader.launch();
        }
    });
    let ids = ids.into_inner().unwrap();
    let mut expected: Vec<_> =
        ids.iter().map(|(number, id)| (i64::from(*id), subject_and_schema(*number))).collect();
    expected.sort();
    assert!((0..REGISTRATIONS).all(|number| ids[&number] == ids[&(number ^ 1)]), "equal schemas share an id");
    assert_eq!(ids.values().collect::<std::collections::BTreeSet<_>>().len(), REGISTRATIONS / 2);
    for api in &apis {
        api.wait_until_ready();
        let all = api.get("/schemas?limit=-1").ok();
        let text = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
        let all = all.as_array().unwrap().iter();
        let mut found: Vec<_> = all
            .map(|one| (one["id"].as_i64().unwrap(), (text(&one["subject"]), text(&one["schema"]))))
            .collect();
        found.sort();
        assert!(found == expected, "{} versions instead of {}", found.len(), expected.len());
    }
}
