//! Looks up the properties of `mm2.properties` with MirrorMaker's prefixes and precedence.
//!
//! ```text
//! a->b.x          a setting of one flow; overrides x
//! a.x             a connection setting of cluster a; overrides x
//! a.consumer.x    a setting of the consumer that reads a
//! x, b.x          where positions are stored (offset.storage.*); here x overrides b.x
//! ```

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use super::patterns::PatternList;

/// Property values by name.
pub(super) struct Properties(pub(super) BTreeMap<String, String>);

/// The source and target of a flow, as named in the file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Direction<'a> {
    pub(super) source: &'a str,
    pub(super) target: &'a str,
}

impl std::fmt::Display for Direction<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}->{}", self.source, self.target)
    }
}

/// The role of a cluster in a flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Source,
    Target,
}

impl Properties {
    pub(super) fn raw(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The flow's setting, falling back to the global one.
    pub(super) fn get(&self, flow: Direction<'_>, name: &str) -> Option<&str> {
        self.raw(&format!("{flow}.{name}")).or_else(|| self.raw(name))
    }

    /// Looks up a setting by its current name, then by its name before Kafka 4.
    fn get_renamed(&self, flow: Direction<'_>, name: &str) -> Option<&str> {
        let former = FORMER_NAMES.iter().find(|(_, present)| *present == name);
        self.get(flow, name).or_else(|| self.get(flow, former?.0))
    }

    /// A setting of Connect's internal topics. The global value overrides the target cluster's.
    pub(super) fn storage(&self, flow: Direction<'_>, name: &str) -> Option<&str> {
        self.raw(name).or_else(|| self.raw(&format!("{}.{name}", flow.target)))
    }

    /// A setting of the consumer that reads the source.
    pub(super) fn consumer(&self, flow: Direction<'_>, name: &str) -> Option<&str> {
        let places = [
            format!("{flow}.source.consumer"),
            format!("{}.consumer", flow.source),
            format!("{flow}.consumer"),
        ];
        places.iter().find_map(|place| self.raw(&format!("{place}.{name}")))
    }

    /// The client settings for one cluster of a flow. One client replaces MirrorMaker's consumers, producers and admin
    /// clients. Consumer settings take precedence at the source, and producer settings at the target.
    pub(super) fn client(&self, flow: Direction<'_>, role: Role) -> BTreeMap<String, String> {
        let (cluster, side, first, others) = match role {
            Role::Source => (flow.source, "source", "consumer", ["admin", "producer"]),
            Role::Target => (flow.target, "target", "producer", ["admin", "consumer"]),
        };
        let mut values = BTreeMap::new();
        let mut add = |prefix: String, is_common: bool| {
            let own = self.0.iter().filter_map(|(name, value)| Some((name.strip_prefix(&prefix)?, value)));
            let own = own.filter(|(name, _)| !is_common || is_security(name));
            values.extend(own.map(|(name, value)| (name.to_owned(), value.clone())));
        };
        others.iter().rev().for_each(|other| add(format!("{cluster}.{other}."), true));
        add(format!("{flow}.{first}."), true);
        add(String::new(), true);
        add(format!("{cluster}."), false);
        add(format!("{cluster}.{first}."), true);
        add(format!("{flow}.{side}.{first}."), true);
        values
    }

    pub(super) fn parse<T: FromStr>(
        &self,
        flow: Direction<'_>,
        name: &str,
        default: T,
        what: &str,
    ) -> Result<T, String> {
        parsed(flow, name, self.get(flow, name), default, what)
    }

    pub(super) fn flag(&self, flow: Direction<'_>, name: &str, default: bool) -> Result<bool, String> {
        self.parse(flow, name, default, "boolean (true or false)")
    }

    pub(super) fn replicas(&self, flow: Direction<'_>, name: &str, default: i16) -> Result<i16, String> {
        self.parse(flow, name, default, "number of replicas")
    }

    /// None for a negative interval, which turns its task off.
    pub(super) fn seconds(
        &self,
        flow: Direction<'_>,
        name: &str,
        default: i64,
    ) -> Result<Option<Duration>, String> {
        let seconds = self.parse(flow, name, default, "number of seconds")?;
        Ok(u64::try_from(seconds).ok().map(|it| Duration::from_secs(it.max(1))))
    }

    pub(super) fn storage_number<T: FromStr>(
        &self,
        flow: Direction<'_>,
        name: &str,
        default: T,
    ) -> Result<T, String> {
        parsed(flow, name, self.storage(flow, name), default, "number")
    }

    pub(super) fn patterns(
        &self,
        flow: Direction<'_>,
        name: &str,
        default: &str,
    ) -> Result<PatternList, String> {
        let list = self.get_renamed(flow, name).unwrap_or(default);
        PatternList::new(list).map_err(|why| format!("{name} of {flow}: {list:?}: {why}"))
    }
}

fn parsed<T: FromStr>(
    flow: Direction<'_>,
    name: &str,
    text: Option<&str>,
    default: T,
    what: &str,
) -> Result<T, String> {
    let Some(text) = text else { return Ok(default) };
    text.to_lowercase().parse().map_err(|_| format!("{name} of {flow} is {text:?}; expected a {what}"))
}

/// MirrorMaker's setting names before Kafka 4, with their current names.
pub(super) const FORMER_NAMES: [(&str, &str); 3] = [
    ("topics.blacklist", "topics.exclude"),
    ("groups.blacklist", "groups.exclude"),
    ("config.properties.blacklist", "config.properties.exclude"),
];

/// Whether a setting is a security setting, which all client types share.
pub(super) fn is_security(name: &str) -> bool {
    ["security.", "ssl.", "sasl."].iter().any(|start| name.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLOW: Direction<'static> = Direction { source: "a", target: "b" };

    fn properties(text: &str) -> Properties {
        let pairs = text.split(';').filter_map(|pair| pair.split_once('='));
        Properties(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn positions_are_kept_where_connect_keeps_them() {
        let topic = |text: &str| {
            properties(text).storage(FLOW, "offset.storage.topic").map(str::to_owned).unwrap_or_default()
        };
        assert_eq!(topic("b.offset.storage.topic=x;a.offset.storage.topic=y"), "x");
        assert_eq!(topic("b.offset.storage.topic=x;offset.storage.topic=z"), "z");
        assert_eq!(topic("a->b.offset.storage.topic=x"), "", "MirrorMaker does not look there");
    }

    #[test]
    fn a_consumer_is_set_by_cluster_or_by_flow() {
        let reset = |text: &str| {
            properties(text).consumer(FLOW, "auto.offset.reset").map(str::to_owned).unwrap_or_default()
        };
        assert_eq!(reset("a.consumer.auto.offset.reset=latest"), "latest");
        assert_eq!(reset("a->b.consumer.auto.offset.reset=latest"), "latest");
        assert_eq!(reset("a->b.consumer.auto.offset.reset=x;a.consumer.auto.offset.reset=y"), "y");
        assert_eq!(reset("a->b.source.consumer.auto.offset.reset=z;a.consumer.auto.offset.reset=y"), "z");
        assert_eq!(reset("consumer.auto.offset.reset=latest;b.consumer.auto.offset.reset=latest"), "");
    }

    #[test]
    fn credentials_may_be_set_per_client() {
        let user = |text: &str, role| properties(text).client(FLOW, role).remove("sasl.jaas.config");
        assert_eq!(
            user("a.consumer.sasl.jaas.config=c;a.sasl.jaas.config=x", Role::Source).as_deref(),
            Some("c")
        );
        assert_eq!(
            user("b.producer.sasl.jaas.config=p;sasl.jaas.config=x", Role::Target).as_deref(),
            Some("p")
        );
        assert_eq!(
            user("b.admin.sasl.jaas.config=d;b.consumer.sasl.jaas.config=c", Role::Target).as_deref(),
            Some("d")
        );
        assert_eq!(
            user("a->b.source.consumer.sasl.jaas.config=f;a.sasl.jaas.config=x", Role::Source).as_deref(),
            Some("f")
        );
        assert_eq!(user("b.sasl.jaas.config=x", Role::Source), None);
    }
}
