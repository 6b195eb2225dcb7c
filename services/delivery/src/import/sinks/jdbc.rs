//! The JDBC sinks of Confluent, Aiven and Debezium.

use web::UrlParts;

use crate::import::flow::{Flow, Key};
use crate::import::topics::Spelling;
use crate::import::translation::Translation;
use crate::import::unwrap::Unwrap;
use crate::import::{Severity, fields};

const URL: &str = "connection.url";
const UTC: &[&str] = &["UTC", "Etc/UTC", "GMT", "Z"];

pub(super) fn translate(work: &mut Translation, flow: &mut Flow) {
    translate_connection(work);
    let is_lower = work.choice(
        work.spelling(&["quote.sql.identifiers", "sql.quote.identifiers"]),
        &[("always", false), ("true", false), ("never", true), ("false", true)],
    );
    let keeps_dots = !work.flag("table.name.normalize");
    if !keeps_dots {
        flow.topics.substitute("-", "_");
    }
    flow.topics.map(work, "topics.to.tables.mapping", ':');
    translate_table(work, flow, Spelling { keeps_dots, is_lower, is_path: false }, false);
    if !work.flag("auto.create") {
        work.differs("auto.create", "a delivery creates a missing table");
    }
    if !work.flag("auto.evolve") {
        work.set("schema.evolution", "none");
    }
    flow.keep_debezium_encodings(work);
    let included = work.list("fields.whitelist");
    translate_changes(work, flow, "pk", included);
    work.one_of("db.timezone", UTC);
    work.refuse("timestamp.fields.list");
    work.not_needed("dialect.name table.types connection.attempts connection.backoff.ms trim.sensitive.log");
}

pub(super) fn translate_debezium(work: &mut Translation, flow: &mut Flow) {
    translate_connection(work);
    let is_lower = !work.flag("quote.identifiers");
    if !work.choice("schema.evolution", &[("none", false), ("validate-only", false), ("basic", true)]) {
        work.set("schema.evolution", "none");
    }
    if flow.has_cast {
        flow.differences
            .push("Cast turns Debezium's times into milliseconds or RFC 3339, regardless of their unit");
    }
    let applies_truncates = work.flag("truncate.enabled");
    let expects_envelopes = !flow.changes_values();
    if expects_envelopes {
        flow.unwrap = Some(Unwrap::of_sink(applies_truncates));
    } else if flow.unwrap.is_none() {
        work.differs("transforms", "the delivery expects rows from them, not Debezium's envelopes");
    }
    let [included, excluded] = ["field.include.list", "field.exclude.list"].map(|setting| {
        let names = work.list(setting);
        if names.iter().any(|it| it.contains(':')) {
            work.unresolved(setting, "has no equivalent for single topics; use the setting jq");
        }
        names
    });
    fields::exclude(flow, &excluded);
    translate_changes(work, flow, "primary.key", included);
    let keeps_envelopes = expects_envelopes && work.is_set("mode");
    translate_table(work, flow, Spelling { keeps_dots: false, is_lower, is_path: false }, keeps_envelopes);
    if keeps_envelopes {
        work.differs(
            "connector.class",
            "if the source has already flattened the events, change mode to upsert",
        );
    } else if applies_truncates {
        work.unresolved("truncate.enabled", "needs mode=debezium");
    }
    work.one_of(work.spelling(&["use.time.zone", "database.time_zone"]), UTC);
    work.one_of("column.naming.strategy", &["DefaultColumnNamingStrategy"]);
    work.one_of("collection.naming.strategy", &["DefaultCollectionNamingStrategy"]);
    work.one_of("table.naming.strategy", &["DefaultTableNamingStrategy"]);
    work.not_needed(
        "hibernate.* connection.pool.* connection.provider connection.restart.* flush.* use.reduction.buffer",
    );
}

fn translate_connection(work: &mut Translation) {
    work.copy(&[
        ("connection.user", "user"),
        ("connection.username", "user"),
        ("connection.password", "secret.password"),
    ]);
    work.set("interval", super::PROMPT_INTERVAL);
    // The server rounds what the sinks send.
    work.set("rounding", "true");
    let url = work.take(URL).unwrap_or_default();
    let parts = UrlParts::of(&url).filter(|it| it.scheme == "jdbc:postgresql");
    let Some(parts) =
        parts.filter(|it| ![it.authority, it.path].concat().contains(['@', ',', ';', '=', '&']))
    else {
        return work
            .unresolved(URL, "has an equivalent only if it is jdbc:postgresql://HOST[:PORT]/DATABASE");
    };
    let mut parameters = work
        .take_all("connection.sslmode")
        .into_values()
        .map(|it| ("sslmode".to_owned(), it))
        .collect::<Vec<_>>();
    parameters.extend(form_urlencoded::parse(parts.query.unwrap_or_default().as_bytes()).into_owned());
    for (name, value) in &parameters {
        translate_parameter(work, name, value);
    }
    // The default database has the name of the user.
    let database = if parts.path.is_empty() { work.setting("user") } else { parts.path };
    let to = format!("postgres://{}/{database}", parts.authority);
    work.set("to", to);
    if !work.is_set("user") {
        work.unresolved(URL, "has no user; set user");
    }
    if !work.is_set("ssl.mode") {
        work.differs(
            URL,
            "a delivery requires TLS with a trusted certificate, except on loopback; see ssl.mode",
        );
    }
}

fn translate_parameter(work: &mut Translation, name: &str, value: &str) {
    match (name, value) {
        ("user", _) => work.set("user", value),
        ("password", _) => work.hide(URL, "its password", "secret.password"),
        ("currentSchema", _) => {
            let first = value.split(',').next().unwrap_or_default();
            work.set(
                "schema",
                if first.starts_with('"') { first.replace('"', "") } else { first.to_lowercase() },
            );
        }
        ("sslmode", "disable" | "require" | "verify-ca" | "verify-full") => work.set("ssl.mode", value),
        ("ssl" | "sslmode" | "stringtype" | "reWriteBatchedInserts" | "ApplicationName", _) => {}
        ("options", _) => {
            work.unresolved(URL, "its parameter options has no equivalent; for a search_path, set schema")
        }
        // This may be the rest of a password with an `&`.
        (_, "") => work.report(Severity::NoEquivalent, URL, "a parameter without a value"),
        _ => work.report(Severity::NoEquivalent, URL, format!("its parameter {name}")),
    }
}

fn translate_table(work: &mut Translation, flow: &mut Flow, spelling: Spelling, keeps_envelopes: bool) {
    let setting = work.spelling(&["collection.name.format", "table.name.format"]);
    let mut format = work.take(setting).unwrap_or_else(|| "${topic}".to_owned());
    if keeps_envelopes && format.contains("${source.") {
        format = format.replace("${source.", "!{field:source.");
        work.differs(
            setting,
            "a name from an event may have only letters, digits, _ and -, and its dots become _; see tables.max",
        );
    }
    let name = flow.topics.template(work, &format, spelling).replace('"', "");
    if name.contains("|dots") {
        flow.topics.report_dots(work);
    }
    // The search runs from the end. A dot within an expression belongs to the path of a field.
    let mut is_in_expression = false;
    let is_separator = |c: char| {
        is_in_expression = c == '}' || is_in_expression && c != '{';
        c == '.' && !is_in_expression
    };
    // A third part names the database.
    let mut parts = name.rsplitn(if name.contains("${") { 1 } else { 3 }, is_separator);
    work.set("table", parts.next().unwrap_or_default());
    work.set("schema", parts.next().unwrap_or_default());
    if spelling.is_lower {
        work.differs("quote.identifiers", "a column that the delivery adds keeps the case of its field");
    }
}

/// The settings of the primary key start with `prefix`.
fn translate_changes(work: &mut Translation, flow: &mut Flow, prefix: &str, mut included: Vec<String>) {
    let setting = format!("{prefix}.mode");
    let mode = work.one_of(&setting, &["none", "kafka", "record_key", "record_value"]);
    let key = work.list(&format!("{prefix}.fields"));
    let is_upsert = work.choice("insert.mode", &[("insert", false), ("multi", false), ("upsert", true)]);
    let deletes = work.flag("delete.enabled");
    if !included.is_empty() {
        included.extend(key.clone());
    }
    fields::include(flow, &included);
    flow.key = match (mode, flow.key.clone()) {
        ("kafka", _) => {
            if is_upsert {
                work.differs(
                    "insert.mode",
                    "the delivery appends; first delete the rows that the connector wrote after its last commit",
                );
            }
            return add_coordinates(flow, &key);
        }
        ("none", _) if !is_upsert => return,
        ("record_value", _) if !is_upsert => {
            return work.differs(&setting, "a table that the delivery creates has no primary key");
        }
        ("record_value", _) if !key.is_empty() => Key::OfValue(key),
        ("none" | "record_value", _) => {
            return work.unresolved(&setting, "upserts need a key; set mode and key.fields");
        }
        ("record_key", present) if key.is_empty() => present,
        ("record_key", Key::OfRecord(own)) if own.is_empty() || own == key => Key::OfRecord(key),
        ("record_key", Key::OfValue(own)) if key.iter().all(|it| own.contains(it)) => Key::OfValue(key),
        _ => Key::Unknown("transforms".to_owned()),
    };
    if !is_upsert {
        work.differs("insert.mode", "a repeated key replaces its row instead of failing");
    }
    work.set("missing.fields", "keep");
    if matches!(&flow.key, Key::OfRecord(fields) if !fields.is_empty()) {
        work.set("key.check", "record");
    }
    flow.upsert(work, if deletes { "delete" } else { "skip" });
}

/// A delivery writes each record once, so these need no upsert.
fn add_coordinates(flow: &mut Flow, names: &[String]) {
    for (at, part) in ["topic", "partition", "offset"].into_iter().enumerate() {
        flow.metadata.insert(names.get(at).cloned().unwrap_or_else(|| format!("__connect_{part}")), part);
    }
}
