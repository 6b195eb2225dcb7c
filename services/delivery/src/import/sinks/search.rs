//! Confluent's sink for Elasticsearch, and Aiven's for OpenSearch.

use crate::import::Severity;
use crate::import::flow::Flow;
use crate::import::topics::Spelling;
use crate::import::translation::Translation;

const URL: &str = "connection.url";

/// `kind` is the start of the delivery's URL.
pub(super) fn translate(work: &mut Translation, flow: &mut Flow, kind: &str) {
    translate_connection(work, kind);
    flow.write_json(work);
    let stream = data_stream(work);
    flow.topics.map(work, "topic.index.map", ':');
    flow.topics.map(work, "topic.to.external.resource.mapping", ':');
    let spelling = Spelling { keeps_dots: true, is_lower: true, is_path: true };
    let index = flow.topics.template(work, stream.as_deref().unwrap_or("${topic}"), spelling);
    work.set("index", index);
    let tombstones = work
        .choice("behavior.on.null.values", &[("fail", "reject"), ("ignore", "skip"), ("delete", "delete")]);
    let strategies = [("topic.partition.offset", false), ("none", false), ("record.key", true)];
    let keeps_key = work.choice("key.ignore.id.strategy", &strategies);
    let method = work.spelling(&["write.method", "index.write.method"]);
    let update = work.choice(method, &[("insert", ""), ("upsert", "merge")]);
    if work.flag("key.ignore") && !keeps_key || stream.is_some() {
        flow.append(work, tombstones);
        work.differs(
            "key.ignore",
            "the id of a new document has the id of the topic, the partition and the offset",
        );
    } else {
        work.set("update", update);
        flow.upsert(work, tombstones);
    }
    let skips_malformed = work.word("behavior.on.malformed.documents", "fail") != "fail";
    if work.flag("drop.invalid.message") || skips_malformed {
        work.set("on.reject", "dead-letter");
    }
    if !work.flag("schema.ignore") {
        work.differs(
            "schema.ignore",
            "a delivery creates no mappings; use an index template for new indexes",
        );
    }
    work.one_of("compact.map.entries", &["true"]);
    work.one_of("external.resource.usage", &["disabled", "index", "alias_index"]);
    work.refuse("topic.key.ignore external.version.header routing.* existing.resource.* topic.to.existing.*");
}

fn translate_connection(work: &mut Translation, kind: &str) {
    let urls = work.take(URL).unwrap_or_default();
    // A password can contain a comma.
    let second =
        urls.match_indices(',').map(|(at, _)| at).find(|at| urls[at + 1..].trim_start().starts_with("http"));
    work.set_endpoint(URL, kind, urls[..second.unwrap_or(urls.len())].trim_end());
    if second.is_some() {
        work.differs(URL, "the delivery uses only the first server");
    }
    work.copy(&[("connection.username", "user"), ("connection.password", "secret.password")]);
    if work.flag("connection.compression") {
        work.set("compression", "gzip");
    }
    work.set("interval", super::PROMPT_INTERVAL);
    work.report_all(Severity::NoEquivalent, "elastic.https.ssl.truststore.*", super::NEEDS_PEM);
    work.not_needed(
        "type.name max.in.flight.requests max.buffered.records flush.* read.timeout.ms connection.timeout.ms \
        bulk.size.bytes max.connection.idle.time.ms elastic.security.protocol log.sensitive.data",
    );
}

/// The format of the data stream's name, if the sink writes to one.
fn data_stream(work: &mut Translation) -> Option<String> {
    let kind = work.word("data.stream.type", "none");
    let format = match work.take("data.stream.dataset").filter(|_| kind != "none") {
        Some(dataset) => format!("{kind}-{dataset}-{}", work.word("data.stream.namespace", "${topic}")),
        None if work.flag("data.stream.enabled") => {
            work.take("data.stream.prefix").map_or_else(String::new, |it| it + "-") + "${topic}"
        }
        None => return None,
    };
    work.one_of("data.stream.timestamp.field", &["@timestamp"]);
    work.set("timestamp.field", "@timestamp");
    Some(format)
}
