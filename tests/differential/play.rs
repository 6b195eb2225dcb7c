//! Runs scenarios against one node and records its responses.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use protocol::schema::{Kind, Message, Struct};
use protocol::{ApiKey, value};
use serde_json::{Value as Json, json};
use tests::process::Server;
use tests::wait::Wait;

use crate::differential::connection::{Connection, LOGGED_IN, Response, body_bytes};
use crate::differential::files;
use crate::differential::mask::Ids;
use crate::differential::member::Member;
use crate::differential::scenario::{Action, Process, Scenario, Step, Waits};
use crate::differential::text::{self, Names, resolve};

/// How long and how often a step with `until` repeats its request.
const UNTIL: Wait = Wait::up_to(Duration::from_secs(45)).every_ms(30);

/// Where a node listens.
#[derive(Clone, Copy)]
pub struct Ports {
    pub broker: u16,
    pub controller: u16,
    /// Where clients have to log in, if anywhere.
    pub log_in: Option<u16>,
}

/// What is played against: one node, or several.
#[derive(Clone)]
pub struct Side {
    pub name: &'static str,
    /// Of node 1, 2, ...
    pub ports: Vec<Ports>,
    /// The only log directory of the first node.
    pub data: PathBuf,
    pub nodes: Arc<Mutex<Vec<Box<dyn Server>>>>,
    /// Changes the responses, by request and version, to test the suite itself.
    pub lie: Option<fn(&str, &mut Json)>,
}

impl Side {
    pub fn with_log_ins(mut self, port: u16) -> Side {
        self.ports.iter_mut().for_each(|ports| ports.log_in = Some(port));
        self
    }
}

/// The connection to the listener of the active controller.
const ACTIVE_CONTROLLER: &str = "controller";
/// On a connection whose name starts with this, the scenario performs the authentication.
const LOGS_IN: &str = "sasl";

/// For these requests a broker reads its copy of the metadata, which can be older than the controller's last response.
const READ_METADATA: [ApiKey; 3] =
    [ApiKey::Metadata, ApiKey::DescribeCluster, ApiKey::DescribeTopicPartitions];

/// Begins the outcome of a request that cannot be written: a name that it needs was bound to nothing.
pub const NOT_SENT: &str = "not sent: ";

/// What a step brought, masked.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    pub line: usize,
    /// E.g. `Fetch 17`.
    pub what: String,
    /// The response, or the text `closed`, `silent` or [`NOT_SENT`].
    pub response: Json,
}

/// Plays one scenario to its end.
pub fn play(side: &Side, scenario: &Scenario) -> Vec<Outcome> {
    let mut player = Player::new(side, scenario);
    for step in &scenario.steps {
        player.step(step);
    }
    player.outcomes
}

struct Player<'a> {
    side: &'a Side,
    scenario: &'a Scenario,
    names: Names,
    ids: Ids,
    connections: BTreeMap<String, Connection>,
    members: BTreeMap<String, Member>,
    outcomes: Vec<Outcome>,
}

impl Player<'_> {
    fn new<'a>(side: &'a Side, scenario: &'a Scenario) -> Player<'a> {
        let name = Json::from(scenario.name.as_str());
        let mut names: Names = [("t".to_owned(), name.clone()), ("g".to_owned(), name)].into();
        if let Some(version) = scenario.version {
            names.insert("v".to_owned(), Json::from(version));
        }
        Player {
            side,
            scenario,
            names,
            ids: Ids::of(side.ports.len()),
            connections: BTreeMap::new(),
            members: BTreeMap::new(),
            outcomes: Vec::new(),
        }
    }

    fn step(&mut self, step: &Step) {
        match &step.action {
            Action::Request { key, versions, body, waits } => {
                if self.side.ports.len() > 1 && step.until.is_empty() && READ_METADATA.contains(key) {
                    self.await_metadata(&step.connection);
                }
                let all = key.stable_versions();
                let looped = self.scenario.version.unwrap_or(i16::MAX).clamp(*all.start(), *all.end());
                let versions = if versions.is_empty() { vec![looped] } else { versions.clone() };
                for version in &versions {
                    self.names.insert("v".to_owned(), Json::from(self.scenario.version.unwrap_or(*version)));
                    let prune = versions.len() > 1 || self.scenario.version.is_some() || step.call.is_some();
                    self.request(step, *key, *version, body, *waits, prune);
                }
            }
            Action::Receive => {
                let pending = self.connection(&step.connection).pending();
                let (key, version) = pending.unwrap_or((ApiKey::ApiVersions, 0));
                let response = self.receive(&step.connection, key, version);
                self.take(step, key, version, &response);
            }
            Action::Raw { bytes, key, version } => {
                let connection = self.connection(&step.connection);
                connection.send_raw(bytes, *key, *version);
                let response = connection.receive();
                self.take(step, *key, *version, &response);
            }
            Action::Process { what, id } => self.process(*what, *id),
            Action::Settle { transactional_id } => {
                let request = json!({"transactionalIds": [transactional_id]});
                self.call_until(ApiKey::DescribeTransactions, 0, &request, |response| {
                    let state = response["transactionStates"][0]["transactionState"].as_str();
                    !state.is_some_and(|state| state.starts_with("Prepare"))
                });
            }
            Action::Segment { partition, batch } => {
                let batch = resolve(batch, &self.names).and_then(|batch| text::batch(&batch));
                let path = self.side.data.join(partition).join(format!("{:020}.log", 0));
                std::fs::write(path, batch.expect("the batch is valid")).expect("the partition exists");
            }
            Action::Close => drop(self.connections.remove(&step.connection)),
            Action::Topic { name, partitions, configs } => self.topic(step, name, *partitions, configs),
            Action::Files { partition } => {
                let partition = resolve(&Json::from(partition.as_str()), &self.names);
                let partition = partition.expect("a name of this scenario");
                let partition = partition.as_str().expect("text");
                // Weir removes this directory shortly after it has begun to serve the compacted segments.
                let cleaning = self.side.data.join(partition).join("cleaning");
                UNTIL.try_until(|| !cleaning.exists()).ok();
                let seen = files::partition(&self.side.data, partition, &mut self.ids);
                self.note(step.line, "files".to_owned(), seen);
            }
        }
    }

    fn request(&mut self, step: &Step, key: ApiKey, version: i16, body: &Json, waits: Waits, prune: bool) {
        let mut last = None;
        let is_done = || {
            last = None;
            let frame = match self.encoded(&step.connection, key, version, body, prune) {
                Ok(frame) => frame,
                Err(why) => {
                    let why = Json::String(format!("{NOT_SENT}{why}"));
                    self.note(step.line, format!("{} {version}", key.name()), why);
                    return true;
                }
            };
            self.connection(&step.connection).send(frame, key, version, waits);
            if waits != Waits::Now {
                return true;
            }
            let response = self.receive(&step.connection, key, version);
            let json = response.json(key, version);
            let done = step.until.iter().all(|(path, wanted)| {
                let wanted = resolve(wanted, &self.names).expect("a value to wait for");
                json.as_ref().and_then(|json| at(json, path)).is_some_and(|is| is_same(is, &wanted))
            });
            let member = self.member(&step.connection);
            let is_repeated = json.as_ref().is_some_and(|response| member.fetches_again(key, response));
            last = Some((response, json));
            done && !is_repeated
        };
        // After a time-out, the comparison reports the last response.
        UNTIL.try_until(is_done).ok();
        let Some((response, json)) = last else { return };
        self.take(step, key, version, &response);
        if body["validateOnly"] != true {
            self.await_topics(key, json.as_ref());
        }
        if key == ApiKey::CreateAcls && json.is_some_and(|json| has_only_successes(&json["results"])) {
            self.await_acls(body);
        }
    }

    fn encoded(
        &mut self,
        connection: &str,
        key: ApiKey,
        version: i16,
        body: &Json,
        prune: bool,
    ) -> Result<Vec<u8>, String> {
        let message = value::of_key(key, "request").expect("every key has a request");
        let mut names = self.member(connection).names.clone();
        names.extend(self.names.clone());
        let mut json = resolve(body, &names)?;
        self.member(connection).sent(&json);
        if prune {
            leave_out(message, message.root(), &mut json, version);
        }
        let value = value::from_json(message, &json, version).map_err(|e| e.to_string())?;
        body_bytes(message, &value, version)
    }

    /// Records a response, and binds the values that the step names.
    fn take(&mut self, step: &Step, key: ApiKey, version: i16, response: &Response) {
        let json = response.json(key, version);
        for (name, path) in &step.binds {
            let part = json.as_ref().and_then(|json| at(json, path)).cloned();
            if name.ends_with('?') && !part.as_ref().is_some_and(Json::is_u64) {
                continue;
            }
            // An unexpected response fails the comparison. Later requests then contain null.
            self.names.insert(name.trim_end_matches('?').to_owned(), part.unwrap_or(Json::from("unbound")));
        }
        let masked = response.masked(key, version, &mut self.ids, &self.scenario.name);
        self.note(step.line, format!("{} {version}", key.name()), masked);
    }

    fn note(&mut self, line: usize, what: String, mut response: Json) {
        if let Some(lie) = self.side.lie {
            lie(&what, &mut response);
        }
        self.outcomes.push(Outcome { line, what, response });
    }

    fn topic(&mut self, step: &Step, name: &str, partitions: i64, configs: &Json) {
        let name = resolve(&Json::from(name), &self.names).expect("a name of this scenario");
        let configs = resolve(configs, &self.names).expect("names of this scenario");
        let configs: Vec<Json> = (configs.as_object().into_iter().flatten())
            .map(
                |(k, v)| json!({"name": k, "value": v.as_str().map_or_else(|| v.to_string(), str::to_owned)}),
            )
            .collect();
        let topic =
            json!({"name": name, "numPartitions": partitions, "replicationFactor": 1, "configs": configs});
        let created = self.call(ApiKey::CreateTopics, 7, &json!({"topics": [topic], "timeoutMs": 10000}));
        let error = created.as_ref().and_then(|json| at(json, "topics[0].errorCode")).cloned();
        self.note(step.line, "topic".to_owned(), error.unwrap_or(Json::from("no answer")));
        let partitions: Vec<Json> =
            (0..partitions).map(|p| json!({"partitionIndex": p, "timestamp": -1})).collect();
        let topics = json!([{"name": name, "partitions": partitions}]);
        self.call_until(ApiKey::ListOffsets, 7, &json!({"replicaId": -1, "topics": topics}), |offsets| {
            let all = at(offsets, "topics[0].partitions").and_then(Json::as_array);
            all.is_some_and(|all| all.iter().all(|p| p["errorCode"] == 0))
        });
        if let Some(created) = created.filter(|json| has_only_successes(&json["topics"])) {
            self.await_coordinators(&created["topics"][0]["topicId"]);
        }
    }

    /// Kafka's coordinators learn of a topic after its leader does, and the share coordinator is the last of them.
    fn await_coordinators(&mut self, topic_id: &Json) {
        let request = json!({"groupId": "$g", "topics": [{"topicId": topic_id, "partitions": [{}]}]});
        self.call_until(ApiKey::ReadShareGroupStateSummary, 0, &request, |summary| {
            summary["results"][0]["partitions"][0]["errorCode"] != 3
        });
    }

    /// Waits until the broker knows the controller's change. Kafka responds earlier, so the next step would race with it.
    fn await_topics(&mut self, key: ApiKey, response: Option<&Json>) {
        let (list, is_there) = match key {
            ApiKey::CreateTopics => ("topics", true),
            ApiKey::DeleteTopics => ("responses", false),
            _ => return,
        };
        let done = response.and_then(|json| json[list].as_array()).into_iter().flatten();
        let names = done.filter(|topic| topic["errorCode"] == 0).map(|topic| json!({"name": topic["name"]}));
        let topics: Vec<Json> = names.collect();
        if topics.is_empty() {
            return;
        }
        let request = json!({"topics": topics, "allowAutoTopicCreation": false});
        self.call_until(ApiKey::Metadata, 12, &request, |metadata| {
            let known = metadata["topics"].as_array();
            known.is_some_and(|all| all.iter().all(|topic| (topic["errorCode"] != 3) == is_there))
        });
    }

    /// Waits until the broker of a connection has all earlier changes of the metadata. It applies them in order, so the
    /// player sets a quota for an unused client id, and waits until that broker reports it.
    fn await_metadata(&mut self, connection: &str) {
        if connection == ACTIVE_CONTROLLER {
            return;
        }
        let client = format!("player-{}-{}", self.scenario.name, self.outcomes.len());
        let entity = json!([{"entityType": "client-id", "entityName": client}]);
        let ops = json!([{"key": "consumer_byte_rate", "value": 1000, "remove": false}]);
        let change = json!({"entries": [{"entity": entity, "ops": ops}]});
        let filter = json!({"components": [{"entityType": "client-id", "matchType": 0, "match": client}]});
        UNTIL.until("the controller sets a quota", || {
            self.call(ApiKey::AlterClientQuotas, 1, &change).filter(|set| has_only_successes(&set["entries"]))
        });
        let connection = format!("{}player", node_of(connection).unwrap_or(1));
        UNTIL.until("the broker reports the quota", || {
            let quotas = self.call_on(&connection, ApiKey::DescribeClientQuotas, 1, &filter);
            quotas.filter(|quotas| at(quotas, "entries[0]").is_some())
        });
    }

    /// Repeats a request until its response is as expected, or until the time-out.
    fn call_until(&mut self, key: ApiKey, version: i16, body: &Json, is_done: impl Fn(&Json) -> bool) {
        UNTIL.try_until(|| self.call(key, version, body).is_some_and(|response| is_done(&response))).ok();
    }

    /// A request of the player's own, on a connection of its own.
    fn call(&mut self, key: ApiKey, version: i16, body: &Json) -> Option<Json> {
        self.call_on("player", key, version, body)
    }

    fn call_on(&mut self, connection: &str, key: ApiKey, version: i16, body: &Json) -> Option<Json> {
        let frame = self
            .encoded(connection, key, version, body, false)
            .expect("the player's own requests are well-formed");
        let connection = self.connection(connection);
        connection.send(frame, key, version, Waits::Now);
        connection.receive().json(key, version)
    }

    fn process(&mut self, what: Process, id: usize) {
        let mut nodes = self.side.nodes.lock().expect("nobody else plays against it");
        let node = &mut nodes[id - 1];
        match what {
            Process::Stop => node.stop(),
            Process::Kill => node.kill(),
            Process::Start => node.start(),
        }
        drop(nodes);
        self.connections.retain(|name, _| node_of(name).unwrap_or(1) != id);
    }

    /// Waits until the broker judges by the entries that the controller has taken.
    fn await_acls(&mut self, request: &Json) {
        let mut all = json!({
            "resourceTypeFilter": 1, "resourceNameFilter": null, "patternTypeFilter": 1, "principalFilter": null, "hostFilter": null,
            "operation": 1, "permissionType": 1,
        });
        let wanted = resolve(&request["creations"], &self.names).expect("it was sent");
        let principal = &wanted[0]["principal"];
        if wanted.as_array().into_iter().flatten().all(|acl| acl["principal"] == *principal) {
            all["principalFilter"] = principal.clone();
        }
        let is_listed = |response: &Json, acl: &Json| {
            let resources = response["resources"].as_array().into_iter().flatten();
            let of_name = resources.filter(|of| {
                of["resourceName"] == acl["resourceName"]
                    && of["resourceType"] == acl["resourceType"]
                    && of["patternType"] == acl["resourcePatternType"]
            });
            let mut entries = of_name.filter_map(|of| of["acls"].as_array()).flatten();
            entries.any(|one| {
                ["principal", "operation", "host", "permissionType"]
                    .iter()
                    .all(|field| acl[field].is_null() || one[field] == acl[field])
            })
        };
        self.call_until(ApiKey::DescribeAcls, 3, &all, |response| {
            wanted.as_array().into_iter().flatten().all(|acl| is_listed(response, acl))
        });
    }

    /// Where a connection of this name goes: see the text of scenarios.
    fn port(&mut self, connection: &str) -> u16 {
        if connection == ACTIVE_CONTROLLER {
            let metadata = json!({"topicName": "__cluster_metadata", "partitions": [{"partitionIndex": 0}]});
            let request = json!({"topics": [metadata]});
            let leader = UNTIL.until("the quorum has a leader", || {
                let quorum = self.call(ApiKey::DescribeQuorum, 0, &request);
                let leader = quorum.as_ref().and_then(|json| at(json, "topics[0].partitions[0].leaderId"));
                leader.and_then(Json::as_u64).filter(|leader| *leader > 0)
            });
            return self.side.ports[leader as usize - 1].controller;
        }
        let ports = self.side.ports[node_of(connection).unwrap_or(1) - 1];
        match connection.starts_with(LOGGED_IN) || connection.starts_with(LOGS_IN) {
            true => ports.log_in.expect("the scenario is played where users log in"),
            false => ports.broker,
        }
    }

    fn connection(&mut self, name: &str) -> &mut Connection {
        if !self.connections.get(name).is_some_and(Connection::is_open) {
            let port = self.port(name);
            self.connections.insert(name.to_owned(), Connection::open(name, port));
        }
        self.connections.get_mut(name).expect("it is open")
    }

    fn member(&mut self, connection: &str) -> &mut Member {
        self.members.entry(connection.to_owned()).or_insert_with(|| Member::new(connection))
    }

    /// Reads the response to the oldest request of a connection.
    fn receive(&mut self, connection: &str, key: ApiKey, version: i16) -> Response {
        let response = self.connection(connection).receive();
        if let Some(json) = response.json(key, version) {
            self.member(connection).received(key, &json);
        }
        response
    }
}

fn has_only_successes(results: &Json) -> bool {
    results.as_array().is_some_and(|all| !all.is_empty() && all.iter().all(|result| result["errorCode"] == 0))
}

/// The node that a connection goes to by its name.
fn node_of(connection: &str) -> Option<usize> {
    connection.chars().next()?.to_digit(10).map(|id| id as usize)
}

/// Whether a value is the one that is waited for; of a list of nodes the order does not count.
fn is_same(value: &Json, wanted: &Json) -> bool {
    let numbers = |json: &Json| -> Option<Vec<i64>> {
        let mut numbers = json.as_array()?.iter().map(Json::as_i64).collect::<Option<Vec<i64>>>()?;
        numbers.sort_unstable();
        Some(numbers)
    };
    value == wanted || numbers(value).is_some() && numbers(value) == numbers(wanted)
}

/// Takes out the fields that a version lacks.
fn leave_out(message: &'static Message, s: &'static Struct, json: &mut Json, version: i16) {
    let Json::Object(map) = json else { return };
    for f in &s.fields {
        let name = value::field_name(&f.name);
        let is_null = map.get(&name) == Some(&Json::Null);
        if !f.versions.contains(version) || is_null && !f.nullable.contains(version) {
            map.remove(&name);
        } else if let (Some(inner), Some(field)) = (inner_struct(&f.kind), map.get_mut(&name)) {
            let inner = message.find(inner);
            match field {
                Json::Array(items) => {
                    items.iter_mut().for_each(|item| leave_out(message, inner, item, version))
                }
                one => leave_out(message, inner, one, version),
            }
        }
    }
}

/// The struct that a field holds, one or many.
fn inner_struct(kind: &Kind) -> Option<&str> {
    match kind {
        Kind::Struct(name) => Some(name),
        Kind::Array(element) => inner_struct(element),
        _ => None,
    }
}

/// The part of a response at a path such as `topics[0].errorCode`.
pub fn at<'a>(json: &'a Json, path: &str) -> Option<&'a Json> {
    let pointer: String =
        path.split(['.', '[', ']']).filter(|p| !p.is_empty()).map(|p| format!("/{p}")).collect();
    json.pointer(&pointer)
}
