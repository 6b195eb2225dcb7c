//! ShareGroupDescribe: the state, members and assignments of a share group.

use metadata::Topics;
use protocol::Str;
use protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};

use super::{Member, ShareGroup, assignor};

impl ShareGroup {
    pub(crate) fn describe(&self, topics: &Topics) -> DescribedGroup {
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: Str::from_static(self.state_name()),
            group_epoch: self.epoch,
            assignment_epoch: self.target_epoch,
            assignor_name: Str::from_static(assignor::NAME),
            members: self.members.iter().map(|(id, member)| describe_member(id, member, topics)).collect(),
            ..Default::default()
        }
    }
}

/// Omits deleted topics, because their names are unknown.
fn describe_member(id: &Str, member: &Member, topics: &Topics) -> DescribedMember {
    let assigned = member.assigned.iter().filter_map(|(&topic_id, partitions)| {
        let topic_name = topics.by_id(topic_id)?.name.clone();
        let partitions = partitions.iter().copied().collect();
        Some(TopicPartitions { topic_id, topic_name, partitions, ..Default::default() })
    });
    let subscription = member.subscription.clone();
    DescribedMember {
        member_id: id.clone(),
        rack_id: subscription.rack_id,
        member_epoch: member.epoch,
        client_id: subscription.client_id,
        client_host: subscription.client_host,
        subscribed_topic_names: subscription.topics.into_iter().collect(),
        assignment: Assignment { topic_partitions: assigned.collect(), ..Default::default() },
        ..Default::default()
    }
}
