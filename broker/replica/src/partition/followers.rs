//! The leader's view of its followers: their positions, and when each was last caught up.
//!
//! ```text
//!   leader's end   10      20           30
//!   fetch at          10          25        25 >= 10: the follower was caught up at its previous fetch
//! ```
//! A follower that fetches from the log end is caught up now. A follower that has reached the log end of its previous
//! fetch was caught up at that time. The second rule is needed because under constant load a follower never reaches the
//! current end (Kafka's `Replica.updateFetchState`).
//!
//! **Invariant:** the data belongs to one leader epoch. The code is pure: callers pass in the time.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Instant;
use protocol::ids::Offset;

/// The state of a follower according to its Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerFetch {
    pub id: i32,
    /// The epoch of its registration; -1 before version 15 of Fetch.
    pub broker_epoch: i64,
    /// The follower has all records below this offset.
    pub offset: Offset,
    pub log_start: Offset,
    /// According to the metadata, this incarnation is neither fenced nor shutting down.
    pub is_eligible: bool,
    /// The follower sent this fetch before it had the records of an earlier one.
    pub has_records_in_flight: bool,
}

/// The leader's view of one follower.
#[derive(Clone, Copy, Debug)]
pub(super) struct Follower {
    /// None until its first fetch in this leader epoch.
    pub(super) log_end: Option<Offset>,
    pub(super) log_start: Offset,
    pub(super) broker_epoch: i64,
    pub(super) is_eligible: bool,
    /// The time of its last fetch, or the start of the leader epoch.
    pub(super) contact_at: Instant,
    /// When it was last caught up, if known.
    caught_up: Option<Instant>,
    /// The time of its last fetch, and the leader's log end offset at that time.
    last_fetch: Option<(Instant, Offset)>,
    /// Its last fetch had an impossible offset or epoch.
    sent_invalid_fetch: bool,
}

/// The followers by broker id.
#[derive(Debug, Default)]
pub(super) struct Followers(BTreeMap<i32, Follower>);

impl Followers {
    /// Starts a leader epoch. ISR members get the full `replica.lag.time.max.ms` for their first fetch.
    pub(super) fn begin(&mut self, others: impl Iterator<Item = i32>, isr: &[i32], now: Instant) {
        let fresh = |id: i32| Follower {
            log_end: None,
            log_start: Offset::ZERO,
            broker_epoch: -1,
            is_eligible: false,
            contact_at: now,
            caught_up: isr.contains(&id).then_some(now),
            last_fetch: None,
            sent_invalid_fetch: false,
        };
        self.0 = others.map(|id| (id, fresh(id))).collect();
    }

    /// Adds and removes followers within an epoch, after a reassignment.
    pub(super) fn keep(&mut self, others: impl Iterator<Item = i32>) {
        let known = std::mem::take(&mut self.0);
        self.begin(others, &[], Instant::default());
        for (id, follower) in &mut self.0 {
            *follower = known.get(id).copied().unwrap_or(*follower);
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn get(&self, id: i32) -> Option<&Follower> {
        self.0.get(&id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (i32, &Follower)> {
        self.0.iter().map(|(id, follower)| (*id, follower))
    }

    /// Records a fetch. Returns false if the sender is not a replica, or is an earlier incarnation.
    pub(super) fn fetched(&mut self, fetch: &FollowerFetch, leader_end: Offset, now: Instant) -> bool {
        let Some(follower) = self.0.get_mut(&fetch.id) else { return false };
        if fetch.broker_epoch < follower.broker_epoch {
            return false;
        }
        if fetch.broker_epoch > follower.broker_epoch && follower.broker_epoch >= 0 {
            // The broker restarted, possibly on an older copy of its disk. Commits must not wait for it to catch up.
            follower.caught_up = None;
            follower.last_fetch = None;
        }
        if fetch.offset >= leader_end {
            follower.caught_up = Some(now);
        } else if let Some((then, end_then)) = follower.last_fetch
            && fetch.offset >= end_then
        {
            follower.caught_up = follower.caught_up.max(Some(then));
        }
        let end = follower.last_fetch.map_or(leader_end, |(_, end)| end.max(leader_end));
        // A follower needs a round trip to reach the noted end, however many fetches it sends in that time.
        if !fetch.has_records_in_flight || follower.last_fetch.is_none_or(|(_, end)| fetch.offset >= end) {
            follower.last_fetch = Some((now, end));
        }
        follower.contact_at = now;
        follower.log_end = Some(fetch.offset);
        follower.log_start = fetch.log_start;
        follower.broker_epoch = fetch.broker_epoch;
        follower.is_eligible = fetch.is_eligible;
        follower.sent_invalid_fetch = false;
        true
    }

    /// Records an invalid fetch, which does not count as progress. Returns true if the previous fetch was valid, so
    /// that the caller logs the problem once.
    pub(super) fn note_invalid_fetch(&mut self, id: i32) -> bool {
        self.0.get_mut(&id).is_some_and(|follower| !std::mem::replace(&mut follower.sent_invalid_fetch, true))
    }

    /// Marks a broker that is fenced or shutting down as not eligible for the ISR. Returns whether it was eligible.
    pub(super) fn is_gone(&mut self, id: i32) -> bool {
        self.0.get_mut(&id).is_some_and(|follower| std::mem::take(&mut follower.is_eligible))
    }
}

impl Follower {
    /// Whether the follower is at the log end, or was there within `lag_max`.
    pub(super) fn is_caught_up(&self, leader_end: Offset, now: Instant, lag_max: Duration) -> bool {
        self.log_end == Some(leader_end) || self.caught_up.is_some_and(|at| now - at <= lag_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: Duration = Duration::from_secs(30);

    fn at(seconds: u64) -> Instant {
        Instant::from_start(Duration::from_secs(seconds))
    }

    fn fetch(offset: i64) -> FollowerFetch {
        let offset = Offset(offset);
        FollowerFetch {
            id: 2,
            broker_epoch: 7,
            offset,
            log_start: Offset::ZERO,
            is_eligible: true,
            has_records_in_flight: false,
        }
    }

    fn followers(isr: &[i32]) -> Followers {
        let mut followers = Followers::default();
        followers.begin([2, 3].into_iter(), isr, at(100));
        followers
    }

    #[test]
    fn isr_members_get_the_full_lag_time_in_a_new_epoch() {
        let followers = followers(&[2]);
        let two = followers.get(2).unwrap();
        assert!(two.is_caught_up(Offset(50), at(130), LAG) && !two.is_caught_up(Offset(50), at(131), LAG));
        assert!(!followers.get(3).unwrap().is_caught_up(Offset(50), at(100), LAG), "it was not in sync");
    }

    #[test]
    fn a_follower_under_constant_load_was_caught_up_when_it_last_fetched() {
        let mut followers = followers(&[]);
        assert!(followers.fetched(&fetch(5), Offset(10), at(110)));
        assert!(!followers.get(2).unwrap().is_caught_up(Offset(10), at(110), LAG), "it is behind");
        assert!(followers.fetched(&fetch(10), Offset(20), at(111)));
        let two = *followers.get(2).unwrap();
        assert!(two.is_caught_up(Offset(20), at(140), LAG) && !two.is_caught_up(Offset(20), at(141), LAG));
        assert!(followers.fetched(&fetch(19), Offset(30), at(141)), "it falls behind");
        assert!(!followers.get(2).unwrap().is_caught_up(Offset(30), at(142), LAG));
    }

    #[test]
    fn a_follower_that_is_always_three_fetches_behind_is_caught_up_only_if_they_are_in_flight() {
        for has_records_in_flight in [false, true] {
            let mut followers = followers(&[2]);
            for second in 100..200 {
                let fetch = FollowerFetch { has_records_in_flight, ..fetch(second - 3) };
                assert!(followers.fetched(&fetch, Offset(second), at(second as u64)));
            }
            assert_eq!(
                followers.get(2).unwrap().is_caught_up(Offset(200), at(200), LAG),
                has_records_in_flight
            );
        }
    }

    #[test]
    fn fetches_of_former_incarnations_and_non_replicas_are_ignored() {
        let mut followers = followers(&[]);
        assert!(followers.fetched(&fetch(5), Offset(10), at(110)));
        assert!(!followers.fetched(&FollowerFetch { broker_epoch: 6, ..fetch(9) }, Offset(10), at(111)));
        assert_eq!(followers.get(2).unwrap().log_end, Some(Offset(5)));
        assert!(!followers.fetched(&FollowerFetch { id: 9, ..fetch(9) }, Offset(10), at(111)));
    }

    #[test]
    fn a_follower_that_restarts_with_a_shorter_log_is_not_caught_up() {
        let mut followers = followers(&[2]);
        assert!(followers.fetched(&fetch(10), Offset(10), at(110)));
        let restored = FollowerFetch { broker_epoch: 8, ..fetch(3) };
        assert!(followers.fetched(&restored, Offset(10), at(111)));
        assert!(!followers.get(2).unwrap().is_caught_up(Offset(10), at(111), LAG));
        assert!(followers.fetched(&FollowerFetch { offset: Offset(10), ..restored }, Offset(10), at(112)));
        assert!(followers.get(2).unwrap().is_caught_up(Offset(20), at(113), LAG));
    }

    #[test]
    fn an_invalid_fetch_is_reported_once_until_a_valid_one_follows() {
        let mut followers = followers(&[]);
        assert!(followers.note_invalid_fetch(2) && !followers.note_invalid_fetch(2));
        assert_eq!(followers.get(2).unwrap().log_end, None);
        assert!(followers.fetched(&fetch(5), Offset(10), at(110)));
        assert!(followers.note_invalid_fetch(2));
        assert!(!followers.note_invalid_fetch(9), "it is no replica");
    }

    #[test]
    fn replicas_that_stay_are_remembered_when_others_come() {
        let mut followers = followers(&[2]);
        assert!(followers.fetched(&fetch(5), Offset(10), at(110)));
        followers.keep([2, 4].into_iter());
        assert_eq!(followers.get(2).unwrap().log_end, Some(Offset(5)));
        assert!(followers.get(3).is_none() && followers.get(4).unwrap().log_end.is_none());
    }
}
