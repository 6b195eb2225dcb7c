//! Decides what a leader's response means for a batch that may have been sent before.

use protocol::ErrorCode;
use protocol::messages::produce_response::PartitionProduceResponse;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Stored,
    /// It is in no log, so its records can go into another batch.
    Rejected,
    /// Like `Rejected`, but the producer needs a new epoch, because the leader has lost its earlier batches.
    OutOfSequence,
    /// Only a repetition of the same batch can show whether it is stored.
    Unknown,
    /// It may be stored, and no repetition would show that.
    Undecidable,
}

/// `sealed_in` is the partition's leader epoch in an image that has the end of the batch's shard. The leader of that
/// epoch has all records of the shard, and looks for the batch before it reports the shard as closed. Release 0.2 does
/// not look, and reports no epoch.
pub(super) fn decide(
    response: &PartitionProduceResponse,
    may_be_stored: bool,
    sealed_in: Option<i32>,
) -> Outcome {
    let has_whole_shard = sealed_in.is_some_and(|epoch| response.current_leader.leader_epoch >= epoch);
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => Outcome::Stored,
        ErrorCode::FencedLeaderEpoch if !may_be_stored || has_whole_shard => Outcome::Rejected,
        code if code.is_retriable() && response.record_errors.is_empty() => Outcome::Unknown,
        _ if may_be_stored => Outcome::Undecidable,
        ErrorCode::UnknownServerError => Outcome::Undecidable,
        ErrorCode::OutOfOrderSequenceNumber | ErrorCode::InvalidProducerEpoch => Outcome::OutOfSequence,
        _ => Outcome::Rejected,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_that_may_be_stored_leaves_its_shard_only_with_proof() {
        let closed = ErrorCode::FencedLeaderEpoch;
        for (code, leader_epoch, may_be_stored, sealed_in, expected) in [
            (closed, -1, false, None, Outcome::Rejected),
            (closed, 4, true, Some(4), Outcome::Rejected),
            (closed, 4, true, None, Outcome::Unknown),
            (closed, 3, true, Some(4), Outcome::Unknown),
            (closed, -1, true, Some(0), Outcome::Unknown),
            (ErrorCode::NotLeaderOrFollower, 4, false, Some(4), Outcome::Unknown),
            (ErrorCode::OutOfOrderSequenceNumber, -1, false, None, Outcome::OutOfSequence),
            (ErrorCode::OutOfOrderSequenceNumber, -1, true, None, Outcome::Undecidable),
            (ErrorCode::InvalidRecord, -1, true, None, Outcome::Undecidable),
        ] {
            let mut response = PartitionProduceResponse { error_code: code.code(), ..Default::default() };
            response.current_leader.leader_epoch = leader_epoch;
            assert_eq!(decide(&response, may_be_stored, sealed_in), expected, "{code} {leader_epoch}");
        }
    }
}
