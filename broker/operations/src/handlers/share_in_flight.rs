//! Lists the records in flight on this broker, for a DescribeShareGroupOffsets request with Weir's field `in_flight`.

use std::collections::BTreeSet;
use std::ops::Range;

use broker::Broker;
use coordination::share_partitions::Queue;
use coordinator::share_partition::{Delivery, RecordState};
use protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as Group, DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic, InFlightRange,
};
use protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Resource};

pub(super) fn describe(
    broker: &Broker,
    cx: &Context,
    request: &DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let group_ids: BTreeSet<&Str> = request.groups.iter().map(|group| &group.group_id).collect();
    let groups = group_ids.into_iter().map(|group_id| group(broker, cx, group_id)).collect();
    DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
}

fn group(broker: &Broker, cx: &Context, group_id: &Str) -> Group {
    let mut group = Group { group_id: group_id.clone(), ..Default::default() };
    if !cx.allowed(Operation::Describe, Resource::group(group_id)) {
        return Group { error_code: ErrorCode::GroupAuthorizationFailed.code(), ..group };
    }
    for queues in broker.share_partitions.of_group(group_id).chunk_by(|a, b| a.key.topic_id == b.key.topic_id)
    {
        let (topic_name, topic_id) = (queues[0].partition.topic.clone(), queues[0].key.topic_id);
        if cx.allowed(Operation::Describe, Resource::topic(&topic_name)) {
            let partitions = queues.iter().filter_map(|queue| partition(queue)).collect();
            group.topics.push(Topic { topic_name, topic_id, partitions, ..Default::default() });
        }
    }
    group
}

fn partition(queue: &Queue) -> Option<Partition> {
    queue.check_open().ok()?;
    let (now_ms, leader_epoch) = (queue.now_ms(), queue.partition.leader_epoch());
    queue.inspect(|machine| Partition {
        partition_index: queue.key.partition,
        start_offset: machine.start_offset(),
        leader_epoch,
        in_flight: machine
            .in_flight()
            .filter_map(|(offsets, delivery)| range(offsets, delivery, now_ms))
            .collect(),
        ..Default::default()
    })
}

fn range(offsets: Range<i64>, delivery: &Delivery, now_ms: i64) -> Option<InFlightRange> {
    let (state, member) = match &delivery.state {
        RecordState::Available => ("available", None),
        RecordState::BackingOff { .. } => ("backoff", None),
        RecordState::Acquired { member, .. } => ("acquired", Some(member)),
        RecordState::Archiving(_) => ("dead-letter", None),
        RecordState::Acknowledged | RecordState::Archived => return None,
    };
    Some(InFlightRange {
        first_offset: offsets.start,
        last_offset: offsets.end - 1,
        state: Str::from_static(state),
        delivery_count: delivery.count,
        member_id: member.cloned().unwrap_or_default(),
        remaining_ms: delivery.state.deadline_ms().map_or(-1, |deadline_ms| (deadline_ms - now_ms).max(0)),
        ..Default::default()
    })
}
