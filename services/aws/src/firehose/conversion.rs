//! Translates the conversion of JSON to Parquet. A subject of the schema registry stands for the table in Glue.

use super::arguments::{Conversion, GlueTable, Reader};
use super::translation::Translation;
use crate::error::{Kind, Result};

const COMPRESSIONS: [(&str, &str); 3] = [("SNAPPY", "snappy"), ("GZIP", "gzip"), ("UNCOMPRESSED", "none")];

/// Whether deliveries read this format of Joda-Time without knowing it.
fn is_recognized(format: &str) -> bool {
    let rest = format.strip_prefix("yyyy-MM-dd").map(|it| it.trim_start_matches(['\'', 'T', ' ']));
    let time = rest.map(|it| it.trim_end_matches(['.', 'S', 'Z', '\'']));
    format == "millis" || matches!(time, Some("" | "HH:mm" | "HH:mm:ss"))
}

impl Translation<'_> {
    pub(super) fn add_conversion(&mut self, conversion: &Conversion) -> Result<()> {
        let writer = &conversion.output.writer.0;
        if writer.orc.given().is_some() {
            return Kind::Invalid.fail("Weir has no equivalent of OrcSerDe; use ParquetSerDe");
        }
        self.settings.0.remove("delimiter");
        self.settings.set("format", "parquet");
        self.settings.set("compression", writer.parquet.compression.meaning(&COMPRESSIONS)?);
        self.settings.set("error.type", "format-conversion-failed");
        let reader = &conversion.input.reader.0;
        match conversion.table.given().map(|table| self.subject_of(table)).transpose()?.flatten() {
            Some(subject) => self.add_schema(&subject, reader),
            None => self.add_inference(reader),
        }
    }

    fn subject_of(&self, table: &GlueTable) -> Result<Option<String>> {
        let mut name = format!("{}/{}", table.database.text(1024)?, table.table.text(1024)?);
        if !["", "LATEST"].contains(&table.version.as_str()) {
            name = format!("{name}:{}", table.version.text(1024)?);
        }
        match self.require_entry("Weir cannot read Glue, and SchemaConfiguration", &name, "SUBJECT") {
            Err(error) if error.kind == Kind::Invalid && self.has_old_layout => Ok(None),
            result => result.map(Some),
        }
    }

    fn add_schema(&mut self, subject: &str, Reader { open_x, hive }: &Reader) -> Result<()> {
        if !hive.time_formats.iter().all(|format| is_recognized(format)) {
            return Kind::Invalid
                .fail("In Weir, TimestampFormats may have only millis and the formats of ISO 8601");
        }
        self.settings.set("schema.subject", subject);
        self.settings.set("columns.fixed", "true");
        self.settings.set("names.ignore.case", &open_x.ignores_case.given().is_none_or(|it| **it));
        self.settings.set("names.replace.dots", &*open_x.replaces_dots);
        if let Some(sources) = open_x.sources.given() {
            self.settings.set("columns.sources", &**sources);
        }
        Ok(())
    }

    fn add_inference(&mut self, Reader { open_x, hive }: &Reader) -> Result<()> {
        if *open_x.replaces_dots || open_x.sources.check(|it| it.is_on()) || !hive.time_formats.is_empty() {
            return Kind::Invalid
                .fail("The options of Deserializer need a table in SchemaConfiguration that has a subject");
        }
        // A function expects whole records.
        if self.has_formats_3 && ["split", "transform"].iter().all(|name| self.settings.get(name).is_empty())
        {
            self.settings.set("split", "json");
        }
        self.settings
            .note("Each Parquet file infers its own columns, because the stream has no table with a subject");
        Ok(())
    }
}
