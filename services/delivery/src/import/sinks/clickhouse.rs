//! ClickHouse's own sink.

use crate::import::flow::Flow;
use crate::import::topics::Spelling;
use crate::import::translation::Translation;

pub(super) fn translate(work: &mut Translation, flow: &mut Flow) {
    let scheme = work.choice("ssl", &[("true", "https"), ("false", "http")]);
    let port = work.word("port", "8443");
    if let Some(host) = work.require("hostname") {
        work.set_endpoint("hostname", "clickhouse+", &format!("{scheme}://{host}:{port}"));
    }
    work.set("user", "default");
    work.copy(&[("username", "user"), ("password", "secret.password"), ("database", "database")]);
    flow.topics.map(work, "topic2TableMap", '=');
    let table = flow.topics.template(
        work,
        "${topic}",
        Spelling { keeps_dots: true, is_lower: false, is_path: false },
    );
    work.set("table", table);
    work.set("interval", super::PROMPT_INTERVAL);
    work.set("rounding", "true");
    if !work.flag("exactlyOnce") {
        work.set("guarantee", "at-least-once");
    }
    if !work.flag("auto.evolve") {
        // The sink drops the fields that have no column.
        work.set("schema.evolution", "ignore");
    }
    flow.keep_debezium_encodings(work);
    work.differs("connector.class", "a number for a column of dates or times needs its unit in column.types");
    work.one_of("enableDbTopicSplit", &["false"]);
    work.one_of("insertFormat", &["none", "json"]);
    work.refuse("dateTimeFormats");
    work.not_needed(
        "customInsertFormat bypassRowBinary tableRefreshInterval keeperOnCluster zkPath zkDatabase \
        tolerateStateMismatch timeoutSeconds retryCount client_version ignorePartitionsWhenBatching buffer*",
    );
}
