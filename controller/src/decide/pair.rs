//! Changes the state of a pair, together with the topics and leader epochs that depend on it.
//!
//! **Invariant:** a step applies only to the version on which it is based. Brokers may see the first part of a long
//! decision without the rest, so the new state is its last record.

mod copies;
mod settings;

use metadata::deliveries::PAUSED;
use metadata::pair::calls::{Change, ChangeOutcome, Creation, Failure, Step};
use metadata::pair::{Pair, Phase, STATE, taken_over};
use metadata::{ConfigResource, Record, ResourceType};
use protocol::Str;

use super::alter_partition::LEADER_EPOCH_MAX;
use super::configs::{self, record};
use super::{Context, Decision, Random, leader_epochs, producer_ids};

pub(super) use settings::check_configs;

/// More elections than one partition has between two promotions.
const EPOCHS_PER_PROMOTION: i32 = 100_000;
/// The same between two starts of the whole cluster.
const EPOCHS_PER_START: i32 = 1_000;

pub fn change_pair(
    context: &Context<'_>,
    change: &Change,
    random: &mut Random<'_>,
) -> Decision<ChangeOutcome> {
    let (records, failure) = match records_of(context, change, random) {
        Ok(_) if change.only_validates => (Vec::new(), None),
        Ok(records) => (records, None),
        Err(failure) => (Vec::new(), Some(failure)),
    };
    let end_offset = context.image.end_offset + records.len() as i64;
    Decision { records, response: ChangeOutcome { end_offset, failure } }
}

/// Makes a primary wait for its partner, which may have been promoted while all controllers were down.
pub fn await_partner(context: &Context<'_>) -> Option<Record> {
    let pair = context.image.configs.pair().filter(|pair| pair.phase.is_primary())?;
    Some(state_record(context, &Pair { phase: Phase::Waiting, ..pair.clone() }))
}

fn records_of(
    context: &Context<'_>,
    change: &Change,
    random: &mut Random<'_>,
) -> Result<Vec<Record>, Failure> {
    let cluster = context.settings.cluster_id.as_str();
    if change.cluster != cluster {
        return Err(Failure::WrongCluster { expected: change.cluster.clone(), found: cluster.to_owned() });
    }
    match (context.image.configs.pair(), &change.step) {
        (None, Step::Create(creation)) => create(context, creation),
        (None, Step::Read | Step::Dissolve) => Ok(Vec::new()),
        (None, _) => Err(Failure::Outdated),
        (Some(pair), step) if pair.has_taken(step) => Ok(Vec::new()),
        (Some(Pair { mirror, partner, phase, .. }), Step::Create(_)) => Err(Failure::Refused(format!(
            "cluster {cluster} is already paired with cluster {partner}, in state {}; `weir mirror delete {mirror}` \
             ends that pair",
            phase.name()
        ))),
        (Some(pair), _) if pair.version != change.pair_version => Err(Failure::Outdated),
        (Some(pair), Step::Dissolve) => dissolve(context, pair),
        (Some(pair), step) => advance(context, pair, step, random),
    }
}

fn state_record(context: &Context<'_>, pair: &Pair) -> Record {
    let stored = Pair { version: context.image.end_offset, ..pair.clone() };
    record(&Pair::resource(), &Str::from_static(STATE), Some(stored.encode()))
}

fn wrong_phase(pair: &Pair) -> Failure {
    Failure::Refused(format!("cluster {} cannot do this in state {}", pair.cluster, pair.phase.name()))
}

fn create(context: &Context<'_>, creation: &Creation) -> Result<Vec<Record>, Failure> {
    settings::check_creation(context, creation)?;
    let founder = Pair {
        mirror: creation.mirror.clone(),
        cluster: context.settings.cluster_id.as_str().to_owned(),
        partner: creation.partner.clone(),
        is_founder: true,
        phase: Phase::Primary,
        promotion: 1,
        epoch_floor: leader_epochs::highest(context.image),
        ..Pair::default()
    };
    let pair = match &creation.primary {
        Some(primary) => {
            Pair { is_founder: !primary.is_founder, ..founder.adopting(primary, Phase::Standby) }
        }
        None => founder,
    };
    let changes = settings::of_new_mirror(context, creation);
    let mirror = configs::alter(context, &ConfigResource::mirror(&pair.mirror), changes);
    // Without the state, the mirror would start as an ordinary one.
    let mut records = vec![state_record(context, &pair)];
    records.extend(mirror.map_err(|refusal| Failure::Refused(refusal.message))?);
    let created = Context { image: &context.image.with(&records), ..*context };
    if pair.phase == Phase::Standby {
        copies::check_no_own_topics(&created, &pair)?;
    }
    records.extend(producer_ids::for_pair(&created, &pair));
    Ok(records)
}

fn advance(
    context: &Context<'_>,
    old: &Pair,
    step: &Step,
    random: &mut Random<'_>,
) -> Result<Vec<Record>, Failure> {
    let image = context.image;
    // A fail-over must also pass the epochs of a switchover that only the partner knows. The random part keeps two
    // promotions apart that start from the same backup.
    let ranges = if matches!(step, Step::HandOver) { 1 } else { 3 };
    let jump = ranges * EPOCHS_PER_PROMOTION + random.below(EPOCHS_PER_PROMOTION as usize) as i32;
    let next_floor = old.epoch_floor.max(leader_epochs::highest(image)).saturating_add(jump);
    let mut new = old.after(step, next_floor).ok_or_else(|| wrong_phase(old))?;
    if old.phase == Phase::Waiting && new.phase == Phase::Primary {
        new.epoch_floor = floor_after_start(context, old, step, random);
    }
    assert!(new.promotion >= old.promotion, "a cluster never returns to an earlier promotion");
    assert!(new.is_founder == old.is_founder && new.partner == old.partner, "a step keeps the partners");
    let may_have_diverged = matches!(old.phase, Phase::Deposed | Phase::Rejoining);
    assert!(
        !(may_have_diverged && new.phase.accepts_writes()),
        "a deposed cluster needs a promotion to write"
    );
    if new.epoch_floor > LEADER_EPOCH_MAX {
        return Err(Failure::Refused("the leader epochs are too high for another promotion".to_owned()));
    }
    let broken = context.settings.broken;
    let epochs = || match broken.keeps_epochs_at_promotion {
        true => Vec::new(),
        false => leader_epochs::raise_all(context, new.epoch_floor),
    };
    let state = vec![state_record(context, &new)];
    let parts = match (old.phase, new.phase) {
        (_, Phase::Deposed) if broken.ignores_promotions => Vec::new(),
        (before, after) if before == after => vec![state],
        (_, Phase::Draining) => {
            copies::check_no_other_mirror(image, old)?;
            vec![state]
        }
        (Phase::Sealed, Phase::Standby) | (_, Phase::Rejoining) => {
            vec![copies::attach(image, old)?, epochs(), state]
        }
        (Phase::Waiting, Phase::Primary) => vec![epochs(), state],
        (_, Phase::Promoting) => vec![copies::freeze(image, old), epochs(), state],
        (Phase::Standby | Phase::Promoting, Phase::Primary) => {
            let producer_ids = Vec::from_iter(producer_ids::for_pair(context, &new));
            vec![copies::release(image, old), epochs(), producer_ids, state]
        }
        _ => vec![state],
    };
    let is_next_promotion = new.promotion != old.promotion && !parts.is_empty();
    let outdated =
        if is_next_promotion { configs::removal(image, &taken_over::resource()) } else { Vec::new() };
    Ok(outdated.into_iter().chain(parts.into_iter().flatten()).collect())
}

/// The disks of a primary that starts may come from a backup. If it repeated an epoch, the standby would take its new
/// records for those that it has copied at the same offsets.
fn floor_after_start(context: &Context<'_>, old: &Pair, step: &Step, random: &mut Random<'_>) -> i32 {
    let of_partner = if let Step::Learn(other) = step { other.epoch_floor } else { 0 };
    let known = old.epoch_floor.max(of_partner).max(leader_epochs::highest(context.image));
    let jump = EPOCHS_PER_START + random.below(EPOCHS_PER_START as usize) as i32;
    known.saturating_add(jump).min(LEADER_EPOCH_MAX)
}

/// A cluster that is not the primary keeps its topics read-only and its deliveries paused.
fn dissolve(context: &Context<'_>, pair: &Pair) -> Result<Vec<Record>, Failure> {
    let image = context.image;
    let mut records = match pair.phase {
        Phase::Promoting | Phase::Rejoining => return Err(wrong_phase(pair)),
        Phase::Deposed => copies::attach(image, pair)?,
        _ => Vec::new(),
    };
    if !pair.phase.is_primary() {
        for (name, _) in image.configs.of_kind(ResourceType::DELIVERY) {
            let delivery = ConfigResource { kind: ResourceType::DELIVERY, name: name.clone() };
            records.push(record(&delivery, &Str::from_static(PAUSED), Some(Str::from_static("true"))));
        }
    }
    let mirror = ConfigResource::mirror(&pair.mirror);
    for (resource, values) in
        image.configs.iter().filter(|(it, _)| **it == mirror || it.kind == ResourceType::PAIR)
    {
        records.extend(values.keys().map(|name| record(resource, name, None)));
    }
    Ok(records)
}
