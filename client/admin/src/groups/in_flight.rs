//! The unfinished records of a share group, and the members that hold them.
//!
//! Only partition leaders know them. They report them in Weir-specific fields of DescribeShareGroupOffsets.

use protocol::messages::DescribeShareGroupOffsetsRequest;
pub use protocol::messages::describe_share_group_offsets_response::InFlightRange;
use wire::client::NamedPartition;

use super::share_offsets;
use crate::client::Client;
use crate::error::check_resource;
use crate::{AdminError, Remarks, each_broker};

/// The ranges of all leaders that respond, sorted by partition and offset.
pub async fn read(
    client: &Client,
    name: &str,
    remarks: &mut Remarks,
) -> Result<Vec<(NamedPartition, InFlightRange)>, AdminError> {
    let request =
        DescribeShareGroupOffsetsRequest { in_flight: true, ..share_offsets::describe_request(name) };
    let responses = each_broker(client, &request).await?;
    responses.silent.into_iter().for_each(|why| remarks.failure(why));
    let mut ranges = Vec::new();
    for group in responses.received.into_iter().flat_map(|(_, response)| response.groups) {
        check_resource(&format!("group {name}"), group.error_code, group.error_message.as_ref())?;
        for topic in group.topics {
            for p in topic.partitions {
                let partition = (topic.topic_name.clone(), p.partition_index);
                ranges.extend(p.in_flight.into_iter().map(|range| (partition.clone(), range)));
            }
        }
    }
    ranges.sort_by(|a, b| (&a.0, a.1.first_offset).cmp(&(&b.0, b.1.first_offset)));
    Ok(ranges)
}
