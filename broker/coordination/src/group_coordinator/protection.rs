//! Keeps clients from changing the groups of deliveries. Their tasks are not members, so these groups look unused.

use coordinator::Refusal;
use metadata::Image;
use metadata::deliveries::{Delivery, RESTORED};
use metadata::ownership::{Owner, delivery_of_group, group_refusal};
use protocol::ErrorCode;
use protocol::messages::OffsetCommitRequest;

fn check(image: &Image, group: &str, code: ErrorCode) -> Result<(), Refusal> {
    let message = Owner::of_group(image, group).and_then(|_| group_refusal(group));
    message.map_or(Ok(()), |message| Err(Refusal { code, message }))
}

/// The error is that of any group in use.
pub fn check_deletion(image: &Image, group: &str) -> Result<(), Refusal> {
    check(image, group, ErrorCode::NonEmptyGroup)
}

/// For joins and new offsets. Clients do not retry the error.
pub fn check_use(image: &Image, group: &str) -> Result<(), Refusal> {
    check(image, group, ErrorCode::InvalidGroupId)
}

/// Only a restore commits outside of a transaction. Unlike a reset, it has the state of the tasks as metadata.
pub fn check_commit(image: &Image, request: &OffsetCommitRequest) -> Result<(), Refusal> {
    let delivery = delivery_of_group(&request.group_id).and_then(|name| Delivery::named(image, name));
    let mut offsets = request.topics.iter().flat_map(|topic| &topic.partitions);
    let is_restore = delivery.is_some_and(|it| !it.value(RESTORED).is_empty())
        && offsets.all(|it| it.committed_metadata.as_ref().is_some_and(|text| text.starts_with('{')));
    if is_restore { Ok(()) } else { check_use(image, &request.group_id) }
}

/// The transactional id of a task is its group, a dot and its number.
pub fn check_transaction(image: &Image, group: &str, transactional_id: &str) -> Result<(), Refusal> {
    let is_task = transactional_id.strip_prefix(group).is_some_and(|rest| rest.starts_with('.'));
    if is_task { Ok(()) } else { check_use(image, group) }
}
