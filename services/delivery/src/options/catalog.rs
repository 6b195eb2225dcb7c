//! All tables of settings, and what follows from them.

use metadata::deliveries::SECRET_PREFIX;

use super::{Effect, Form, Setting, Table};
use crate::destinations::{clickhouse, endpoint, http, iceberg, objects, opensearch, postgres, splunk};
use crate::function::transform;
use crate::{changes, decoding, definition, fitting, function};

const OF_TRANSFORM: &str = "transform.";
const OF_FAILURE_BUCKET: &str = "on.failure.";
const INTRODUCTION: &str = "# Settings of deliveries

Give each setting of a [delivery](../guides/deliveries.md) with `--set NAME=VALUE` or in the `--file`, and each
`secret.NAME` with `--secret NAME=@FILE` or `--secret NAME=env:VARIABLE`. A setting that the destination does not have is
an error. `make settings` generates this page.
";

type Declaration = &'static Setting<dyn Form>;

/// A part of the reference page.
pub(super) struct Section {
    pub(super) title: &'static str,
    introduction: &'static str,
    tables: &'static [&'static [Table]],
    /// Later sections link to this one instead of repeating its tables.
    is_shared: bool,
    /// Users write it before each name.
    pub(super) prefix: &'static str,
}

const fn section(
    title: &'static str,
    tables: &'static [&'static [Table]],
    introduction: &'static str,
) -> Section {
    Section { title, introduction, tables, is_shared: false, prefix: "" }
}

pub(super) const SECTIONS: &[Section] = &[
    section(
        "All deliveries",
        &[definition::TABLES, &[super::SETTINGS, transform::SETTINGS]],
        "See [Deliveries](../guides/deliveries.md).",
    ),
    section("Decoding", &[decoding::TABLES], "For all destinations except functions.").shared(),
    section("Changes", &[changes::TABLES], "For tables and indexes.").shared(),
    section("Fitting", &[fitting::TABLES], "For tables and Parquet objects.").shared(),
    section("HTTP connections", &[endpoint::TABLES], "For each destination that is reached with HTTP.")
        .shared(),
    section("Object stores", &[&[objects::STORE_SETTINGS]], "For each destination that writes to a bucket.")
        .shared(),
    section("Objects", &[objects::TABLES], "For `s3://`, `gs://`, `az://` and `file://`."),
    section("Iceberg", &[iceberg::TABLES], "For `iceberg+`."),
    section("PostgreSQL and Redshift", &[postgres::TABLES], "For `postgres://` and `redshift://`."),
    section("ClickHouse", &[clickhouse::TABLES], "For `clickhouse+`."),
    section("OpenSearch", &[opensearch::TABLES], "For `opensearch+` and `elasticsearch+`."),
    section("HTTP", &[http::TABLES], "For `https://` and `http://`."),
    section("Splunk", &[splunk::TABLES], "For `splunk+`."),
    section("Functions", &[function::TABLES], "For `lambda+` and `function+`."),
    Section {
        prefix: OF_TRANSFORM,
        ..section(
            "Transforms",
            &[&[transform::PART_SETTINGS]],
            "The settings of the function's URL also get this prefix, as in `transform.call.timeout` and \
        `secret.transform.token`.",
        )
    },
];

/// Constants have no fixed address, so tables are compared by their content.
fn is_same(a: Table, b: Table) -> bool {
    a.iter().map(|it| (it.name, it.meaning)).eq(b.iter().map(|it| (it.name, it.meaning)))
}

impl Section {
    const fn shared(self) -> Section {
        Section { is_shared: true, ..self }
    }

    /// The title under which one of its tables appears.
    pub(super) fn title_of(&self, table: Table) -> &'static str {
        let shared = SECTIONS.iter().find(|it| it.is_shared && it.tables().any(|own| is_same(own, table)));
        shared.unwrap_or(self).title
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = Table> {
        self.tables.iter().flat_map(|tables| tables.iter().copied())
    }

    fn markdown(&self) -> String {
        let mut links = Vec::new();
        let mut rows = String::new();
        for table in self.tables() {
            match self.title_of(table) {
                title if title != self.title => {
                    links.push(format!("[{title}](#{})", title.to_lowercase().replace(' ', "-")));
                }
                _ => rows.extend(table.iter().map(|setting| self.row(setting))),
            }
        }
        let shared = if links.is_empty() {
            String::new()
        } else {
            format!(" These also apply: {}.", links.join(", "))
        };
        format!(
            "\n## {}\n{}{shared}\n\n| setting | values | default | meaning |\n|---|---|---|---|\n{rows}",
            self.title, self.introduction
        )
    }

    fn row(&self, setting: &Setting<dyn Form>) -> String {
        let default = setting.default.map(|text| format!("`{text}`")).unwrap_or_default();
        let cells = [
            format!("`{}{}`", self.prefix, setting.name),
            setting.kind.values(),
            default,
            setting.meaning.to_owned(),
        ];
        format!("| {} |\n", cells.map(|it| it.replace("\\|", "|").replace('|', "\\|")).join(" | "))
    }
}

/// The text of `docs/reference/delivery-settings.md`.
pub fn reference_page() -> String {
    SECTIONS.iter().fold(INTRODUCTION.to_owned(), |page, section| page + &section.markdown())
}

/// Those without a prefix.
pub(super) fn declarations() -> impl Iterator<Item = Declaration> {
    SECTIONS.iter().filter(|it| it.prefix.is_empty()).flat_map(Section::tables).flatten().copied()
}

/// Whether a setting decides what a batch becomes. A change of any other one, such as a credential during an outage,
/// repeats no record. The results of a transform are stored, so its settings do not count.
pub fn has_effect_on_output(name: &str) -> bool {
    ![SECRET_PREFIX, OF_TRANSFORM].iter().any(|prefix| name.starts_with(prefix))
        && declarations().find(|it| it.name == name).is_none_or(|it| it.effect == Effect::Output)
}

/// Whether granted credentials may have the setting although the destination does not.
pub(super) fn is_credential(name: &str) -> bool {
    [SECRET_PREFIX, OF_TRANSFORM, OF_FAILURE_BUCKET, "aws."].iter().any(|prefix| name.starts_with(prefix))
        || declarations().any(|it| it.name == name && it.effect == Effect::Credential)
}
