//! Registers and deletes schemas on all brokers of the simulated cluster, during crashes and network partitions.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ::registry::{Registry, Threads};
use bytes::Bytes;
use host::Host;
use operations::BrokerServer;
use serde_json::{Value, json};
use tests::sim::{Broken, Cluster, Layout, seeds};
use wire::Principal;

use crate::service_faults::inject_fault;

const LIMIT: Duration = Duration::from_secs(600);

/// The registry of one run of a broker.
#[derive(Clone)]
struct Server {
    broker: Arc<BrokerServer>,
    registry: Arc<Registry>,
}

impl Server {
    /// Returns the status 0 if the broker crashes.
    async fn call(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let request =
            hyper::Request::builder().method(method).uri(path).body(Bytes::from(body.to_string())).unwrap();
        let call = Arc::clone(&self.registry).call(Principal::ANONYMOUS, Ipv4Addr::LOCALHOST.into(), request);
        match self.broker.host.spawn("request", call).await {
            Ok(response) => (response.status().as_u16(), serde_json::from_slice(response.body()).unwrap()),
            Err(_) => (0, Value::Null),
        }
    }
}

/// An acknowledged registration.
struct Registered {
    subject: String,
    version: i64,
    id: i64,
    text: String,
    /// A client has tried to delete the subject, and whether that was acknowledged.
    deletion: Option<bool>,
}

#[derive(Clone, Default)]
struct Shared {
    servers: Arc<Mutex<BTreeMap<i32, Server>>>,
    registered: Arc<Mutex<Vec<Registered>>>,
}

impl Shared {
    /// Lets time pass, and gives each new broker its registry.
    fn run_for(&self, cluster: &Cluster, millis: u64) {
        for _ in 0..=millis / 200 {
            let mut servers = self.servers.lock().unwrap();
            servers.retain(|id, _| cluster.live_brokers().contains_key(id));
            for (id, broker) in cluster.live_brokers() {
                let registry = || node::registry_of(&broker, Threads::OfCaller).unwrap();
                servers
                    .entry(id)
                    .or_insert_with(|| Server { registry: registry(), broker: Arc::clone(&broker) });
            }
            drop(servers);
            cluster.world.run_for(Duration::from_millis(200));
        }
    }

    async fn any_server(&self, host: &Host) -> Server {
        loop {
            let servers: Vec<Server> = self.servers.lock().unwrap().values().cloned().collect();
            if !servers.is_empty() {
                return servers[host.entropy().below(servers.len() as u64) as usize].clone();
            }
            host.clock().sleep(Duration::from_millis(100)).await;
        }
    }

    /// Clients share some subjects and some texts. They delete every fifth schema permanently.
    async fn run_client(self, host: Host, client: u64, has_faults: bool) {
        for round in 0..15 {
            let is_deleted = round % 5 == 4;
            let subject = if is_deleted {
                format!("own-{client}-{round}")
            } else {
                format!("shared-{}", host.entropy().below(3))
            };
            let doc = if round % 5 == 0 { format!("{round}") } else { format!("{round} of {client}") };
            let text = format!(r#"{{"type":"record","name":"R","doc":"{doc}","fields":[]}}"#);
            let path = format!("/subjects/{subject}/versions");
            let (status, body) =
                self.any_server(&host).await.call("POST", &path, json!({"schema": text})).await;
            assert!(status == 200 || has_faults && (status == 0 || status == 500), "{status} {body}");
            if status == 200 {
                let (id, version) = (body["id"].as_i64().unwrap(), body["version"].as_i64().unwrap());
                if !has_faults {
                    let read = self
                        .any_server(&host)
                        .await
                        .call("GET", &format!("/schemas/ids/{id}"), Value::Null)
                        .await;
                    assert_eq!(read.1["schema"], text, "every node serves an acknowledged id");
                }
                let deletion = if is_deleted { Some(self.delete(&host, &subject).await) } else { None };
                self.registered.lock().unwrap().push(Registered { subject, version, id, text, deletion });
            }
            host.clock()
                .sleep(Duration::from_millis(host.entropy().below(if has_faults { 3000 } else { 3 })))
                .await;
        }
    }

    async fn delete(&self, host: &Host, subject: &str) -> bool {
        let (server, path) = (self.any_server(host).await, format!("/subjects/{subject}"));
        server.call("DELETE", &path, Value::Null).await.0 == 200
            && server.call("DELETE", &format!("{path}?permanent=true"), Value::Null).await.0 == 200
    }

    /// Returns the number of acknowledged registrations.
    async fn check(self, seed: u64) -> usize {
        let registered = std::mem::take(&mut *self.registered.lock().unwrap());
        let (mut text_of_id, mut id_of_text) = (BTreeMap::new(), BTreeMap::new());
        for Registered { id, text, .. } in &registered {
            assert_eq!(
                *text_of_id.entry(id).or_insert(text),
                text,
                "seed {seed}: id {id} was given to two schemas"
            );
            assert_eq!(*id_of_text.entry(text).or_insert(id), id, "seed {seed}: a schema has two ids");
        }
        let servers: Vec<Server> = self.servers.lock().unwrap().values().cloned().collect();
        assert_eq!(servers.len(), 3);
        for server in servers {
            let (status, all) = server.call("GET", "/schemas", Value::Null).await;
            assert_eq!(status, 200, "seed {seed}: {all}");
            for Registered { subject, version, id, text, deletion } in &registered {
                let found = all
                    .as_array()
                    .unwrap()
                    .iter()
                    .find(|it| it["subject"] == *subject && it["version"] == *version);
                let found = found.map(|it| (it["id"].as_i64().unwrap(), it["schema"].as_str().unwrap()));
                match deletion {
                    None => assert_eq!(
                        found,
                        Some((*id, text.as_str())),
                        "seed {seed}: {subject} lost version {version}"
                    ),
                    Some(true) => assert_eq!(found, None, "seed {seed}: {subject} has returned"),
                    Some(false) => {}
                }
            }
        }
        registered.len()
    }
}

fn run(seed: u64, faults: usize) -> usize {
    let layout = Layout { controllers: 3, brokers: 3, ..Layout::default() };
    let cluster = Cluster::start(seed, layout, Broken::default());
    let (shared, host) = (Shared::default(), cluster.world.host());
    shared.run_for(&cluster, 10_000);
    let clients: Vec<_> = (0..6)
        .map(|client| host.spawn("client", shared.clone().run_client(host.clone(), client, faults > 0)))
        .collect();
    (0..faults).for_each(|_| inject_fault(&cluster, &mut |millis| shared.run_for(&cluster, millis)));
    shared.run_for(&cluster, if faults > 0 { 20_000 } else { 0 });
    let checked = async move {
        for client in clients {
            client.await.unwrap();
        }
        shared.check(seed).await
    };
    cluster.world.block_on(LIMIT, checked).unwrap()
}

#[test]
fn sim_concurrent_registrations_are_readable_on_every_broker() {
    for seed in seeds::selected(4) {
        assert_eq!(run(seed, 0), 90, "seed {seed}");
    }
}

#[test]
fn sim_no_schema_id_is_lost_or_given_twice_under_faults() {
    for seed in seeds::selected(8) {
        assert!(run(seed, 6) >= 30, "seed {seed}");
    }
}
