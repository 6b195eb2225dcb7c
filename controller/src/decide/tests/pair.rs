//! The steps of two paired clusters.

use std::collections::BTreeMap;

use metadata::pair::calls::{Change, Creation, Failure, Step};
use metadata::pair::{Pair, Phase};
use metadata::{Mirror, ResourceType};

use super::*;

const FAIL_OVER: Step = Step::BeginPromotion { point_ms: None, cuts: false };

pub(super) fn state(world: &World) -> Pair {
    world.image.configs.pair().cloned().unwrap_or_default()
}

fn change(world: &World, step: Step) -> Change {
    Change { cluster: world.settings.cluster_id.to_string(), ..Change::of(&state(world), step) }
}

fn send(world: &mut World, change: &Change) -> Option<Failure> {
    let decision = change_pair(&world.context(), change, &mut Random(&mut || world.entropy.u64()));
    world.apply(&decision.records);
    decision.response.failure
}

fn attempt(world: &mut World, step: Step) -> Option<Failure> {
    let change = change(world, step);
    send(world, &change)
}

/// Sends each step twice, as after a lost response.
pub(super) fn take(world: &mut World, steps: &[Step]) {
    for step in steps {
        let change = change(world, step.clone());
        assert_eq!(send(world, &change), None);
        let end = world.image.end_offset;
        assert_eq!((send(world, &change), world.image.end_offset), (None, end));
    }
}

pub(super) fn cluster(id: &str) -> World {
    let mut world = World::new().with_brokers(1);
    world.settings.cluster_id = id.into();
    world
}

pub(super) fn creation(partner: &str, primary: Option<Pair>) -> Step {
    let settings = [("bootstrap.servers".to_owned(), "h:1".to_owned())].into();
    Step::Create(Creation { mirror: "m".into(), partner: partner.into(), primary, settings })
}

/// A primary and its standby, with the topic `t`.
fn paired() -> [World; 2] {
    let [mut a, mut b] = ["a", "b"].map(cluster);
    take(&mut a, &[creation("b", None)]);
    take(&mut b, &[creation("a", Some(state(&a)))]);
    a.create("t", &[&[1]]);
    b.create("t", &[&[1]]);
    take(&mut b, &[Step::BeginRejoin, Step::FinishRejoin]);
    [a, b]
}

#[test]
fn a_switchover_exchanges_copies_and_raises_epochs() {
    let [mut a, mut b] = paired();
    take(&mut a, &[Step::Drain, Step::Seal]);
    take(&mut b, &[Step::Accept(state(&a).version)]);
    take(&mut a, &[Step::HandOver]);
    take(&mut b, &[Step::Learn(state(&a))]);
    assert_eq!((state(&a).phase, state(&b).phase, state(&b).promotion), (Phase::Standby, Phase::Primary, 2));
    assert!(Mirror::of_topic(&a.image, "t").is_some() && Mirror::of_topic(&b.image, "t").is_none());
    b.create("new", &[&[1]]);
    assert!(["t", "new"].iter().all(|topic| b.partition(topic, 0).leader_epoch >= 100_000));
    assert_eq!(
        Image::from_snapshot(&b.image.records().collect::<Vec<_>>(), 0).configs.pair(),
        Some(&state(&b))
    );
}

#[test]
fn an_earlier_attempt_neither_hands_over_nor_takes_over() {
    let [mut a, mut b] = paired();
    take(&mut a, &[Step::Drain, Step::Seal]);
    take(&mut b, &[Step::Accept(state(&a).version)]);
    let delayed = change(&a, Step::HandOver);
    take(&mut a, &[Step::Resume, Step::Drain, Step::Seal]);
    assert_eq!(send(&mut a, &delayed), Some(Failure::Outdated));
    // The standby has lost its second acceptance, as in a restore from a backup.
    take(&mut a, &[Step::HandOver]);
    take(&mut b, &[Step::Learn(state(&a))]);
    assert_eq!(state(&b).phase, Phase::Standby);
}

#[test]
fn a_primary_from_an_old_backup_waits_and_is_deposed() {
    let [mut a, mut b] = paired();
    let backup = a.image.clone();
    take(&mut b, &[FAIL_OVER, Step::Promote]);
    take(&mut a, &[Step::Learn(state(&b)), Step::BeginRejoin, Step::FinishRejoin]);
    assert!(await_partner(&a.context()).is_none());
    a.image = backup;
    let wait = await_partner(&a.context());
    a.apply(wait.as_slice());
    take(&mut a, &[Step::Learn(Pair { cluster: "other".into(), ..state(&b) })]);
    assert_eq!(state(&a).phase, Phase::Waiting);
    take(&mut a, &[Step::Learn(state(&b))]);
    assert_eq!(state(&a).phase, Phase::Deposed);
    assert!(attempt(&mut a, Step::EndWait).is_some());
}

#[test]
fn a_primary_from_an_old_backup_repeats_no_epoch() {
    let [mut a, mut b] = paired();
    let backup = a.image.with(&await_partner(&a.context()));
    for _ in 0..10 {
        let used = a.partition("t", 0).leader_epoch;
        a.image = backup.clone();
        take(&mut b, &[Step::Learn(state(&a))]);
        take(&mut a, &[Step::Learn(state(&b))]);
        take(&mut b, &[Step::Learn(state(&a))]);
        assert!(a.partition("t", 0).leader_epoch > used);
    }
}

#[test]
fn steps_in_any_order_leave_one_writer_for_each_promotion() {
    for seed in 0..40 {
        let entropy = Entropy::seeded(seed);
        let mut worlds = paired();
        let mut writers = BTreeMap::new();
        let mut seen = worlds.each_ref().map(|world| vec![state(world)]);
        for _ in 0..150 {
            let side = entropy.below(2) as usize;
            let other = seen[1 - side].iter().rev().take(1 + entropy.below(4) as usize).next_back().unwrap();
            let switchover =
                [Step::Drain, Step::Seal, Step::Accept(other.version), Step::HandOver, Step::Resume];
            let rest =
                [Step::Learn(other.clone()), FAIL_OVER, Step::Promote, Step::BeginRejoin, Step::FinishRejoin];
            attempt(&mut worlds[side], [switchover, rest].concat().swap_remove(entropy.below(10) as usize));
            let now = state(&worlds[side]);
            assert!(!now.phase.is_primary() || *writers.entry(now.promotion).or_insert(side) == side);
            seen[side].push(now);
        }
        let [mut a, mut b] = worlds;
        take(&mut a, &[Step::Learn(state(&b))]);
        take(&mut b, &[Step::Learn(state(&a))]);
        assert!(!state(&a).phase.is_primary() || !state(&b).phase.is_primary(), "seed {seed}");
    }
}

#[test]
fn a_pair_needs_two_upgraded_clusters_and_an_unused_standby() {
    let refused = |world: &mut World, step| attempt(world, step).unwrap().to_string();
    let [mut a, b] = paired();
    assert!(refused(&mut a, creation("c", None)).contains("already paired"));
    assert!(refused(&mut a, creation("b", Some(state(&b)))).contains("already paired"));
    assert!(matches!(send(&mut a, &change(&b, Step::Drain)), Some(Failure::WrongCluster { .. })));
    let mut c = cluster("c");
    assert!(refused(&mut c, creation("c", None)).contains("different ids"));
    c.create("orders", &[&[1]]);
    assert!(refused(&mut c, creation("a", Some(state(&a)))).contains("orders"));
    c.set_level(WEIR_VERSION, 2);
    assert!(refused(&mut c, creation("a", None)).contains("weir.version=3"));
}

#[test]
fn settings_cannot_break_a_pair() {
    let [_, mut b] = paired();
    for (kind, resource, name, value) in [
        (ResourceType::TOPIC, "t", "weir.mirror", ""),
        (ResourceType::TOPIC, "t", "weir.mirror.end", "now"),
        (ResourceType::MIRROR, "m", "on.divergence", "restart"),
        (ResourceType::MIRROR, "m", "forward.produce", "true"),
    ] {
        assert_eq!(b.set_config(kind.0, resource, name, value), ErrorCode::PolicyViolation.code(), "{name}");
    }
    take(&mut b, &[Step::Dissolve]);
    assert!(Mirror::all(&b.image).is_empty() && Mirror::of_topic(&b.image, "t").is_some());
}

#[test]
fn only_a_cutover_without_the_source_raises_epochs() {
    let mut world = cluster("a");
    world.create("t", &[&[1]]);
    world.set_config(ResourceType::TOPIC.0, "t", "weir.mirror", "m");
    for (end, epoch) in [("freezing", 0), ("frozen", 10_000), ("frozen", 10_000)] {
        assert_eq!(world.set_config(ResourceType::TOPIC.0, "t", "weir.mirror.end", end), 0);
        assert_eq!(world.partition("t", 0).leader_epoch, epoch);
    }
}
