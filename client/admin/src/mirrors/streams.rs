//! Starts new shards in the Kinesis streams of a cluster that is being promoted.

use std::collections::BTreeMap;

use metadata::pair::objects::Fields;
use metadata::pair::objects::calls::{ObjectCall, reply_in};

use super::offsets;
use crate::AdminError;
use crate::client::Client;
use crate::streams::{ShardMap, values_of};

/// Without new shards, new records would get the sequence numbers of lost ones. A repetition only adds empty shards.
pub async fn continue_after_loss(client: &Client) -> Result<(), AdminError> {
    let (_, streams): (_, BTreeMap<String, Fields>) =
        reply_in(&client.call(&ObjectCall::Streams.request()).await?)?;
    if streams.is_empty() {
        return Ok(());
    }
    let mut changes = BTreeMap::new();
    for topic in client.metadata(None).await?.topics {
        let name = topic.name.unwrap_or_default();
        let Some(values) = streams.get(name.as_str()).map(values_of) else { continue };
        let count = topic.partitions.len() as i32;
        // One damaged map must not prevent a fail-over. The requests for its stream report it.
        let Ok(mut map) = ShardMap::read(&name, count, 0, &values) else { continue };
        let partitions: Vec<_> = (0..count).map(|index| (name.clone(), index)).collect();
        let ends: Vec<i64> = offsets(client, &partitions).await?.into_values().collect();
        map.continue_after_restore(&ends, client.host.clock().wall_ms());
        changes.insert(name.to_string(), map.changes_to(&values));
    }
    reply_in::<()>(&client.call(&ObjectCall::ContinueStreams(changes).request()).await?)?;
    Ok(())
}
