//! Selects the moves of a plan that start now.

use std::collections::BTreeMap;

use admin::balance::plan::{Goal, Layout, Move, Reason};
use admin::balancer::MoveState;
use metadata::balancer::{Action, MoveNote, Purpose};

use super::Round;
use crate::settings::Settings;
use crate::situation::Hold;

/// The purpose of each replica that a broker copies, and the rate at which producers write to it.
#[derive(Default)]
struct Copies(BTreeMap<i32, Vec<(Purpose, u64)>>);

impl Copies {
    fn add(&mut self, note: &MoveNote, written: u64) {
        note.receivers().for_each(|id| self.0.entry(id).or_default().push((note.purpose, written)));
    }

    /// A move never waits for less urgent ones. New records may use half of the throttle, so that the copies catch up.
    fn has_room(&self, note: &MoveNote, written: u64, settings: &Settings) -> bool {
        note.receivers().all(|id| {
            let others =
                self.0.get(&id).into_iter().flatten().filter(|(purpose, _)| *purpose <= note.purpose);
            let count = others.clone().count();
            let total = written + others.map(|(_, written)| written).sum::<u64>();
            count == 0 || count < settings.moves_per_broker && total <= settings.bytes_per_second / 2
        })
    }
}

/// A note covers either other brokers or one other log directory. A later plan has the rest.
fn note_of(planned: &Move) -> MoveNote {
    let local = planned.placed.first().filter(|_| planned.added().next().is_none());
    MoveNote {
        from: planned.before.clone(),
        to: planned.after.clone(),
        log_dir: local.map(|placed| (placed.broker, placed.log_dir.to_string())),
        purpose: match planned.reason.goal() {
            Goal::Replicas => Purpose::Replace,
            Goal::Even => Purpose::Balance,
            Goal::Racks | Goal::Disks | Goal::Leaders => Purpose::Repair,
        },
        reason: match planned.reason {
            Reason::LeavingBroker { broker } => format!("broker {broker} is lost"),
            reason => reason.to_string(),
        },
    }
}

impl Round<'_> {
    pub(super) fn admit(&mut self, layout: &Layout, mut planned: Vec<Move>) {
        let settings = self.situation.settings;
        let mut copies = Copies::default();
        for (key, note, _) in &self.moves {
            let found = layout.partitions.binary_search_by(|partition| partition.key.cmp(key));
            copies.add(note, found.map_or(0, |at| layout.partitions[at].traffic.written));
        }
        // Running moves distort the measurements, and healing comes first.
        let may_balance = self.notes.is_empty() && planned.iter().all(|it| it.reason.goal() == Goal::Even);
        let is_settled = self.situation.is_settled();
        planned.sort_by_key(|it| (!self.notes.contains_key(&it.key), it.reason.goal(), it.copies_data()));
        for one in planned {
            let is_redirected = self.notes.contains_key(&one.key);
            let is_held = match self.situation.hold {
                // The lost target of a move is itself a second missing broker.
                Some(Hold::Brokers(_)) => !is_redirected,
                Some(_) => true,
                None => false,
            };
            let note = note_of(&one);
            // A move within a broker begins when the running move has been cancelled.
            if is_held || is_redirected && note.log_dir.is_some() {
                continue;
            }
            let written = layout.partitions[one.partition].traffic.written;
            let is_due = match one.reason.goal() {
                Goal::Racks => is_settled,
                Goal::Even => may_balance,
                _ => true,
            };
            // A redirected move cannot queue, because it would be cancelled and then held.
            let has_room = is_redirected || copies.has_room(&note, written, settings);
            let state = if !note.purpose.is_allowed_in(settings.mode) {
                MoveState::Proposed
            } else if is_due && has_room && self.start(&one, &note) {
                copies.add(&note, written);
                MoveState::Running
            } else {
                MoveState::Queued
            };
            self.moves.push((one.key, note, state));
        }
    }

    fn start(&mut self, planned: &Move, note: &MoveNote) -> bool {
        if !self.act(&planned.key, Action::Start(note.clone())) {
            return false;
        }
        if note.log_dir.is_some() && note.recreated().is_none() {
            self.decision.dir_moves.insert(planned.key.clone(), planned.placed[0].clone());
        }
        let new = planned.placed.iter().filter(|placed| !note.from.contains(&placed.broker));
        self.decision.selected_dirs.extend(new.cloned());
        true
    }
}
