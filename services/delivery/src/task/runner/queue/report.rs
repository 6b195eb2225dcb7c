//! Stores what a member of a share group has done, for `weir function list` and `weir group lag --why`.
//!
//! All members change the same entries. If two do so at the same moment, the counts of one report are lost.

use std::collections::BTreeMap;

use admin::functions::stored::{self, Activity};
use client::consumer::{Connections, Positions, commit_before_joining};
use protocol::{Str, Uuid};
use wire::client::ClusterError;

use crate::task::ledger::Input;

/// `errors` are by partition, with the offset of the failing batch. Partition 0 has the sum of all `activity`.
pub(super) async fn store(
    kafka: Connections,
    input: Input,
    topic_id: Uuid,
    errors: BTreeMap<i32, (i64, String)>,
    activity: Activity,
) -> Result<(), ClusterError> {
    let topic = Str::from(input.topic);
    let mut entries = stored::read(&kafka.cluster, &input.group, true).await?;
    entries.retain(|(own, index), _| *own == topic && *index == 0);
    let sum = &mut entries.entry((topic.clone(), 0)).or_default().function;
    *sum = Some(activity.plus(sum.take().unwrap_or_default()));
    for (index, (offset, error)) in errors {
        let entry = entries.entry((topic.clone(), index)).or_default();
        entry.failing_offset = Some(offset);
        entry.function_error = Some(error);
    }
    let positions: Positions =
        entries.into_iter().map(|(partition, entry)| (partition, entry.with_offset(-1))).collect();
    commit_before_joining(&kafka, &stored::group_for_share(&input.group), topic_id, &positions).await
}
