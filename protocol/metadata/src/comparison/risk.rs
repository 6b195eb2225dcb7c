//! Decides which differences make a command fail.

use super::{AUTHORIZER, Description, Difference, Kind, PARTITIONS, REPLICAS};

/// What clients may lose by moving to the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    Records,
    Durability,
    Access,
}

/// The risk if a topic has the value `copy` instead of `source`.
pub fn risk_of_setting(name: &str, source: &str, copy: &str) -> Option<Risk> {
    let limit = |text: &str| text.trim().parse::<i64>().ok().filter(|it| *it >= 0).unwrap_or(i64::MAX);
    let (risk, is_worse) = match name {
        "retention.ms" | "retention.bytes" | "max.message.bytes" => {
            (Risk::Records, limit(copy) < limit(source))
        }
        "cleanup.policy" => (Risk::Records, copy.split(',').any(|it| !source.contains(it.trim()))),
        "min.insync.replicas" => (Risk::Durability, limit(copy) < limit(source)),
        "flush.messages" | "flush.ms" => (Risk::Durability, limit(copy) > limit(source)),
        "unclean.leader.election.enable" => {
            (Risk::Durability, copy.eq_ignore_ascii_case("true") && !source.eq_ignore_ascii_case("true"))
        }
        _ => return None,
    };
    is_worse.then_some(risk)
}

pub(super) fn of(difference: &Difference, source: &Description, copy: &Description) -> Option<Risk> {
    let Difference { kind, owner, name, .. } = difference;
    let (there, here) = (difference.source.as_deref()?, difference.copy.as_deref());
    let number = |side: &Description| side.number(*kind, owner, name);
    match kind {
        Kind::Topic if name == PARTITIONS => (number(copy) < number(source)).then_some(Risk::Records),
        Kind::Topic => (number(copy)? < number(source)?.min(copy.brokers as i64)).then_some(Risk::Durability),
        Kind::TopicSetting => {
            risk_of_setting(name, there, here?).filter(|_| has_effect(difference, source, copy))
        }
        Kind::StartOffset => {
            let expired = source.expired_before.get(&(owner.clone(), name.clone())).copied();
            (number(copy) > number(source).max(expired)).then_some(Risk::Records)
        }
        Kind::Acl | Kind::Listener => Some(Risk::Access),
        Kind::BrokerSetting => {
            let is_on =
                |side: &Description| side.value(*kind, owner, AUTHORIZER).is_some_and(|it| !it.is_empty());
            let is_changed =
                if is_on(copy) { name == "allow.everyone.if.no.acl.found" } else { name == AUTHORIZER };
            ((source.has_refused || is_on(source)) && is_changed).then_some(Risk::Access)
        }
        // A mirror is always a little behind, and the others can be added later without a loss.
        Kind::EndOffset | Kind::GroupOffset | Kind::User | Kind::Quota => None,
    }
}

/// Retention needs the policy `delete`, and no more replicas can be in sync than a topic has.
fn has_effect(
    Difference { kind, owner, name, .. }: &Difference,
    source: &Description,
    copy: &Description,
) -> bool {
    match name.as_str() {
        "retention.ms" | "retention.bytes" => {
            copy.value(*kind, owner, "cleanup.policy").is_none_or(|policy| policy.contains("delete"))
        }
        "min.insync.replicas" => [source, copy]
            .into_iter()
            .all(|side| copy.number(*kind, owner, name) < side.number(Kind::Topic, owner, REPLICAS)),
        _ => true,
    }
}
