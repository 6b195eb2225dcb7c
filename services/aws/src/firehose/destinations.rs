//! Translates the options of servers and tables.

use metadata::deliveries::TO;
use serde_json::Value;

use super::arguments::{Http, Iceberg, Redshift, Search, Splunk};
use super::description::ELASTICSEARCH;
use super::member::Member;
use super::translation::{Translation, last_part};
use crate::error::{Kind, Result};

const ROTATIONS: [(&str, &str); 5] = [
    ("NoRotation", ""),
    ("OneHour", "-!{timestamp:yyyy-MM-dd-HH}"),
    ("OneDay", "-!{timestamp:yyyy-MM-dd}"),
    ("OneWeek", "-!{timestamp:YYYY-'w'ww}"),
    ("OneMonth", "-!{timestamp:yyyy-MM}"),
];

/// Another scheme would select another kind of destination.
fn http_url(url: &Member<String>) -> Result<&str> {
    Some(url.text(2048)?)
        .filter(|it| it.starts_with("https://") || it.starts_with("http://"))
        .ok_or_else(|| url.violation("start with https://"))
}

impl Translation<'_> {
    fn url_of(&self, arn: &Member<String>) -> Result<String> {
        self.require_entry(arn.name, last_part(arn.text(512)?), "URL")
    }

    pub(super) fn add_http(&mut self, Http { endpoint, request }: &Http) -> Result<()> {
        let settings = &mut self.settings;
        settings.set(TO, http_url(&endpoint.url)?);
        settings.set("protocol", "firehose");
        settings.set("schemas", "none");
        settings.set("error.type", "http-endpoint-failed");
        if let Some(key) = endpoint.access_key.given() {
            settings.clear("secret.access.key");
            settings.set("secret.access.key", &key.0);
        }
        settings.set("source.arn", &super::arn_of(self.request, super::name_in(self.request)?));
        settings.set("compression", request.encoding.meaning(&[("NONE", "none"), ("GZIP", "gzip")])?);
        let attributes = request.attributes.iter().map(|it| (it.key.as_str(), it.text.as_str()));
        settings.set("attributes", &attributes.collect::<Value>());
        let size_mib = self.destination.common.hints.size_mib.within(1..=64)?;
        settings.set("request.bytes.max", &(size_mib.max(2) << 20));
        Ok(())
    }

    pub(super) fn add_splunk(&mut self, own: &Splunk) -> Result<()> {
        let settings = &mut self.settings;
        settings
            .set(TO, &format!("splunk+{}", http_url(&own.url)?.trim_end_matches("/services/collector/raw")));
        settings.set("format", "raw");
        settings.set("events.complete", own.kind.meaning(&[("Raw", ""), ("Event", "true")])?);
        settings.set("error.type", "splunk-failed");
        settings.set("secret.token", &own.token.0);
        settings.set("ack.timeout.ms", &(own.ack_timeout_s.within(180..=600)? * 1000));
        Ok(())
    }

    pub(super) fn add_search(&mut self, own: &Search) -> Result<()> {
        let url = match own.url.given() {
            Some(url) => http_url(url)?.to_owned(),
            None => self.url_of(&own.domain)?,
        };
        let settings = &mut self.settings;
        settings.set(
            TO,
            &format!(
                "opensearch+{}",
                url.trim_start_matches("opensearch+").trim_start_matches("elasticsearch+")
            ),
        );
        settings.set("index", &format!("{}{}", own.index.identifier(80)?, own.rotation.meaning(&ROTATIONS)?));
        let is_elastic = self.destination.name == ELASTICSEARCH;
        settings.set(
            "error.type",
            if is_elastic { "elasticsearch-failed" } else { "AmazonOpenSearchService-failed" },
        );
        if !own.type_name.is_empty() {
            settings.note("TypeName has no effect: an index has only one type");
        }
        if own.ids.format.meaning(&[("FIREHOSE_DEFAULT", false), ("NO_DOCUMENT_ID", true)])? {
            settings.note(
                "DocumentIdOptions has no effect: Weir sets the ids, so that no document is stored twice",
            );
        }
        Ok(())
    }

    pub(super) fn add_redshift(&mut self, own: &Redshift) -> Result<()> {
        let address = own.url.text(512)?.strip_prefix("jdbc:redshift://");
        let address = address.ok_or_else(|| own.url.violation("start with jdbc:redshift://"))?;
        let options = own.copy.options.to_lowercase();
        if !options
            .split_whitespace()
            .filter(|word| !["format", "as", "gzip"].contains(word))
            .eq(["json", "'auto'"])
        {
            return Kind::Invalid.fail("Weir loads only JSON, so CopyOptions must be json 'auto'");
        }
        let name = own.copy.table.text(512)?;
        let (schema, table) = name.split_once('.').unwrap_or(("", name));
        let bucket = &self.destination.bucket;
        let staging = format!("{}/{}", self.bucket_url(bucket)?, bucket.prefix.optional_text(1024)?);
        let settings = &mut self.settings;
        settings.set(TO, &format!("redshift://{address}"));
        settings.set("schema", schema);
        settings.set("schema.evolution", "ignore");
        settings.set("table", table);
        settings.set("error.type", "errors");
        settings.set("user", own.user.optional_text(512)?);
        settings.set("secret.password", &own.password.0);
        settings.set("iam.role", self.destination.common.role.text(512)?);
        settings.set("staging.url", &staging);
        Ok(())
    }

    pub(super) fn add_iceberg(&mut self, own: &Iceberg) -> Result<()> {
        let [table] = &own.tables[..] else {
            return Kind::Invalid
                .fail("In Weir, DestinationTableConfigurationList must have exactly one table");
        };
        if !table.error_prefix.is_empty() {
            self.add_error_prefix(&table.error_prefix)?;
        }
        let url = self.url_of(&own.catalog.arn)?;
        let columns = table.partitions.fields.iter().map(|it| it.column.identifier(1024));
        let settings = &mut self.settings;
        settings.set(TO, &format!("iceberg+{}", url.trim_start_matches("iceberg+")));
        settings
            .set("table", &format!("{}.{}", table.database.identifier(255)?, table.table.identifier(255)?));
        settings.set("error.type", "iceberg-failed");
        settings.set("partition.by", &columns.collect::<Result<Vec<_>>>()?.join(","));
        settings.set("catalog.warehouse", own.catalog.warehouse.optional_text(2048)?);
        settings.set("table.create", &*own.creation.is_on);
        settings.set("schema.evolution", &*own.evolution.is_on);
        Ok(())
    }
}
