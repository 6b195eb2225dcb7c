//! While the users and ACLs of a cluster are being restored, a refusal may be wrong. Kafka's clients give up after one, but
//! try again if their connection ends. So the server closes the connection instead.

use protocol::ErrorCode;

use super::Shared;
use crate::reply::EncodedReply;

const REFUSALS: [ErrorCode; 4] = [
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
];

/// Weir's commands get their refusals, because the person who restores the cluster must see them.
pub(super) fn hides_refusals(shared: &Shared) -> bool {
    shared.server.config.awaits_access.as_ref().is_some_and(|awaits| awaits()) && !shared.peer.is_weir()
}

pub(super) fn without_refusal(reply: EncodedReply) -> EncodedReply {
    let is_refusal = |(code, _): &(i16, u32)| REFUSALS.contains(&ErrorCode::from_code(*code));
    match reply {
        EncodedReply::Now(encoded) if encoded.errors.others.iter().any(is_refusal) => {
            EncodedReply::Close("the client lacks a permission, and the ACLs are not restored yet".to_owned())
        }
        EncodedReply::Later(later) => {
            EncodedReply::Later(Box::pin(async move { without_refusal(later.await) }))
        }
        other => other,
    }
}
