//! Derives the console's form for each kind of destination from the tables of settings.

use admin::deliveries::form::{DestinationForm, DestinationKind, SettingField};

use super::catalog::{SECTIONS, Section};

/// By the title of their section.
const KINDS: &[(&str, DestinationKind)] = &[
    (
        "Objects",
        DestinationKind {
            id: "objects",
            summary: "JSON or Parquet files in S3, Google Cloud Storage, Azure or a directory",
            url_prefixes: &["s3://", "gs://", "az://", "file://"],
            example_url: "s3://lake/clicks",
            usual_settings: &["format", "prefix", "interval", "jq"],
        },
    ),
    (
        "Iceberg",
        DestinationKind {
            id: "iceberg",
            summary: "An Iceberg table, in a REST catalog or a bucket",
            url_prefixes: &["iceberg+"],
            example_url: "iceberg+https://catalog.example",
            usual_settings: &["table", "mode", "interval", "jq"],
        },
    ),
    (
        "PostgreSQL and Redshift",
        DestinationKind {
            id: "postgres",
            summary: "A table that gets appends, upserts or Debezium's changes",
            url_prefixes: &["postgres://", "postgresql://", "redshift://"],
            example_url: "postgres://db.example/shop",
            usual_settings: &["table", "mode", "user", "secret.password", "interval", "jq"],
        },
    ),
    (
        "ClickHouse",
        DestinationKind {
            id: "clickhouse",
            summary: "A table of a ClickHouse server",
            url_prefixes: &["clickhouse+"],
            example_url: "clickhouse+https://clickhouse.example:8443",
            usual_settings: &["table", "mode", "user", "secret.password", "interval", "jq"],
        },
    ),
    (
        "OpenSearch",
        DestinationKind {
            id: "opensearch",
            summary: "An index of OpenSearch or Elasticsearch",
            url_prefixes: &["opensearch+", "elasticsearch+"],
            example_url: "opensearch+https://search.example:9200",
            usual_settings: &["index", "mode", "user", "secret.password", "interval", "jq"],
        },
    ),
    (
        "HTTP",
        DestinationKind {
            id: "http",
            summary: "A webhook, or an endpoint for Amazon Data Firehose",
            url_prefixes: &["https://", "http://"],
            example_url: "https://api.example/orders",
            usual_settings: &["protocol", "secret.token", "interval", "jq"],
        },
    ),
    (
        "Splunk",
        DestinationKind {
            id: "splunk",
            summary: "Splunk's HTTP Event Collector",
            url_prefixes: &["splunk+"],
            example_url: "splunk+https://splunk.example:8088",
            usual_settings: &["index", "secret.token", "interval", "jq"],
        },
    ),
    (
        "Functions",
        DestinationKind {
            id: "function",
            summary: "A handler in AWS Lambda or behind a URL",
            url_prefixes: &["lambda+", "function+"],
            example_url: "function+https://handler.example/orders",
            usual_settings: &["batch.size", "retries", "filter"],
        },
    ),
];

pub fn forms() -> Vec<DestinationForm> {
    KINDS.iter().map(|&(title, kind)| DestinationForm { title, kind, fields: fields(title) }).collect()
}

fn fields(title: &str) -> Vec<SettingField> {
    let general: &[&str] = match title {
        "Functions" => &["All deliveries"],
        _ => &["Decoding", "All deliveries", "Transforms"],
    };
    let titles = std::iter::once(title).chain(general.iter().copied());
    let sections = titles.filter_map(|title| SECTIONS.iter().find(|it| it.title == title));
    let mut fields: Vec<SettingField> = Vec::new();
    for field in sections.flat_map(fields_of) {
        if fields.iter().all(|known| known.name != field.name) {
            let last_of_group = fields.iter().rposition(|known| known.group == field.group);
            fields.insert(last_of_group.map_or(fields.len(), |at| at + 1), field);
        }
    }
    fields
}

fn fields_of(section: &'static Section) -> impl Iterator<Item = SettingField> {
    section.tables().flat_map(move |table| {
        let group = section.title_of(table);
        table.iter().map(move |setting| SettingField {
            name: format!("{}{}", section.prefix, setting.name),
            group,
            // The controller selects the defaults of a new delivery.
            default: setting.default.filter(|_| setting.name != super::DEFAULTS.name),
            meaning: setting.meaning,
            input: setting.kind.form(),
        })
    })
}

#[cfg(test)]
mod tests {
    use admin::deliveries::form::{Input, with_stored_unit};

    use super::*;

    #[test]
    fn every_duration_accepts_the_units_of_the_command() {
        let durations =
            SECTIONS.iter().flat_map(fields_of).filter(|it| matches!(it.input, Input::Duration(_)));
        for name in durations.map(|it| it.name).chain(["transform.call.timeout".to_owned()]) {
            assert_eq!(with_stored_unit(&name, "2 minutes").unwrap(), "120s", "{name}");
        }
    }

    #[test]
    fn the_forms_have_every_setting_and_their_usual_ones() {
        let forms = forms();
        let has = |form: &DestinationForm, name: &str| form.fields.iter().any(|it| it.name == name);
        for field in SECTIONS.iter().flat_map(fields_of) {
            assert!(forms.iter().any(|form| has(form, &field.name)), "{}", field.name);
        }
        for form in &forms {
            assert!(form.kind.usual_settings.iter().all(|name| has(form, name)), "{}", form.title);
        }
    }
}
