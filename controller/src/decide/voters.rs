//! Decisions to add, remove or update a quorum voter (KIP-853).
//!
//! They depend on the committed voter set and `kraft.version`. The error codes and the order of the checks match Kafka.

use std::collections::BTreeSet;
use std::fmt;

use metadata::Image;
use metadata::features::KRAFT_VERSION;
use protocol::{ErrorCode, Uuid};

use super::Refusal;
use crate::raft::batches::DYNAMIC_VOTERS;
use crate::raft::types::RaftId;

/// The identity of a voter in a request (Kafka's replica key).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seat {
    pub node: i32,
    pub directory: Uuid,
}

impl Seat {
    /// The voter's id, if valid. A directory id is required to distinguish it from earlier users of the node id.
    pub fn id(self) -> Option<RaftId> {
        let (node, directory) = (self.node, self.directory);
        (node >= 0 && directory != Uuid::ZERO).then_some(RaftId { node, directory })
    }
}

/// Formats a voter as in Kafka's messages.
struct Key(RaftId);

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplicaKey(id={}, directoryId={})", self.0.node, self.0.directory)
    }
}

fn keys(voters: &BTreeSet<RaftId>) -> String {
    let keys: Vec<String> = voters.iter().map(|id| Key(*id).to_string()).collect();
    format!("[{}]", keys.join(", "))
}

fn check_level(image: &Image, doing: &str) -> Result<(), Refusal> {
    let level = image.features.level(KRAFT_VERSION);
    if level >= DYNAMIC_VOTERS {
        return Ok(());
    }
    let message =
        format!("Cluster doesn't support {doing} voter because the {KRAFT_VERSION} feature is {level}");
    Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
}

/// The voter set with `new` added.
pub fn add_voter(image: &Image, voters: &BTreeSet<RaftId>, new: RaftId) -> Result<BTreeSet<RaftId>, Refusal> {
    check_level(image, "adding")?;
    // This also applies to a new directory id: `give_back_vote` replaces a voter that lost its disk.
    if voters.iter().any(|voter| voter.node == new.node) {
        let message =
            format!("The voter id for {} is already part of the set of voters {}.", Key(new), keys(voters));
        return Err(Refusal::new(ErrorCode::DuplicateVoter, message));
    }
    Ok(voters.iter().copied().chain([new]).collect())
}

/// The voter set without one voter. The last voter cannot be removed, because no quorum would remain to add another.
/// Removal also requires a live majority of the other voters; otherwise not even the removal could be committed.
pub fn remove_voter(
    image: &Image,
    voters: &BTreeSet<RaftId>,
    old: RaftId,
    is_alive: impl Fn(&RaftId) -> bool,
) -> Result<BTreeSet<RaftId>, Refusal> {
    check_level(image, "removing")?;
    if !voters.contains(&old) || voters.len() == 1 {
        let message = format!("Cannot remove voter {} from the set of voters {}", Key(old), keys(voters));
        return Err(Refusal::new(ErrorCode::VoterNotFound, message));
    }
    let others: BTreeSet<RaftId> = voters.iter().copied().filter(|voter| *voter != old).collect();
    let alive = others.iter().filter(|voter| is_alive(voter)).count();
    if alive <= others.len() / 2 {
        let message = format!(
            "Cannot remove voter {}: the {} remaining voters would have no majority, with only {alive} responding",
            Key(old),
            others.len()
        );
        return Err(Refusal::new(ErrorCode::RequestTimedOut, message));
    }
    Ok(others)
}

/// Validates a voter's request to update its address and supported levels.
pub fn update_voter(
    image: &Image,
    voters: &BTreeSet<RaftId>,
    voter: RaftId,
    supported: std::ops::RangeInclusive<i16>,
) -> Result<(), Refusal> {
    check_level(image, "updating")?;
    if !supported.contains(&image.features.level(KRAFT_VERSION)) {
        return Err(Refusal::new(ErrorCode::InvalidRequest, ""));
    }
    if !voters.contains(&voter) {
        return Err(Refusal::new(ErrorCode::VoterNotFound, ""));
    }
    Ok(())
}

/// The next voter set for restoring a voter that lost its directory: first remove the old directory id, then add the
/// new one. None if there is nothing to do.
pub fn give_back_vote(voters: &BTreeSet<RaftId>, back: RaftId) -> Option<BTreeSet<RaftId>> {
    if voters.contains(&back) {
        return None;
    }
    let others: BTreeSet<RaftId> = voters.iter().copied().filter(|voter| voter.node != back.node).collect();
    Some(if others.len() < voters.len() { others } else { others.into_iter().chain([back]).collect() })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn id(node: i32, directory: u128) -> RaftId {
        RaftId { node, directory: Uuid(directory) }
    }

    fn three() -> BTreeSet<RaftId> {
        (1..=3).map(|n| id(n, 10 + n as u128)).collect()
    }

    fn dynamic() -> Image {
        Image::default().with_kraft_version(DYNAMIC_VOTERS)
    }

    fn code<T: std::fmt::Debug>(result: Result<T, Refusal>) -> ErrorCode {
        result.unwrap_err().code
    }

    #[test]
    fn a_node_votes_once_whatever_its_directory() {
        let with_four = add_voter(&dynamic(), &three(), id(4, 14)).unwrap();
        assert_eq!(with_four.len(), 4);
        assert!(with_four.contains(&id(4, 14)));
        assert_eq!(code(add_voter(&dynamic(), &three(), id(3, 13))), ErrorCode::DuplicateVoter);
        assert_eq!(code(add_voter(&dynamic(), &three(), id(3, 99))), ErrorCode::DuplicateVoter);
    }

    #[test]
    fn removal_needs_the_directory_id_and_keeps_the_last_voter() {
        let remove = |voters: &BTreeSet<RaftId>, old| remove_voter(&dynamic(), voters, old, |_| true);
        let two = remove(&three(), id(3, 13)).unwrap();
        assert_eq!(two, BTreeSet::from([id(1, 11), id(2, 12)]));
        assert_eq!(code(remove(&three(), id(3, 99))), ErrorCode::VoterNotFound);
        assert_eq!(code(remove(&three(), id(4, 14))), ErrorCode::VoterNotFound);
        let one = BTreeSet::from([id(1, 11)]);
        assert_eq!(code(remove(&one, id(1, 11))), ErrorCode::VoterNotFound);
    }

    #[test]
    fn a_voter_that_the_majority_needs_is_not_removed() {
        let without_three = |old| remove_voter(&dynamic(), &three(), old, |voter| voter.node != 3);
        assert_eq!(code(without_three(id(1, 11))), ErrorCode::RequestTimedOut);
        assert_eq!(without_three(id(3, 13)).unwrap().len(), 2);
    }

    #[test]
    fn a_static_quorum_is_not_changed() {
        let image = Image::default();
        assert_eq!(code(add_voter(&image, &three(), id(4, 14))), ErrorCode::UnsupportedVersion);
        assert_eq!(code(remove_voter(&image, &three(), id(3, 13), |_| true)), ErrorCode::UnsupportedVersion);
        assert_eq!(code(update_voter(&image, &three(), id(3, 13), 0..=1)), ErrorCode::UnsupportedVersion);
        let refused = add_voter(&image, &three(), id(4, 14)).unwrap_err();
        assert_eq!(
            refused.message,
            "Cluster doesn't support adding voter because the kraft.version feature is 0"
        );
    }

    #[test]
    fn a_node_that_lost_its_directory_gets_its_vote_back_in_two_steps() {
        let back = id(3, 99);
        let two = give_back_vote(&three(), back).unwrap();
        assert_eq!(two, BTreeSet::from([id(1, 11), id(2, 12)]));
        let again = give_back_vote(&two, back).unwrap();
        assert_eq!(again, BTreeSet::from([id(1, 11), id(2, 12), back]));
        assert_eq!(give_back_vote(&again, back), None);
    }

    #[test]
    fn an_address_update_needs_a_voter_that_supports_the_level() {
        assert_eq!(update_voter(&dynamic(), &three(), id(3, 13), 0..=1), Ok(()));
        assert_eq!(code(update_voter(&dynamic(), &three(), id(3, 99), 0..=1)), ErrorCode::VoterNotFound);
        assert_eq!(code(update_voter(&dynamic(), &three(), id(3, 13), 0..=0)), ErrorCode::InvalidRequest);
    }

    #[test]
    fn a_voter_needs_a_directory_id() {
        assert_eq!(Seat { node: 3, directory: Uuid(13) }.id(), Some(id(3, 13)));
        assert_eq!(Seat { node: 3, directory: Uuid::ZERO }.id(), None);
        assert_eq!(Seat { node: -1, directory: Uuid(13) }.id(), None);
    }
}
