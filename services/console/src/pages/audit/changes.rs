//! Describes the request of a change in the audit log as a short sentence.

mod delivery;

use metadata::acls::Acl;
use protocol::access::{Operation, PatternType, Permission, ResourceType};
use serde_json::Value;

/// A larger request is shown as JSON.
const PARSED_BYTES_MAX: usize = 64 << 10;

/// None for a request without a description, or one that cannot be read. `fields` is its JSON.
pub(super) fn describe(request: &str, fields: &str) -> Option<String> {
    let fields: Value = serde_json::from_str(Some(fields).filter(|it| it.len() <= PARSED_BYTES_MAX)?).ok()?;
    let each = |list: &str, describe: &dyn Fn(&Value) -> String| -> Vec<String> {
        items(&fields[list]).map(describe).collect()
    };
    let group = text(&fields["groupId"]);
    let mut changes = match request {
        "CreateTopics" => each("topics", &created_topic),
        "DeleteTopics" => [
            each("topicNames", &|name| format!("delete topic {}", text(name))),
            each("topics", &|it| format!("delete topic {}", text(or(&it["name"], &it["topicId"])))),
        ]
        .concat(),
        "CreatePartitions" => {
            each("topics", &|it| format!("grow {} to {} partitions", text(&it["name"]), it["count"]))
        }
        "DeleteRecords" => each("topics", &|it| per_partition(it, deleted_records)),
        "IncrementalAlterConfigs" => each("resources", &config_changes),
        "AlterConfigs" => each("resources", &|it| {
            format!("replace all settings of {} with [{}]", resource(it), joined(&it["configs"], setting))
        }),
        "CreateAcls" => each("creations", &|it| format!("add ACL {}", created_acl(it))),
        "DeleteAcls" => each("filters", &|it| format!("delete ACLs {}", acl_filter(it))),
        "AlterUserScramCredentials" => [
            each("upsertions", &|it| format!("set the password of {}", text(&it["name"]))),
            each("deletions", &|it| format!("delete the password of {}", text(&it["name"]))),
        ]
        .concat(),
        "AlterClientQuotas" => each("entries", &quota_change),
        "DeleteGroups" => each("groupsNames", &|name| format!("delete group {}", text(name))),
        "OffsetDelete" | "DeleteShareGroupOffsets" => each("topics", &|it| {
            format!("delete offsets of group {group} in {}", text(or(&it["name"], &it["topicName"])))
        }),
        "AlterShareGroupOffsets" => {
            each("topics", &|it| format!("reset group {group} in {}", text(&it["topicName"])))
        }
        "AlterPartitionReassignments" => each("topics", &|it| per_partition(it, reassignment)),
        "ElectLeaders" => vec![election(&fields)],
        "UnregisterBroker" => vec![format!("unregister broker {}", fields.get("brokerId")?)],
        "UpdateFeatures" => each("featureUpdates", &|it| {
            format!("set feature {} to {}", text(&it["feature"]), it["maxVersionLevel"])
        }),
        _ => vec![schema_change(request, &fields)?],
    };
    changes.dedup();
    let dry_run = if fields["validateOnly"] == true { "dry run: " } else { "" };
    (!changes.is_empty()).then(|| format!("{dry_run}{}", changes.join("; ")))
}

/// None if the request is not one of the schema registry.
fn schema_change(request: &str, fields: &Value) -> Option<String> {
    let subject = Some(fields["subject"].as_str()?).filter(|it| !it.is_empty()).unwrap_or("the registry");
    let version = text(&fields["version"]);
    let delete = if fields["permanent"] == true { "permanently delete" } else { "delete" };
    let setting = |name: &Value| match fields[text(name)].as_str() {
        Some(value) => format!("{}={value}", text(name)),
        None => text(name),
    };
    Some(match request {
        "RegisterSchema" => format!("register schema {} as version {version} of {subject}", fields["id"]),
        "DeleteSubject" => format!("{delete} subject {subject}"),
        "DeleteSchemaVersion" => format!("{delete} version {version} of {subject}"),
        "UpdateSchemaConfig" => format!("set {} on {subject}", joined(&fields["config"], setting)),
        "DeleteSchemaConfig" => format!("reset the config of {subject}"),
        "UpdateSchemaMode" => format!("set the mode of {subject} to {}", text(&fields["mode"])),
        "DeleteSchemaMode" => format!("reset the mode of {subject}"),
        "DeleteSchemaContext" => format!("delete context {subject}"),
        _ => return None,
    })
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn joined(list: &Value, describe: impl Fn(&Value) -> String) -> String {
    items(list).map(describe).collect::<Vec<_>>().join(", ")
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn or<'a>(value: &'a Value, other: &'a Value) -> &'a Value {
    if value.is_null() { other } else { value }
}

fn code(value: &Value) -> i8 {
    value.as_i64().and_then(|code| i8::try_from(code).ok()).unwrap_or(-1)
}

fn setting(config: &Value) -> String {
    format!("{}={}", text(&config["name"]), text(&config["value"]))
}

fn created_topic(topic: &Value) -> String {
    let count = |field: &str, noun| {
        topic[field].as_i64().filter(|it| *it > 0).map(|it| crate::format::counted(it, noun))
    };
    let counts = count("numPartitions", "partition").into_iter().chain(count("replicationFactor", "replica"));
    let details: Vec<String> = counts.chain(items(&topic["configs"]).map(setting)).collect();
    let with = if details.is_empty() { "" } else { " with " };
    format!("create topic {}{with}{}", text(&topic["name"]), details.join(", "))
}

fn config_changes(of: &Value) -> String {
    if code(&of["resourceType"]) != metadata::ResourceType::DELIVERY.0 {
        return format!("{} on {}", joined(&of["configs"], config_change), resource(of));
    }
    let changes = items(&of["configs"]).map(|config| {
        let is_deleted = code(&config["configOperation"]) == admin::configs::DELETE;
        let [name, value] = ["name", "value"].map(|field| config[field].as_str().unwrap_or_default());
        (name, (!is_deleted).then_some(value))
    });
    delivery::describe(&text(&of["resourceName"]), changes.collect())
}

fn config_change(config: &Value) -> String {
    let (name, value) = (text(&config["name"]), text(&config["value"]));
    match code(&config["configOperation"]) {
        admin::configs::SET => format!("set {name}={value}"),
        admin::configs::DELETE => format!("reset {name}"),
        admin::configs::APPEND => format!("add {value} to {name}"),
        admin::configs::SUBTRACT => format!("remove {value} from {name}"),
        _ => format!("change {name}"),
    }
}

/// Names the type of every resource except a topic.
fn resource(resource: &Value) -> String {
    use admin::configs::EntityKind::{Broker, ClientMetrics, Group, Mirror, Topic};
    let (name, code) = (text(&resource["resourceName"]), code(&resource["resourceType"]));
    match [Topic, Broker, Group, ClientMetrics, Mirror]
        .into_iter()
        .find(|it| admin::configs::type_of(*it) == code)
    {
        Some(Topic) => name,
        Some(Broker) if name.is_empty() => "all brokers".to_owned(),
        Some(kind) => format!("{} {name}", admin::configs::word(kind)),
        None => format!("resource {name} of type {code}"),
    }
}

fn per_partition(topic: &Value, describe: fn(&str, &Value) -> String) -> String {
    let name = text(&topic["name"]);
    joined(&topic["partitions"], |it| describe(&format!("{name}-{}", it["partitionIndex"]), it))
}

fn deleted_records(name: &str, partition: &Value) -> String {
    match &partition["offset"] {
        offset if *offset == -1 => format!("delete all records of {name}"),
        offset => format!("delete the records of {name} before offset {offset}"),
    }
}

fn reassignment(name: &str, partition: &Value) -> String {
    match &partition["replicas"] {
        Value::Null => format!("cancel the move of {name}"),
        replicas => format!("move {name} to brokers {replicas}"),
    }
}

fn election(request: &Value) -> String {
    let kind = if request["electionType"] == 1 { "unclean" } else { "preferred" };
    match &request["topicPartitions"] {
        Value::Null => format!("elect {kind} leaders for all partitions"),
        topics => format!(
            "elect {kind} leaders for {}",
            joined(topics, |it| format!("{} {}", text(&it["topic"]), it["partitions"]))
        ),
    }
}

fn created_acl(acl: &Value) -> String {
    admin::acls::in_short(&Acl {
        resource_type: code(&acl["resourceType"]),
        resource_name: text(&acl["resourceName"]).into(),
        pattern_type: code(&acl["resourcePatternType"]),
        principal: text(&acl["principal"]).into(),
        host: text(&acl["host"]).into(),
        operation: code(&acl["operation"]),
        permission_type: code(&acl["permissionType"]),
    })
}

/// Names the conditions that the filter has.
fn acl_filter(filter: &Value) -> String {
    let name = |field: &str, name: fn(i8) -> Option<&'static str>| name(code(&filter[field]));
    let conditions = [
        ("", name("permissionType", |code| Permission::from_code(code).map(Permission::name))),
        ("", name("operation", |code| Operation::from_code(code).map(Operation::name))),
        ("on ", name("resourceTypeFilter", |code| ResourceType::from_code(code).map(ResourceType::name))),
        ("", name("patternTypeFilter", |code| PatternType::from_code(code).map(PatternType::name))),
        ("", filter["resourceNameFilter"].as_str()),
        ("to ", filter["principalFilter"].as_str()),
        ("from ", filter["hostFilter"].as_str()),
    ];
    let words: Vec<String> =
        conditions.into_iter().filter_map(|(word, value)| Some(format!("{word}{}", value?))).collect();
    if words.is_empty() { "without a filter".to_owned() } else { words.join(" ") }
}

fn quota_change(entry: &Value) -> String {
    let change = |op: &Value| match op["remove"] == true {
        true => format!("delete quota {}", text(&op["key"])),
        false => format!("set quota {}={}", text(&op["key"]), op["value"].as_f64().unwrap_or(f64::NAN)),
    };
    let entity = |it: &Value| match it["entityName"].as_str() {
        Some(name) => format!("{} {name}", text(&it["entityType"])),
        None => format!("each {}", text(&it["entityType"])),
    };
    format!("{} for {}", joined(&entry["ops"], change), joined(&entry["entity"], entity))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_in_the_schema_registry_have_sentences() {
        let config = r#"{"subject":"","config":["compatibility","normalize"],"compatibility":"FULL"}"#;
        assert_eq!(
            describe("UpdateSchemaConfig", config).unwrap(),
            "set compatibility=FULL, normalize on the registry"
        );
        let deletion = r#"{"subject":"s","version":2,"permanent":true}"#;
        assert_eq!(describe("DeleteSchemaVersion", deletion).unwrap(), "permanently delete version 2 of s");
        assert_eq!(describe("Unknown", deletion), None);
    }

    #[test]
    fn a_dry_run_is_marked_and_an_unreadable_request_has_no_sentence() {
        let fields = r#"{"validateOnly":true,"resources":[{"resourceType":4,"resourceName":"",
            "configs":[{"name":"a","configOperation":0,"value":"1"},{"name":"b","configOperation":1}]}]}"#;
        let described = describe("IncrementalAlterConfigs", fields);
        assert_eq!(described.as_deref(), Some("dry run: set a=1, reset b on all brokers"));
        for fields in [r#"{"bytes":2000000}"#, "[1]", "{"] {
            assert_eq!(describe("CreateTopics", fields), None);
        }
    }
}
