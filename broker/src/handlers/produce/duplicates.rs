//! Removes repeated topics and partitions from a Produce request.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use protocol::messages::ProduceRequest;
use protocol::messages::produce_request::TopicProduceData;
use protocol::{Str, Uuid};

/// Merges repeated topics and partitions at the position of their first occurrence. As in Kafka, only the last records
/// of a repeated partition are written.
pub(super) fn merge_duplicates(request: &mut ProduceRequest) {
    if let [topic] = &request.topic_data[..]
        && topic.partition_data.is_sorted_by(|a, b| a.index < b.index)
    {
        return;
    }
    let mut all = Vec::new();
    for topic in &request.topic_data {
        all.extend(topic.partition_data.iter().map(|data| (topic.topic_id, &topic.name, data.index)));
    }
    all.sort_unstable();
    let is_next = |pair: &&[(Uuid, &Str, i32)]| (pair[0].0, pair[0].1) != (pair[1].0, pair[1].1);
    let topics = all.windows(2).filter(is_next).count() + usize::from(!all.is_empty());
    let named = request.topic_data.iter().filter(|topic| !topic.partition_data.is_empty()).count();
    if topics == named && all.windows(2).all(|pair| pair[0] != pair[1]) {
        return;
    }
    let mut places: BTreeMap<(Uuid, Str), usize> = BTreeMap::new();
    let mut first: BTreeMap<(usize, i32), usize> = BTreeMap::new();
    let mut merged: Vec<TopicProduceData> = Vec::with_capacity(topics);
    for mut topic in std::mem::take(&mut request.topic_data) {
        let partitions = std::mem::take(&mut topic.partition_data);
        let at = *places.entry((topic.topic_id, topic.name.clone())).or_insert(merged.len());
        if at == merged.len() {
            merged.push(topic);
        }
        for data in partitions {
            let known = &mut merged[at].partition_data;
            match first.entry((at, data.index)) {
                Entry::Occupied(place) => known[*place.get()] = data,
                Entry::Vacant(vacant) => {
                    vacant.insert(known.len());
                    known.push(data);
                }
            }
        }
    }
    request.topic_data = merged;
}
