//! The record bytes between zones: a chart by cause, and the topics with the most traffic.

use std::collections::BTreeMap;

use protocol::Str;
use protocol::history::Measure;

use crate::cells::topic_link;
use crate::chart::{self, Unit};
use crate::history::{History, Query};
use crate::prelude::*;

pub(super) const PATH: &str = "/zones";
pub(super) const TITLE: &str = "Traffic between zones";

/// Each cause, with its measure for a broker and for a topic.
const CAUSES: [(&str, Measure, Measure); 4] = [
    ("Producers", Measure::ZoneProduced, Measure::TopicZoneProduced),
    ("Replication", Measure::ZoneReplicated, Measure::TopicZoneReplicated),
    ("Consumers", Measure::ZoneConsumed, Measure::TopicZoneConsumed),
    ("Unknown zone", Measure::ZoneUnknown, Measure::TopicZoneUnknown),
];

type Rates = [f64; CAUSES.len()];
type Row = (Str, Rates);

pub(super) async fn show(visit: Visit) -> Outcome {
    let queries =
        CAUSES.map(|(_, of_broker, of_topic)| [Query::whole(of_broker, ""), Query::latest(of_topic)]);
    let history = History::read(visit.client(), queries.as_flattened()).await;
    history.missing.iter().for_each(|why| visit.missing("Rates", why));
    let lines = CAUSES.map(|(label, measure, _)| history.line(label, measure, ""));
    let sees_cluster = !history.lines_by_broker(Measure::ZoneProduced, "").is_empty();
    let body = html! {
        @if sees_cluster {
            (chart::ranges(&visit))
            div.charts { (chart::render(&visit, "Records between zones", Unit::BytesPerSecond, &lines)) }
        }
        (table(&visit, &history))
        p.muted {
            "The zone of a broker is its " code { "broker.rack" } ". Clients in an unknown zone may or may not cross zones; "
            code { "weir.zone.subnets" } " gives them one. The topic setting " code { "weir.replication.via" }
            " sends records through the bucket instead."
        }
    };
    visit.page(TITLE).crumb("Overview", visit.url("/")).refreshing().body(body)
}

fn table(visit: &Visit, history: &History) -> Markup {
    let mut by_topic: BTreeMap<Str, Rates> = BTreeMap::new();
    for (at, (_, _, measure)) in CAUSES.into_iter().enumerate() {
        for (topic, rate) in history.latest(measure) {
            by_topic.entry(topic).or_default()[at] = rate;
        }
    }
    let mut rows: Vec<Row> = by_topic.into_iter().collect();
    let total = |row: &Row| row.1.iter().sum::<f64>();
    rows.sort_by(|a, b| total(b).total_cmp(&total(a)));
    let mut table = Table::new(visit, "Topics", rows)
        .filter(|row| &row.0)
        .empty("No topic that you may see sends records between zones now.")
        .column(Column::new("Topic", |row: &Row| topic_link(visit, &row.0)).sorted(|a, b| a.0.cmp(&b.0)));
    for (at, (label, ..)) in CAUSES.into_iter().enumerate() {
        let cell = move |row: &Row| html! { (Unit::BytesPerSecond.format(row.1[at])) };
        table = table.column(Column::number(label, cell).sorted(move |a, b| a.1[at].total_cmp(&b.1[at])));
    }
    table.render()
}
