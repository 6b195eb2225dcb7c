//! `weir group delete-offsets`: deletes committed offsets, or the state of a share group for whole topics.

use std::collections::BTreeMap;

use admin::client::{Client, check_code, to_message, topic_and_partitions};
use admin::groups::describe::describe;
use admin::groups::{GroupType, share_offsets};
use admin::ownership::check_group_change;
use admin::permissions::{self, Operation};
use protocol::Str;
use protocol::messages::OffsetDeleteRequest;
use protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use serde_json::Value;

use crate::output::Output;

const COLUMNS: &[&str] = &["group", "topic", "partition", "deleted"];

pub(super) async fn run(client: &Client, name: &str, topics: &[String]) -> Result<Output, String> {
    if client.is_dry_run {
        check(client, name, topics).await?;
    }
    // Describing requires permissions on all topics of the group, which deleting does not.
    match describe(client, name).await {
        Ok(Some(group)) if group.kind == GroupType::Share => of_share_group(client, name, topics).await,
        _ => committed(client, name, topics).await,
    }
}

async fn check(client: &Client, name: &str, topics: &[String]) -> Result<(), String> {
    let group = super::check_deletion(client, name).await?;
    for text in topics {
        let (topic, _) = topic_and_partitions(text)?;
        permissions::check_topic(client, &topic, Operation::Read).await?;
        let topic = Str::from(topic);
        if group.kind == GroupType::Share || group.members.iter().any(|it| it.assigned.contains_key(&topic)) {
            super::check_empty(&group)?;
        }
    }
    Ok(())
}

async fn of_share_group(client: &Client, name: &str, topics: &[String]) -> Result<Output, String> {
    if let Some((topic, _)) = topics.iter().find_map(|text| text.split_once(':')) {
        return Err(format!(
            "the offsets of a share group can be deleted only for whole topics; use --topic {topic}"
        ));
    }
    let mut output = Output::new(COLUMNS);
    for topic in topics {
        let deleted =
            if client.is_dry_run { Ok(()) } else { share_offsets::delete(client, name, topic).await };
        output.row(vec![name.into(), topic.as_str().into(), Value::Null, deleted.is_ok().into()]);
        deleted.unwrap_or_else(|why| output.failure(why));
    }
    Ok(output)
}

async fn committed(client: &Client, name: &str, topics: &[String]) -> Result<Output, String> {
    let mut wanted: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for text in topics {
        let (topic, partitions) = topic_and_partitions(text)?;
        let partitions = match partitions {
            Some(partitions) => partitions,
            None => client.topic(&topic).await?.partitions.iter().map(|p| p.partition_index).collect(),
        };
        wanted.entry(topic).or_default().extend(partitions);
    }
    let mut output = Output::new(COLUMNS);
    if client.is_dry_run {
        for (topic, index) in
            wanted.iter().flat_map(|(topic, all)| all.iter().map(move |index| (topic, *index)))
        {
            output.row(vec![name.into(), topic.as_str().into(), index.into(), true.into()]);
        }
        return Ok(output);
    }
    let topic = |(name, partitions): (String, Vec<i32>)| OffsetDeleteRequestTopic {
        name: Str::from(name),
        partitions: partitions
            .into_iter()
            .map(|partition_index| OffsetDeleteRequestPartition { partition_index, ..Default::default() })
            .collect(),
        ..Default::default()
    };
    let group = Str::from(name);
    let request = OffsetDeleteRequest {
        group_id: group.clone(),
        topics: wanted.into_iter().map(topic).collect(),
        ..Default::default()
    };
    let response = client.cluster.call_coordinator(&group, &request, |response| response.error_code).await;
    let response = response.map_err(to_message)?;
    check_group_change(name, &format!("group {name}"), response.error_code)?;
    for topic in &response.topics {
        let mut partitions: Vec<_> = topic.partitions.iter().collect();
        partitions.sort_by_key(|p| p.partition_index);
        for p in partitions {
            let what = format!("cannot delete the offset of {}-{}", topic.name, p.partition_index);
            let result = check_code(&what, p.error_code, None);
            let row =
                [name.into(), topic.name.as_str().into(), p.partition_index.into(), result.is_ok().into()];
            output.row(row.to_vec());
            if let Err(why) = result {
                output.failure(why);
            }
        }
    }
    Ok(output)
}
