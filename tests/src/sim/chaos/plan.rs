//! What one seed consists of: a layout, and a random subset of the operations and faults, with random weights.
//!
//! A run that leaves most things out repeats the rest often enough to reach their rare combinations.

use super::nodes::NodeOperation;
use super::{automation, faults};
use crate::group_sim::member::Protocol;
use crate::random::Random;
use crate::sim::life::Mix;
use crate::sim::{Layout, tiered};

type Settings = &'static [(&'static str, &'static str)];

const PROTOCOLS: &[Protocol] = &[Protocol::Classic, Protocol::Newer];
const COMMON: Settings = &[("transaction.state.log.num.partitions", "1")];
const SHORT_TIMES: Settings = &[
    ("log.segment.delete.delay.ms", "1000"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000"),
    ("weir.history.interval.ms", "2000"),
    ("remote.log.manager.task.interval.ms", "1000"),
];
const FREQUENT_CHECKPOINTS: Settings = &[
    ("log.flush.offset.checkpoint.interval.ms", "2000"),
    ("log.flush.start.offset.checkpoint.interval.ms", "2000"),
];
const ONE_NODE: Settings = &[
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];

pub(super) struct Plan {
    pub(super) layout: Layout,
    /// New members of the group use them in turn.
    pub(super) protocols: &'static [Protocol],
    /// One for each fault.
    pub(super) weights: Vec<u64>,
    pub(super) node_operations: Vec<NodeOperation>,
    /// None leaves out the topics of `life`, the lasting fault and the final restarts.
    pub(super) mix: Option<Mix>,
}

impl Plan {
    pub(super) fn draw(seed: u64) -> Plan {
        let random = &mut Random::new(seed);
        let mut factor = || random.one_of(&[0, 0, 1, 1, 4]);
        let weights =
            faults::usual_weights().into_iter().map(|weight| weight.max(1) * factor() as u64).collect();
        let node_operations = NodeOperation::ALL.into_iter().flat_map(|one| vec![one; factor()]).collect();
        let is_tiered = random.once_in(4);
        let mut mix = Mix::draw(random, is_tiered);
        mix.has_claims = seed % 9 == 1;
        let protocols = random.one_of(&[&PROTOCOLS[..1], &PROTOCOLS[1..], PROTOCOLS]);
        Plan {
            layout: draw_layout(random, mix.is_tiered, seed % 3 == 1),
            protocols,
            weights,
            node_operations,
            mix: Some(mix),
        }
    }

    /// Separate controllers and all faults, for the runs that examine only replication. The bits of the seed
    /// select the options.
    pub(super) fn of_replication(seed: u64) -> Plan {
        let has_bit = |bit: u32| seed >> bit & 1 == 1;
        let layout = Layout {
            controllers: if has_bit(0) { 4 } else { 3 },
            brokers: 3 + (seed % 3) as i32,
            changes_voters: has_bit(0),
            flushes: has_bit(1),
            compacts: has_bit(3),
            is_secured: has_bit(4),
            expires: true,
            stamps_records: has_bit(5),
            ..Layout::default()
        };
        let protocols = if has_bit(2) { &PROTOCOLS[1..] } else { &PROTOCOLS[..1] };
        Plan { layout, protocols, weights: faults::usual_weights(), node_operations: Vec::new(), mix: None }
    }
}

fn draw_layout(random: &mut Random, is_tiered: bool, has_automation: bool) -> Layout {
    let changes_voters = random.once_in(2);
    let (controllers, brokers, is_combined) = match random.below(10) {
        0 => (1, 1, true),
        1..=4 => (3, 3, true),
        5..=6 => (3, random.one_of(&[4, 5]), true),
        _ => (3 + i32::from(changes_voters), random.one_of(&[3, 4, 5]), false),
    };
    let has_default_times = random.once_in(10);
    let optional: [(bool, Settings); 6] = [
        (true, COMMON),
        (!has_default_times, SHORT_TIMES),
        (!has_default_times && random.once_in(2), FREQUENT_CHECKPOINTS),
        (has_automation && !has_default_times, automation::SETTINGS),
        (brokers == 1, ONE_NODE),
        (is_tiered, &[tiered::ENABLED]),
    ];
    let settings: Vec<_> =
        optional.iter().filter(|(is_on, _)| *is_on).flat_map(|(_, some)| *some).copied().collect();
    Layout {
        controllers,
        brokers,
        is_combined,
        racks: random.one_of(&[0, 3]),
        runs_balancer: has_automation,
        grows_volumes: has_automation,
        changes_voters,
        flushes: random.once_in(2),
        compacts: random.once_in(3),
        is_secured: random.once_in(4),
        expires: !has_default_times,
        stamps_records: random.once_in(3),
        has_default_times,
        has_default_session: random.once_in(3),
        settings: settings.leak(),
        ..Layout::default()
    }
}
