//! Describes a comparison in sentences. Differences that are alike share one.

use std::collections::BTreeMap;

use protocol::Str;

use super::{Comparison, Difference, Kind, PARTITIONS, Risk, Unknown};

/// Where a value is, such as `at the source` and `here`.
#[derive(Clone, Copy, Debug)]
pub struct Sides {
    pub source: &'static str,
    pub copy: &'static str,
}

impl Sides {
    pub const MIRROR: Sides = Sides { source: "at the source", copy: "here" };
    pub const ROLLBACK: Sides = Sides { source: "here", copy: "at the source" };
    pub const RESTORE: Sides = Sides { source: "in the backup", copy: "here" };
    pub const PAIR: Sides = Sides { source: "at the primary", copy: "at the standby" };
}

impl Comparison {
    /// The differences that put something at risk.
    pub fn failures(&self, sides: Sides) -> Vec<String> {
        sentences(self.differences.iter().filter(|it| it.risk.is_some()), sides)
    }

    /// The other differences, and what is unknown.
    pub fn notes(&self, sides: Sides) -> Vec<String> {
        let harmless = self.differences.iter().filter(|it| it.risk.is_none());
        let (of_brokers, others): (Vec<_>, Vec<_>) = harmless.partition(|it| it.kind == Kind::BrokerSetting);
        let mut notes = sentences(others.into_iter(), sides);
        if !of_brokers.is_empty() {
            let names: Vec<&str> = of_brokers.iter().map(|it| it.name.as_str()).collect();
            notes.push(format!("these settings of the brokers differ: {}", names.join(", ")));
        }
        let alike = group(self.unknown.iter(), |it| (it.kind, it.is_of_source));
        notes.extend(alike.map(|(first, more)| first.describe(sides) + &and_more(more)));
        notes
    }
}

/// The first item of each key, and the number of the others.
fn group<'a, T: 'a, K: Ord>(
    items: impl Iterator<Item = &'a T>,
    key: impl Fn(&'a T) -> K,
) -> impl Iterator<Item = (&'a T, usize)> {
    let mut groups = BTreeMap::new();
    for item in items {
        groups.entry(key(item)).and_modify(|(_, more)| *more += 1).or_insert((item, 0));
    }
    groups.into_values()
}

fn and_more(more: usize) -> String {
    if more == 0 { String::new() } else { format!(" (and {more} more like it)") }
}

fn sentences<'a>(differences: impl Iterator<Item = &'a Difference>, sides: Sides) -> Vec<String> {
    let key = |it: &'a Difference| {
        let detail = match it.kind {
            // Each topic that is missing gets its own sentence.
            Kind::Topic if it.name == PARTITIONS => Some((&it.owner, None, None)),
            // So does each group that may skip records.
            Kind::GroupOffset if it.is_ahead() => Some((&it.owner, None, None)),
            Kind::Topic | Kind::TopicSetting | Kind::BrokerSetting | Kind::Listener => {
                Some((&it.name, it.source.as_ref(), it.copy.as_ref()))
            }
            _ => None,
        };
        (it.kind, it.source.is_some(), it.copy.is_some(), detail)
    };
    group(differences, key).map(|(first, more)| first.describe(sides) + &and_more(more)).collect()
}

impl Difference {
    fn is_ahead(&self) -> bool {
        let number = |value: &Option<Str>| value.as_ref()?.parse::<i64>().ok();
        number(&self.source).is_some_and(|there| number(&self.copy) > Some(there))
    }

    pub fn describe(&self, sides: Sides) -> String {
        let Difference { owner, name, .. } = self;
        let subject = match self.kind {
            Kind::Topic if self.source.is_none() || self.copy.is_none() => format!("topic {owner}"),
            Kind::Topic => format!("the number of {name} of topic {owner}"),
            Kind::TopicSetting => format!("{name} of topic {owner}"),
            Kind::StartOffset => format!("the first offset of {owner}-{name}"),
            Kind::EndOffset => format!("the end offset of {owner}-{name}"),
            Kind::GroupOffset => format!("the offset of group {owner} in {name}"),
            Kind::User => format!("user {name}"),
            Kind::Acl => format!("the ACL `{name}`"),
            Kind::Quota => format!("the quota {name}"),
            Kind::BrokerSetting => name.to_string(),
            Kind::Listener => format!("the listener {name}"),
        };
        let shown = |value: &Str| if value.is_empty() { "not set".to_owned() } else { value.to_string() };
        let state = match (&self.source, &self.copy) {
            (Some(there), Some(here)) => {
                format!("is {} {} and {} {}", shown(there), sides.source, shown(here), sides.copy)
            }
            (Some(_), None) => format!("exists only {}", sides.source),
            (None, _) => format!("exists only {}", sides.copy),
        };
        let risk = match self.risk {
            None => "",
            Some(Risk::Records) => ", which puts records at risk",
            Some(Risk::Durability) if self.kind == Kind::Topic => {
                ", which lowers durability (see `weir partition reassign --replication-factor`)"
            }
            Some(Risk::Durability) => ", which lowers durability",
            Some(Risk::Access) => ", which changes who has access",
        };
        format!("{subject} {state}{risk}")
    }
}

impl Unknown {
    fn describe(&self, sides: Sides) -> String {
        let what = match self.kind {
            Kind::Topic => "partitions",
            Kind::TopicSetting => "settings",
            Kind::StartOffset => "first offsets",
            Kind::EndOffset => "end offsets",
            Kind::GroupOffset => "committed offsets",
            Kind::User => "users",
            Kind::Acl => "ACLs",
            Kind::Quota => "quotas",
            Kind::BrokerSetting => "settings of the brokers",
            Kind::Listener => "listeners",
        };
        let of = if self.owner.is_empty() { String::new() } else { format!(" of {}", self.owner) };
        let side = if self.is_of_source { sides.source } else { sides.copy };
        format!("the {what}{of} {side} are unknown, and were not compared: {}", self.why)
    }
}
