//! Decides which steps can share a statement.
//!
//! **Invariant:** a schedule fails if one of its steps would fail in the given order, and else gives the same table.

use std::collections::{BTreeMap, BTreeSet};

use super::step::{Action, Shape, Step};
use super::traits::{Coupling, Traits};
use crate::destinations::tables::Table;

/// Fewer steps are not worth a round trip.
const GROUP_STEPS_MIN: usize = 8;
/// An index may reject a larger row, so the server must try to store it.
const REPLACED_BYTES_MAX: usize = 2000;
/// The changes of a key in a sequence before any is undone. Undoing one costs as much as passing many versions.
const VERSIONS_MIN: usize = 64;

#[derive(Default)]
pub(super) struct Schedule<'a> {
    /// They run first, in any order.
    pub(super) groups: Vec<(Shape, Vec<&'a Step>)>,
    /// They run one at a time.
    pub(super) sequence: Vec<&'a Step>,
}

impl<'a> Schedule<'a> {
    pub(super) fn new(steps: &'a [Step], table: &Table, traits: &Traits) -> Schedule<'a> {
        let steps: Vec<_> = steps.iter().collect();
        let Some(&first) = steps.first() else { return Schedule::default() };
        // `COPY` inserts its rows in their order.
        let is_copied = first.shape.action == Action::Append && traits.takes_copy;
        if steps.len() == 1 || is_copied && steps.iter().all(|step| step.shape == first.shape) {
            return Schedule { groups: vec![(first.shape.clone(), steps)], sequence: Vec::new() };
        }
        if traits.coupling == Coupling::Rows {
            return Schedule { groups: Vec::new(), sequence: steps };
        }
        let mut groups: BTreeMap<(bool, &Shape), Vec<&Step>> = BTreeMap::new();
        let mut later = Vec::new();
        let mut changed = BTreeSet::new();
        for (&step, is_replaced) in steps.iter().zip(replaced(&steps, table)) {
            let is_replaced = is_replaced && traits.coupling == Coupling::None;
            let is_first =
                step.shape.action != Action::Move && !step.keys.iter().any(|key| changed.contains(key));
            if is_replaced || is_first {
                groups.entry((is_replaced, &step.shape)).or_default().push(step);
            } else {
                later.push(step);
            }
            if !is_replaced {
                changed.extend(&step.keys);
            }
        }
        let mut schedule = Schedule::default();
        let is_alone = groups.len() == 1;
        for ((is_replaced, shape), steps) in groups {
            if is_replaced {
                schedule.groups.push((Shape { action: Action::Check, ..shape.clone() }, steps));
            } else if is_alone || steps.len() >= GROUP_STEPS_MIN {
                schedule.groups.push((shape.clone(), steps));
            } else {
                schedule.sequence.extend(steps);
            }
        }
        schedule.sequence.extend(later);
        schedule
    }
}

/// The steps of a sequence that the server may undo as soon as it has accepted them, because nothing depends on them.
/// Each update passes all versions of its row in the transaction, so a frequent key would take quadratic time.
pub(super) fn undone(sequence: &[&Step], table: &Table, traits: &Traits) -> Vec<bool> {
    let Some(linking) = &traits.linking_columns else { return vec![false; sequence.len()] };
    let mut earlier: BTreeMap<&str, (usize, &Step)> = BTreeMap::new();
    let mut undone = replaced(sequence, table);
    for (&step, is_undone) in sequence.iter().zip(&mut undone) {
        for key in &step.keys {
            let (count, last) = earlier.entry(key).or_insert((0, step));
            let mut values = step.shape.columns.iter().zip(step.texts.iter().zip(&last.texts));
            *is_undone &= *count >= VERSIONS_MIN
                && last.shape == step.shape
                && values.all(|(at, (new, old))| !linking.contains(at) || new == old);
            *count += 1;
            *last = step;
        }
    }
    undone
}

/// Whether the next change of each step's key sets the same columns, and can replace the step.
fn replaced(steps: &[&Step], table: &Table) -> Vec<bool> {
    let mut next: BTreeMap<&str, &Shape> = BTreeMap::new();
    let mut replaced = vec![false; steps.len()];
    for (step, is_replaced) in steps.iter().zip(&mut replaced).rev() {
        *is_replaced = is_replaceable(step, table) && next.get(step.keys[0].as_str()) == Some(&&step.shape);
        next.extend(step.keys.iter().map(|key| (key.as_str(), &step.shape)));
    }
    replaced
}

/// Whether the step changes one row, is small, and has its required values.
pub(super) fn is_replaceable(step: &Step, table: &Table) -> bool {
    let mut values = step.shape.columns.iter().zip(&step.texts);
    step.keys.len() == 1
        && step.shape.merged.is_none()
        && step.texts.iter().flatten().map(String::len).sum::<usize>() <= REPLACED_BYTES_MAX
        && values.all(|(at, text)| text.is_some() || !table.columns[*at].is_required)
}
