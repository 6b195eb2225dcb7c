//! The sinks of Apache Iceberg and of Tabular.

use crate::import::flow::{Flow, Key, identifier};
use crate::import::translation::{Translation, split_list};

const TABLES: &str = "iceberg.tables";
const WAREHOUSE: &str = "iceberg.catalog.warehouse";
const DEFAULT_INTERVAL_MS: u64 = 300_000;

pub(super) fn translate(work: &mut Translation, flow: &mut Flow) {
    let table = table(work, flow);
    translate_catalog(work, &table);
    translate_layout(work, &table);
    flow.keep_debezium_encodings(work);
    work.set("types.decode", "true");
    let key = split_list(&of_table(work, &table, "id-columns"));
    if work.flag("iceberg.tables.upsert-mode-enabled") {
        if key.is_empty() {
            work.unresolved(
                "iceberg.tables.default-id-columns",
                "is missing; set key.fields to the table's identifier fields",
            );
        }
        flow.key = Key::OfValue(key);
        flow.upsert(work, "skip");
    } else if !key.is_empty() {
        work.differs(
            "iceberg.tables.default-id-columns",
            "a table that the delivery creates has no identifier fields",
        );
    }
    if work.take("iceberg.tables.cdc-field").is_some() {
        work.unresolved("iceberg.tables.cdc-field", "use mode=debezium, or mode=upsert with deleted.field");
    }
    if !["", "main"].contains(&of_table(work, &table, "commit-branch").as_str()) {
        work.unresolved("iceberg.tables.default-commit-branch", "a delivery writes only the branch main");
    }
    work.set_interval("iceberg.control.commit.interval-ms", DEFAULT_INTERVAL_MS);
    work.differs(
        "connector.class",
        "the sink commits its offsets before its files; check that the table has its last records",
    );
    work.refuse("iceberg.table.*");
    work.not_needed(
        "iceberg.control.* iceberg.kafka.* iceberg.coordinator.* iceberg.connect.group-id iceberg.catalog \
        iceberg.catalog.io-impl iceberg.catalog.s3.path-style-access iceberg.tables.schema-force-optional",
    );
}

fn table(work: &mut Translation, flow: &mut Flow) -> String {
    const FIELD: &str = "iceberg.tables.route-field";
    if work.flag("iceberg.tables.dynamic-enabled") {
        let field = work.require(FIELD).unwrap_or_default();
        let path = field.split('.').map(identifier).collect::<Vec<_>>().join(".");
        if !flow.metadata.contains_key(&field) {
            flow.steps.push(format!("select(.{path} != null)"));
        }
        work.set("on.reject", "dead-letter");
        work.differs(FIELD, "a rejected record becomes a dead letter, and does not stop the other tables");
        return format!("!{{field:{path}|dots|lower}}");
    }
    let tables = work.list(TABLES);
    if work.take(FIELD).is_some() || tables.len() != 1 {
        work.unresolved(TABLES, "must name one table without routes; create a delivery for each table, and select its records with jq");
    }
    tables.into_iter().next().unwrap_or_default()
}

/// Empty if neither the table nor the connector has the setting.
fn of_table(work: &mut Translation, table: &str, setting: &str) -> String {
    let default = work.take(&format!("iceberg.tables.default-{setting}"));
    work.take(&format!("iceberg.table.{table}.{setting}")).or(default).unwrap_or_default()
}

fn translate_layout(work: &mut Translation, table: &str) {
    if !work.flag("iceberg.tables.auto-create-enabled") {
        work.set("table.create", "false");
    }
    if !work.flag("iceberg.tables.evolve-schema-enabled") {
        work.set("schema.evolution", "ignore");
    }
    if !work.flag("iceberg.tables.schema-case-insensitive") {
        work.differs("iceberg.tables.schema-case-insensitive", "a delivery matches names without case");
    }
    let fields = partition_fields(&of_table(work, table, "partition-by"));
    work.set("partition.by", fields);
    let properties = work.take_below("iceberg.tables.auto-create-props.");
    if !properties.is_empty() {
        work.set("table.properties", serde_json::json!(properties).to_string());
    }
    work.set("rounding", "true");
    work.differs(TABLES, "the sink cuts 9.99 to 9 for a long column; a delivery rejects such JSON unless the table has a string column _overflow");
    // The sink leaves maintenance to other programs.
    work.set("maintenance", "false");
}

/// The sink writes `days(C)` and `bucket(C, N)`, and a delivery `day(C)` and `bucket(N, C)`.
fn partition_fields(list: &str) -> String {
    let field = |text: &str| {
        let Some((name, arguments)) = text.split_once('(') else { return text.to_owned() };
        let mut arguments = split_list(arguments.trim_end_matches(')'));
        arguments.sort_by_key(|it| it.parse::<u32>().is_err());
        format!("{}({})", name.trim_end_matches('s'), arguments.join(", "))
    };
    list.split_inclusive(')').map(field).collect()
}

fn translate_catalog(work: &mut Translation, table: &str) {
    let catalog = match work.spelling(&["iceberg.catalog.type", "iceberg.catalog.catalog-impl"]) {
        name @ "iceberg.catalog.type" => work.one_of(name, &["rest", "glue", "hadoop"]),
        name => work
            .choice(name, &[("RESTCatalog", "rest"), ("GlueCatalog", "glue"), ("HadoopCatalog", "hadoop")]),
    };
    let region = work.take_any(&["iceberg.catalog.client.region", "iceberg.catalog.s3.region"]);
    work.set("aws.region", region.clone().unwrap_or_default());
    work.copy(&[
        ("iceberg.hadoop.fs.s3a.endpoint", "aws.endpoint.url"),
        ("iceberg.hadoop.fs.s3a.access.key", "aws.access.key.id"),
        ("iceberg.hadoop.fs.s3a.secret.key", "secret.aws.secret.access.key"),
        ("iceberg.catalog.s3.endpoint", "aws.endpoint.url"),
        ("iceberg.catalog.s3.access-key-id", "aws.access.key.id"),
        ("iceberg.catalog.s3.secret-access-key", "secret.aws.secret.access.key"),
        ("iceberg.catalog.s3.session-token", "secret.aws.session.token"),
    ]);
    work.refuse("iceberg.catalog.s3.sse.*");
    match (catalog, region) {
        ("hadoop", _) => return translate_directory(work, table),
        ("glue", None) => {
            work.unresolved("iceberg.catalog.client.region", "is missing, and Glue's URL needs it")
        }
        ("glue", Some(region)) => {
            work.set("to", format!("iceberg+https://glue.{region}.amazonaws.com/iceberg"));
            work.set("catalog.aws.region", region);
            work.copy(&[("iceberg.catalog.glue.id", "catalog.warehouse")]);
            if let Some(warehouse) = work.take(WAREHOUSE).filter(|it| !it.contains('@')) {
                work.set("table.location", format!("{}/", warehouse.trim_end_matches('/')));
            }
            work.differs("iceberg.catalog.catalog-impl", super::NEEDS_GRANT);
        }
        _ => translate_rest(work),
    }
    work.set("table", table);
}

fn translate_directory(work: &mut Translation, table: &str) {
    let Some(warehouse) = work.require(WAREHOUSE) else { return };
    let root = match warehouse.split_once(':').unwrap_or(("file", &warehouse)) {
        ("s3" | "s3a" | "s3n", path) => format!("s3:{path}"),
        ("gs", path) => format!("gs:{path}"),
        ("file", path) if path.starts_with('/') => format!("file:///{}", path.trim_start_matches('/')),
        _ => String::new(),
    };
    if root.is_empty() || root.contains('@') || table.contains("!{") {
        return work
            .unresolved(WAREHOUSE, "needs s3://, gs:// or file:// without credentials, and a fixed table");
    }
    work.set("to", format!("iceberg+{}/{}", root.trim_end_matches('/'), table.replace('.', "/")));
    work.differs(WAREHOUSE, "without a catalog, only Weir may write the table");
}

fn translate_rest(work: &mut Translation) {
    const URI: &str = "iceberg.catalog.uri";
    const CREDENTIAL: &str = "iceberg.catalog.credential";
    let url = work.take(URI).unwrap_or_default();
    work.set_endpoint(URI, "iceberg+", url.trim_end_matches('/'));
    work.copy(&[(WAREHOUSE, "catalog.warehouse"), ("iceberg.catalog.token", "secret.catalog.token")]);
    if let Some(credential) = work.take(CREDENTIAL) {
        match credential.split_once(':').filter(|(id, _)| !id.contains("${")) {
            Some((id, _)) => work.set("catalog.client.id", id),
            None => work.hide(CREDENTIAL, "the client's id", "catalog.client.id"),
        }
        work.hide(CREDENTIAL, "the client's secret", "secret.catalog.client.secret");
        work.copy(&[
            ("iceberg.catalog.oauth2-server-uri", "catalog.oauth.url"),
            ("iceberg.catalog.scope", "catalog.oauth.scope"),
        ]);
    }
    let is_sigv4 = work.word("iceberg.catalog.rest.auth.type", "") == "sigv4";
    if work.flag("iceberg.catalog.rest.sigv4-enabled") || is_sigv4 {
        work.copy(&[
            ("iceberg.catalog.rest.signing-region", "catalog.aws.region"),
            ("iceberg.catalog.rest.signing-name", "catalog.aws.service"),
            ("iceberg.catalog.rest.access-key-id", "catalog.aws.access.key.id"),
            ("iceberg.catalog.rest.secret-access-key", "secret.catalog.aws.access.key"),
        ]);
        if !work.is_set("catalog.aws.access.key.id") {
            work.differs("iceberg.catalog.rest.sigv4-enabled", super::NEEDS_GRANT);
        }
    }
    work.not_needed(
        "iceberg.catalog.header.X-Iceberg-Access-Delegation iceberg.catalog.token-refresh-enabled",
    );
    for name in work.take_all("iceberg.catalog.header.*").keys() {
        work.hide(name, "a JSON object with the headers", "secret.headers");
    }
    work.refuse("iceberg.catalog.prefix");
}
