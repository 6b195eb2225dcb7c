//! Deletes the messages of a topic or of one partition.
//!
//! The form carries the end offsets that the page has shown, so messages that arrive afterwards stay.

use std::collections::BTreeMap;

use admin::offsets::{EARLIEST, LATEST};
use admin::topics;
use protocol::access::Operation;

use super::settings::Cleanup;
use super::{sub_page, uses};
use crate::messages::source::Source;
use crate::prelude::*;
use crate::topic::Topic;

pub(super) async fn page(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    topic.require(Operation::Delete)?;
    let uses = uses(&visit, &topic, "topic delete-records").await?;
    let (indexes, subject) = match visit.param("partition") {
        "" => (topic.indexes(), "topic".to_owned()),
        text => topic.parse_partition(text).map(|index| (vec![index], format!("partition {index}")))?,
    };
    let page = sub_page(&visit, &topic, &format!("Empty {subject}"));
    if topic.allows(Operation::DescribeConfigs) && !Cleanup::read(&visit, &topic).await?.deletes {
        let why = "A topic can be emptied only if its `cleanup.policy` includes `delete`.";
        return page.error(Some(why)).body(Markup::default());
    }
    let source = Source::uncommitted(&visit, &topic);
    let (starts, ends) = tokio::join!(source.offsets(&indexes, EARLIEST), source.offsets(&indexes, LATEST));
    let mut messages = 0i64;
    let mut offsets = Vec::new();
    for index in &indexes {
        let unknown = |why| Problem::unavailable(format!("Partition {index} cannot be read: {why}"));
        let start = starts[index].clone().map_err(unknown)?;
        let end = ends[index].clone().map_err(unknown)?;
        messages = messages.saturating_add((end - start).max(0));
        offsets.push(format!("{index}:{end}"));
    }
    let fields = html! {
        p.note.bad {
            "This deletes " strong { (format::counted(messages, "record")) } " in "
            @if visit.param("partition").is_empty() { (format::counted(indexes.len(), "partition")) } @else { (subject) }
            " of " strong { (topic.name.as_str()) } ", even if groups have not read them. It cannot be undone."
        }
        (uses)
        p { "The topic, its settings, and records that arrive from now on stay." }
        (form::hidden("partition", visit.param("partition")))
        (form::hidden("topic-id", topic.id))
        (form::hidden("offsets", offsets.join(" ")))
        (form::confirmation(&topic.name))
        (form::danger("Delete records"))
    };
    let submit = async {
        visit.confirm(&topic.name)?;
        if visit.param("topic-id") != topic.id.to_string() {
            return Err(Problem::invalid(
                "Nothing was changed, because the topic was created again. Check the numbers.",
            ));
        }
        let before = decode(visit.param("offsets"))
            .filter(|before| before.keys().all(|it| indexes.binary_search(it).is_ok()));
        let before = before.ok_or_else(|| Problem::invalid("The offsets are not valid."))?;
        topics::delete_records(visit.client(), &topic.name, &before).await?;
        visit.done(topic.url(&visit).segment("partitions"), "Deleted the records.")
    };
    page.form(fields, submit).await
}

/// `0:100 1:40`. A negative offset would mean the current end.
fn decode(text: &str) -> Option<BTreeMap<i32, i64>> {
    let entry = |word: &str| {
        let (index, offset) = word.split_once(':')?;
        Some((index.parse().ok()?, offset.parse().ok().filter(|offset: &i64| *offset >= 0)?))
    };
    text.split(' ').map(entry).collect()
}
