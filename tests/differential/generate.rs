//! Generates random, well-formed requests from the schema and a seed. Each sequence (a story) uses one topic and one
//! group.
//!
//! The name of a field selects a few meaningful values (the story's topic, another topic, none; -1, 0, 1), so that
//! requests pass the first validation. `bounded` excludes requests that would harm a node or take a long time. A story
//! is a scenario, so a difference is printed as a scenario line.

use ::tests::random::Random;
use protocol::schema::{Field, Kind, Message, Struct};
use protocol::value::{self, field_name};
use protocol::{ApiKey, Uuid};
use serde_json::{Map, Value as Json, json};

use crate::differential::scenario::{Action, Scenario, read_line};
use crate::differential::{group_steps, mask, transaction_steps};

/// An id that no topic has.
const UNKNOWN_ID: &str = "AAAAAAAAAAAAAAAAAAAABQ";

/// A producer id that no broker assigns during a run.
const FOREIGN_PRODUCER: i64 = 7_000_000;

/// Ends the name of a story of a transactional producer.
const TRANSACTIONAL: &str = "-in-transactions";

/// Requests of one story.
const STORY_REQUESTS: usize = 25;

/// Not sent at random, because they wait for other clients or their responses depend on time. Scenarios send them.
const LEFT_OUT: &[ApiKey] = &[
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ShareGroupHeartbeat,
    ApiKey::ShareFetch,
    ApiKey::StreamsGroupHeartbeat,
    ApiKey::DescribeQuorum,
    ApiKey::DescribeLogDirs,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
    // Kafka's process ends at some of these.
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
];

/// `count` requests in stories, determined by the seed. With `users`, each story runs as one of that many users, who are
/// allowed some operations and denied others.
pub fn stories(seed: u64, count: usize, served: &[ApiKey], users: Option<usize>) -> Vec<Scenario> {
    let keys: Vec<ApiKey> = served.iter().copied().filter(|key| !LEFT_OUT.contains(key)).collect();
    let one = |nth: usize| {
        // The first ones are those of scenarios.
        let user = users.map(|users| format!("u{}", 10 + nth % (users - 10)));
        let seed = seed.wrapping_add(nth as u64);
        match seed % 9 {
            1 => group_story(seed, group_steps::share, user.as_deref()),
            5 => group_story(seed, group_steps::streams, user.as_deref()),
            _ => story(seed, &keys, user.as_deref()),
        }
    };
    (0..count.div_ceil(STORY_REQUESTS)).map(one).collect()
}

/// Whether this is the name of a story whose steps build on each other.
pub fn is_stateful(name: &str) -> bool {
    name.ends_with(TRANSACTIONAL) || name.ends_with(group_steps::SUFFIX)
}

/// Entries for a user, in the numbers of the protocol.
fn rights(random: &mut Random, user: &str) -> Json {
    let count = random.below(7);
    let entry = |_| {
        let (kind, names): (i64, &[&str]) = random.one_of(&[
            (2, &["$t", "$t", "*"][..]),
            (2, &["$t"]),
            (3, &["$g", "*"]),
            (4, &["kafka-cluster"]),
            (5, &["$t", "*"]),
        ]);
        json!({
            "resourceType": kind,
            "resourceName": random.one_of(names),
            "resourcePatternType": if kind == 4 { 3 } else { random.one_of(&[3, 3, 4]) },
            "principal": format!("User:{user}"),
            "host": random.one_of(&["*", "*", "*", "127.0.0.1", "10.0.0.1"]),
            "operation": random.one_of(&[2, 3, 3, 4, 4, 5, 6, 7, 8, 8, 10, 11, 12]),
            "permissionType": random.one_of(&[3, 3, 3, 3, 2]),
        })
    };
    json!((0..count).map(entry).collect::<Vec<_>>())
}

/// Every third story belongs to a transactional producer.
fn story(seed: u64, keys: &[ApiKey], user: Option<&str>) -> Scenario {
    let mut random = Random::new(seed);
    let is_transactional = seed.is_multiple_of(3);
    let mut lines = vec![if is_transactional { "begin" } else { "own-topic" }.to_owned()];
    if let Some(user) = user {
        let needed = ["type=5 operation=4", "type=2 operation=2", "type=3 operation=3"];
        lines.extend(permissions(&mut random, user, if is_transactional { &needed } else { &[] }));
    }
    let connection = user.map_or_else(String::new, |user| format!("@as-{user} "));
    let mut keys = if is_transactional { transaction_steps::KEYS } else { keys }.to_vec();
    for _ in 0..STORY_REQUESTS {
        if is_transactional && random.below(3) > 0 {
            lines.push(format!(
                "{connection}{}",
                transaction_steps::next(&mut random, seed.is_multiple_of(2))
            ));
            continue;
        }
        let key = random.one_of(&keys);
        if key == ApiKey::DeleteTopics {
            // Weir accepts the offsets of a deleted topic on purpose; a scenario shows it.
            keys.retain(|key| {
                !matches!(key, ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit | ApiKey::OffsetFetch)
            });
        }
        if matches!(key, ApiKey::CreateTopics | ApiKey::CreatePartitions | ApiKey::DeleteTopics) {
            // Kafka's coordinators learn of the change some time after the response.
            keys.retain(|key| !key.name().contains("ShareGroup"));
        }
        let versions: Vec<i16> = key.stable_versions().collect();
        let version = random.one_of(&versions);
        let message = value::of_key(key, "request").expect("every key has a request");
        let mut body =
            Maker { message, version, is_transactional, random: &mut random }.structure(message.root());
        bounded(key, version, &mut body);
        if user.is_some() && key == ApiKey::DescribeUserScramCredentials && body["users"].is_null() {
            // Kafka never responds if a user without the permission requests all of them.
            body["users"] = json!([]);
        }
        lines.push(format!("{connection}{} {version} {body}", key.name()));
        if matches!(key, ApiKey::InitProducerId | ApiKey::EndTxn) && body["transactionalId"] == "$t" {
            lines.extend(["  e? = producerEpoch", "settle $t"].map(str::to_owned));
        }
    }
    if is_transactional {
        lines.extend(transaction_steps::LAST.lines().map(str::to_owned));
    }
    scenario(seed, if is_transactional { TRANSACTIONAL } else { "" }, &lines)
}

fn group_story(seed: u64, steps: fn(&mut Random, &str, usize) -> String, user: Option<&str>) -> Scenario {
    let mut random = Random::new(seed);
    let mut lines = vec!["own-topic partitions=1".to_owned()];
    if let Some(user) = user {
        lines.extend(permissions(&mut random, user, &["type=2 operation=3", "type=3 operation=3"]));
    }
    let connection = user.map_or("a".to_owned(), |user| format!("as-{user}"));
    lines.extend(steps(&mut random, &connection, STORY_REQUESTS).lines().map(str::to_owned));
    scenario(seed, group_steps::SUFFIX, &lines)
}

/// Gives a user most of the `needed` permissions, and random other ACLs.
fn permissions(random: &mut Random, user: &str, needed: &[&str]) -> Vec<String> {
    let granted = needed.iter().filter(|_| random.below(5) > 0);
    let mut lines: Vec<String> = granted.map(|right| format!("allow user={user} {right}")).collect();
    lines.push(format!("CreateAcls 3 {}", json!({"creations": rights(random, user)})));
    lines
}

fn scenario(seed: u64, suffix: &str, lines: &[String]) -> Scenario {
    let mut steps = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        read_line(at + 1, line, &mut steps).unwrap_or_else(|e| panic!("{line}: {e}"));
    }
    // No story's name is a prefix of another's, because a story finds its resources by the prefix.
    let name = format!("{seed}-seed{suffix}");
    Scenario { file: "generated".to_owned(), name, version: None, steps }
}

/// The requests of a story before the line `end`, on which a difference may depend.
pub fn text(scenario: &Scenario, end: usize) -> String {
    let lines = (1..end).map(|at| line(scenario, at)).filter(|line| !line.is_empty());
    lines.map(|line| format!("      after {line}\n")).collect()
}

/// A request as a line of a scenario.
pub fn line(scenario: &Scenario, line: usize) -> String {
    match scenario.steps.iter().find(|step| step.line == line).map(|step| (&step.call, &step.action)) {
        Some((Some(call), _)) => call.clone(),
        Some((_, Action::Request { key, versions, body, .. })) => {
            format!("{} {} {body}", key.name(), versions[0])
        }
        _ => String::new(),
    }
}

/// Removes the parts of a request that would affect later stories, would wait, or get no response from Kafka.
fn bounded(key: ApiKey, version: i16, body: &mut Json) {
    match key {
        // Kafka creates a topic that a Metadata names in its own time: scenarios wait for it. Versions below 4 cannot forbid it.
        ApiKey::Metadata if version >= 4 => body["allowAutoTopicCreation"] = json!(false),
        ApiKey::Metadata => body["topics"] = if version == 0 { json!([]) } else { Json::Null },
        // Kafka's descriptions of configs are its own texts, which Weir does not return (broker's README, Not yet).
        ApiKey::DescribeConfigs if version >= 3 => body["includeDocumentation"] = json!(false),
        // Kafka never responds to null records. If a partition appears twice, once without a batch, Kafka reports the
        // refusal and may write the other all the same, by the order of a hash table.
        ApiKey::Produce => {
            let topics = || body["topicData"].as_array().into_iter().flatten();
            let is_one =
                topics().map(|t| t["partitionData"].as_array().map_or(0, Vec::len)).sum::<usize>() == 1;
            for topic in items(body, "topicData") {
                let Some(all) = topic.get_mut("partitionData").and_then(Json::as_array_mut) else { continue };
                all.retain(|data| data.get("records").map_or(is_one, |records| !records.is_null()));
            }
        }
        // An operation that it does not know is an exception in its controller, which resigns: what comes next finds none.
        ApiKey::IncrementalAlterConfigs => each(body, "resources", "configs", &mut |config| {
            if config.get("configOperation").is_some_and(|op| !(0..4).contains(&op.as_i64().unwrap_or(9))) {
                config["configOperation"] = json!(3);
            }
        }),
        // Kafka never responds to an AlterConfigs that has a resource twice. A scenario covers it.
        ApiKey::AlterConfigs => keep_first(body, "resources"),
        // Two partitions of the topic without an id: Kafka compares names that are null, and fails.
        ApiKey::Fetch if version >= 13 => {
            for topic in items(body, "topics") {
                if topic.get("topicId").is_none_or(|id| *id == json!(Uuid::ZERO.to_string())) {
                    topic["topicId"] = json!(UNKNOWN_ID);
                }
            }
        }
        _ => {}
    }
    bound_transactions(key, version, body);
    bound_share_groups(key, body);
    match key {
        ApiKey::UpdateFeatures => body["featureUpdates"] = json!([]),
        // Kafka shuffles the results, and ids cannot be sorted.
        ApiKey::DeleteTopics => distinct_topics(body, "topics"),
        ApiKey::UnregisterBroker => body["brokerId"] = json!(77),
        ApiKey::UnregisterController => body["controllerId"] = json!(77),
        // A request with acks=0 gets no response.
        ApiKey::Produce if body.get("acks").is_none_or(|acks| *acks == 0) => body["acks"] = json!(1),
        _ => {}
    }
}

fn bound_transactions(key: ApiKey, version: i16, body: &mut Json) {
    match key {
        // Kafka never responds to an empty list of transactions, and runs two with the same id in any order.
        ApiKey::AddPartitionsToTxn if version >= 4 => {
            let first = items(body, "transactions").next().map_or(json!({}), Json::take);
            body["transactions"] = json!([first]);
            distinct_topics(&mut body["transactions"][0], "topics");
        }
        // Kafka reports only one of two topics with the same name.
        ApiKey::AddPartitionsToTxn => distinct_topics(body, "v3AndBelowTopics"),
        // Kafka reports whichever of two markers of a producer it finishes last.
        // It never responds if a marker names a partition twice.
        ApiKey::WriteTxnMarkers => {
            body["markers"] = items(body, "markers").take(1).map(Json::take).collect();
            // A marker without a producer is an exception that fails Kafka's whole request; a scenario sends it.
            for marker in items(body, "markers") {
                for (field, valid) in [("producerId", FOREIGN_PRODUCER), ("producerEpoch", 0)] {
                    if marker.get(field).is_none_or(|value| *value == -1) {
                        marker[field] = json!(valid);
                    }
                }
            }
            let mut seen = std::collections::BTreeSet::new();
            each(body, "markers", "topics", &mut |topic| {
                let indexes = items(topic, "partitionIndexes").map(Json::take);
                topic["partitionIndexes"] = indexes.filter(|index| seen.insert(index.as_i64())).collect();
            });
        }
        _ => {}
    }
}

/// Kafka fails with an exception for empty or negative keys, and retries for long if a partition does not exist. The
/// scenario `malformed share offsets` sends such requests.
fn bound_share_groups(key: ApiKey, body: &mut Json) {
    match key {
        ApiKey::DescribeShareGroupOffsets => {
            items(body, "groups").for_each(|group| group["groupId"] = json!("$g"));
            items(body, "groups").for_each(|group| keep_first(group, "topics"));
            each(body, "groups", "topics", &mut |topic| topic["partitions"] = json!([0]));
        }
        ApiKey::AlterShareGroupOffsets => {
            keep_first(body, "topics");
            items(body, "topics").for_each(|topic| topic["partitions"] = json!([{"partitionIndex": 0}]));
        }
        // Kafka reports only one result for a key that is named twice.
        _ if key.name().contains("ShareGroupState") => {
            keep_first(body, "topics");
            items(body, "topics").for_each(|topic| keep_first(topic, "partitions"));
        }
        _ => {}
    }
}

fn keep_first(json: &mut Json, list: &str) {
    if let Some(all) = json.get_mut(list).and_then(Json::as_array_mut) {
        all.truncate(1);
    }
}

/// Removes the second of two topics with the same name.
fn distinct_topics(json: &mut Json, list: &str) {
    if let Some(topics) = json.get_mut(list).and_then(Json::as_array_mut) {
        topics.dedup_by_key(|topic| topic["name"].as_str().unwrap_or_default().to_owned());
    }
}

/// Does something with each element of a list of lists.
fn each(body: &mut Json, outer: &str, inner: &str, act: &mut dyn FnMut(&mut Json)) {
    for item in items(body, outer) {
        items(item, inner).for_each(&mut *act);
    }
}

/// The elements of a list, of which there are none where it is left out.
fn items<'a>(json: &'a mut Json, name: &str) -> impl Iterator<Item = &'a mut Json> + use<'a> {
    json.get_mut(name).and_then(Json::as_array_mut).into_iter().flatten()
}

struct Maker<'a> {
    message: &'static Message,
    version: i16,
    /// `$p` and `$e` are the id and epoch of a transactional producer.
    is_transactional: bool,
    random: &'a mut Random,
}

impl Maker<'_> {
    fn structure(&mut self, s: &'static Struct) -> Json {
        let mut map = Map::new();
        let version = self.version;
        for f in s.fields.iter().filter(|f| f.versions.contains(version) && !mask::is_weirs(f)) {
            let nullable = f.nullable.contains(version);
            let value = match self.random.below(8) {
                0 | 1 if nullable => Json::Null,
                // Left out: the default, which null may not be.
                2 if nullable || !f.defaults_to_null() => continue,
                _ => self.field(f, &f.kind),
            };
            map.insert(field_name(&f.name), value);
        }
        Json::Object(map)
    }

    fn field(&mut self, f: &'static Field, kind: &'static Kind) -> Json {
        match kind {
            Kind::Array(element) => {
                let length = self.random.one_of(&[0, 1, 1, 1, 2]);
                Json::Array((0..length).map(|_| self.field(f, element)).collect())
            }
            Kind::Struct(name) => self.structure(self.message.find(name)),
            Kind::Bool => Json::Bool(self.random.below(2) == 0),
            Kind::String => self.text(f),
            Kind::Uuid => self.random.one_of(&[
                json!("$id"),
                json!("$id"),
                json!(UNKNOWN_ID),
                json!("AAAAAAAAAAAAAAAAAAAAAA"),
            ]),
            Kind::Records => self.records(),
            Kind::Bytes => json!({"@bytes": ["abc"]}),
            Kind::Float64 => json!(1.5),
            _ => self.number(f, kind),
        }
    }

    fn text(&mut self, f: &Field) -> Json {
        let texts: &[&str] = match (f.entity.as_deref(), f.name.as_str()) {
            (Some("topicName"), _) | (_, "TopicName" | "TopicNames") => {
                &["$t", "$t", "$t", "$t-b", "$t-none", "", "a b"]
            }
            (Some("groupId"), _) | (_, "GroupId" | "GroupsNames" | "Groups" | "CoordinatorKeys") => {
                &["$g", "$g", "$g-none", ""]
            }
            (Some("transactionalId"), _) => &["$t", "$t", "$t", "$t", "$t-none", ""],
            (_, "StateFilters") => &["Empty", "Ongoing", "CompleteCommit", "CompleteAbort", "Dead", "x"],
            (_, "TransactionalIdPattern") => &["$t", "$t.+", ".*", "seed", "(", ""],
            (_, "Name") if self.message.name.contains("Config") => CONFIGS,
            (_, "ConfigurationKeys") => CONFIGS,
            (_, "Value") => &["1", "1000", "delete", "compact", "", "x"],
            // Topics and groups; "9" is a broker that is not there: this one must stay as it is.
            (_, "ResourceName") => &["$t", "$t", "$t-none", "9", ""],
            (_, "MemberId" | "GroupInstanceId") => &["", "nobody", "m-a"],
            (_, "CommittedMetadata") => &["", "note"],
            _ => &["", "x", "$t"],
        };
        json!(self.random.one_of(texts))
    }

    fn number(&mut self, f: &Field, kind: &Kind) -> Json {
        let is_producers = self.is_transactional && self.random.below(5) > 0;
        let numbers: &[i64] = match f.name.as_str() {
            "ProducerId" | "V3AndBelowProducerId" | "ProducerIdFilters" if is_producers => {
                return json!("$p");
            }
            "ProducerEpoch" | "V3AndBelowProducerEpoch" if is_producers => return json!("$e"),
            "ProducerId" | "V3AndBelowProducerId" | "ProducerIdFilters" => &[-1, FOREIGN_PRODUCER],
            // A marker with a higher epoch would block Kafka's coordinator for ever.
            "ProducerEpoch" | "CoordinatorEpoch" if self.is_transactional => &[0, 0, -1],
            "TransactionVersion" => &[0, 1, 2, 7],
            "DurationFilter" => &[-1, -1, 3_600_000],
            "MaxWaitMs" => &[0, 0, 20],
            "TimeoutMs" | "timeoutMs" => &[5000],
            "TransactionTimeoutMs" => &[900_000, 900_000, 900_001, 0],
            "MaxBytes" | "PartitionMaxBytes" => &[1_000_000, 1_000_000, 1, 0],
            "MinBytes" => &[0, 1],
            "BrokerIds" | "Replicas" => &[1, 1, 1, 9],
            "NumPartitions" => &[1, 2, -1, 0],
            "Count" => &[1, 2, 3, 4],
            "ReplicationFactor" => &[1, 1, 1, -1, 2],
            "ReplicaId" => &[-1],
            "ResourceType" => &[2, 2, 2, 16, 32, 99],
            "KeyType" => &[0, 0, 1, 9],
            "Acks" => &[1, -1, -1, 2],
            "Timestamp" => &[-1, -2, -3, -4, 0, 1000],
            "RetentionTimeMs" => &[-1],
            "SessionId" => &[0],
            "SessionEpoch" => &[-1, 0],
            "ResponsePartitionLimit" => &[2000, 1],
            _ => &[-1, 0, 0, 0, 1, 2, 7],
        };
        let number = self.random.one_of(numbers);
        let unsigned = matches!(kind, Kind::Uint16 | Kind::Uint32);
        json!(if unsigned { number.max(0) } else { number })
    }

    fn records(&mut self) -> Json {
        let values = self.random.one_of(&[json!(["a"]), json!(["a", "b", "c"])]);
        let compression = self.random.one_of(&["none", "none", "gzip", "lz4"]);
        let keys = self.random.one_of(&[json!([]), json!(["k", "k", "l"])]);
        let (pid, epoch, seq) = self.random.one_of(&[
            (-1, -1, -1),
            (-1, -1, -1),
            (FOREIGN_PRODUCER, 0, 0),
            (FOREIGN_PRODUCER, 0, 1),
        ]);
        json!({"@batch": [{
            "values": values, "keys": keys, "compression": compression, "time": {"@now": [0]},
            "pid": pid, "epoch": epoch, "seq": seq,
        }]})
    }
}

const CONFIGS: &[&str] =
    &["retention.ms", "cleanup.policy", "max.message.bytes", "interval.ms", "no.such", ""];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::differential::connection::body_bytes;
    use crate::differential::text::{Names, resolve};

    #[test]
    fn a_seed_gives_the_same_well_formed_requests_again() {
        let keys: Vec<ApiKey> = ApiKey::all().filter(|key| key.is_on_broker_listener()).collect();
        let mut names: Names = [("t", "topic"), ("g", "group"), ("id", "AAAAAAAAAAAAAAAAAAAABw")]
            .map(|(name, value)| (name.to_owned(), json!(value)))
            .into();
        names.extend([("p".to_owned(), json!(1)), ("e".to_owned(), json!(0))]);
        let of = |seed| {
            stories(seed, 500, &keys, None).iter().map(|s| (3..28).map(|n| line(s, n)).collect()).collect()
        };
        let (first, again): (Vec<Vec<String>>, Vec<Vec<String>>) = (of(7), of(7));
        assert_eq!(first, again);
        for scenario in stories(9, 2000, &keys, None) {
            for step in scenario.steps.iter().filter(|step| step.call.is_none()) {
                let Action::Request { key, versions, body, .. } = &step.action else { continue };
                let message = value::of_key(*key, "request").unwrap();
                let json = resolve(body, &names).unwrap();
                let read = value::from_json(message, &json, versions[0]);
                let read = read.unwrap_or_else(|e| panic!("{}: {e}", line(&scenario, step.line)));
                body_bytes(message, &read, versions[0]).unwrap_or_else(|e| panic!("{e}"));
            }
        }
    }
}
