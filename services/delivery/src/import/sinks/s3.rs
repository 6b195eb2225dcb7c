//! Confluent's sink for S3.

use std::collections::BTreeSet;

use crate::import::Severity;
use crate::import::flow::{Flow, identifier, quoted};
use crate::import::times::{self, Token};
use crate::import::topics::Spelling;
use crate::import::translation::Translation;

const DAILY: &str = "'year'=YYYY/'month'=MM/'day'=dd";
const HOURLY: &str = "'year'=YYYY/'month'=MM/'day'=dd/'hour'=HH";
const DEFAULT_INTERVAL_MS: u64 = 60_000;

pub(super) fn translate(work: &mut Translation, flow: &mut Flow) {
    translate_bucket(work);
    translate_format(work, flow);
    let spelling = Spelling { keeps_dots: true, is_lower: false, is_path: true };
    let top = work.take_even_empty("topics.dir").unwrap_or_else(|| "topics".to_owned());
    let parts = [top, flow.topics.template(work, "${topic}", spelling), partition_path(work)];
    let parts: Vec<_> = parts.iter().map(|it| it.trim_matches('/')).filter(|it| !it.is_empty()).collect();
    work.set("prefix", parts.join("/") + "/");
    work.set_interval(
        work.spelling(&["rotate.schedule.interval.ms", "rotate.interval.ms"]),
        DEFAULT_INTERVAL_MS,
    );
    let tombstones = work.choice("behavior.on.null.values", &[("fail", "reject"), ("ignore", "skip")]);
    flow.append(work, tombstones);
    work.one_of("directory.delim", &["/"]);
    for setting in ["store.kafka.keys", "store.kafka.headers"] {
        if work.flag(setting) {
            work.unresolved(setting, "a delivery writes no second object; use metadata.columns");
        }
    }
    work.differs(
        "connector.class",
        "objects are named after the delivery and its batch, not after their first offset",
    );
    work.report_all(Severity::NoEquivalent, "flush.size", "interval and batch.bytes end an object");
    work.not_needed("storage.class s3.part.* s3.retry.* s3.elastic.* s3.wan.mode schema.compatibility schema.generator.class \
        schemas.cache.config locale timezone rotate.interval.ms reporter.* s3.path.style.access.enabled");
}

fn translate_bucket(work: &mut Translation) {
    if let Some(bucket) = work.require("s3.bucket.name") {
        work.set("to", format!("s3://{bucket}"));
    }
    work.set("aws.region", "us-west-2");
    work.copy(&[
        ("s3.region", "aws.region"),
        ("store.url", "aws.endpoint.url"),
        ("aws.access.key.id", "aws.access.key.id"),
        ("aws.secret.access.key", "secret.aws.secret.access.key"),
        ("s3.ssea.name", "aws.server.side.encryption"),
        ("s3.sse.kms.key.id", "aws.sse.kms.key.id"),
    ]);
    work.refuse("s3.sse.customer.key");
    if !work.is_set("aws.access.key.id") {
        work.differs("s3.credentials.provider.class", super::NEEDS_GRANT);
    }
}

fn translate_format(work: &mut Translation, flow: &mut Flow) {
    let format = work.choice(
        "format.class",
        &[("JsonFormat", "json"), ("ParquetFormat", "parquet"), ("ByteArrayFormat", "raw")],
    );
    work.set("format", format);
    if format == "parquet" {
        let codec = work.word("parquet.codec", "snappy").replace("uncompressed", "none");
        match codec.as_str() {
            "snappy" | "gzip" | "zstd" | "none" => work.set("compression", codec),
            _ => work.differs("parquet.codec", "the delivery uses zstd"),
        }
        return flow.keep_debezium_encodings(work);
    }
    let (compression, suffix) =
        work.choice("s3.compression.type", &[("none", ("", "")), ("gzip", ("gzip", ".gz"))]);
    work.set("compression", compression);
    if format == "json" {
        if flow.has_raw_values() {
            work.differs(
                "value.converter",
                "a value must be JSON, and is written as such instead of as a string; see format=raw",
            );
        }
        work.set("file.extension", format!(".json{suffix}"));
        return flow.write_json(work);
    }
    let extension = work.take("format.bytearray.extension").unwrap_or_else(|| ".bin".to_owned());
    work.set("file.extension", extension + suffix);
    work.set("schemas", "none");
    match work.take_even_empty("format.bytearray.separator").as_deref() {
        None | Some("\\n") => {}
        Some("") => work.set("delimiter", "none"),
        Some(_) => work.unresolved("format.bytearray.separator", "a delivery writes a line break or nothing"),
    }
}

fn partition_path(work: &mut Translation) -> String {
    let classes = [
        "DefaultPartitioner",
        "FieldPartitioner",
        "TimeBasedPartitioner",
        "DailyPartitioner",
        "HourlyPartitioner",
    ];
    let pattern = match work.one_of("partitioner.class", &classes) {
        "DefaultPartitioner" => return "partition=!{partition}".to_owned(),
        "FieldPartitioner" => {
            let fields = work.list("partition.field.name");
            work.differs("partition.field.name", "values in paths are percent-encoded");
            let parts: Vec<_> =
                fields.iter().map(|it| format!("{it}=!{{field:{}}}", identifier(it))).collect();
            return parts.join("/");
        }
        "DailyPartitioner" => DAILY.to_owned(),
        "HourlyPartitioner" => HOURLY.to_owned(),
        _ => path_format(work),
    };
    time_path(work, &pattern).unwrap_or_else(|| {
        work.unresolved("path.format", "has a pattern without an equivalent; complete prefix");
        String::new()
    })
}

/// The sink rounds each time down to `partition.duration.ms`, which must not change the path.
fn path_format(work: &mut Translation) -> String {
    const DURATION: &str = "partition.duration.ms";
    let pattern = work.require("path.format").unwrap_or_default();
    let units_ms = times::tokens(&pattern).unwrap_or_default().into_iter().map(|token| match token {
        Token::Letters("mm") => 60_000,
        Token::Letters("HH" | "H") => 3_600_000,
        _ => 86_400_000,
    });
    let unit_ms: u64 = units_ms.min().unwrap_or_default();
    if work.take(DURATION).and_then(|it| it.parse().ok()).is_some_and(|ms| !unit_ms.is_multiple_of(ms)) {
        work.differs(DURATION, "times are not rounded down to it, so there are more directories");
    }
    pattern
}

fn time_path(work: &mut Translation, pattern: &str) -> Option<String> {
    const EXTRACTOR: &str = "timestamp.extractor";
    let extractor = work.one_of(EXTRACTOR, &["Wallclock", "Record", "RecordField"]);
    let mut path = String::new();
    let mut members = BTreeSet::new();
    for token in times::tokens(pattern)? {
        match token {
            Token::Text(text) => path += text,
            Token::Letters(letters) => {
                // In Joda-Time, Y is the calendar year.
                let letters = Some(letters.replace('Y', "y")).filter(|it| times::is_in_templates(it))?;
                if extractor == "RecordField" {
                    members.insert(format!(
                        "{}: strftime({})",
                        quoted(&letters),
                        times::jq_format(&letters, false)?
                    ));
                }
                path += &format!("!{{{}:{letters}}}", if members.is_empty() { "timestamp" } else { "field" });
            }
        }
    }
    if extractor == "Wallclock" {
        work.differs(EXTRACTOR, "the path has the time of the record instead of the time of the write");
    }
    if extractor == "RecordField" {
        work.one_of("timezone", &["UTC", "Etc/UTC", "GMT"]);
        let field = work.take("timestamp.field").unwrap_or_else(|| "timestamp".to_owned());
        let field = field.split('.').map(identifier).collect::<Vec<_>>().join(".");
        let members = Vec::from_iter(members).join(", ");
        work.set(
            "prefix.jq",
            format!(r#".{field} | (if type == "number" then . else tomillis end) / 1000 | {{{members}}}"#),
        );
    }
    work.copy(&[("timezone", "time.zone")]);
    Some(path)
}
