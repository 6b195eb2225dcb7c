//! Decides which lines of a file a revision applies, ignores or refuses.

use std::collections::BTreeMap;

use metadata::config_layers::{definition_of, names_of};
use metadata::documents::{LEADER_SELECTOR, RACK_SELECTOR, RUN_TIME_SETTINGS};
use protocol::config::{self, Mode};
use protocol::properties::{self, Property};

use crate::error::{Kind, Result};

const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
/// Kafka 4.0 has replaced it with the other two.
const TIME_DIFFERENCE: &str = "log.message.timestamp.difference.max.ms";
const TIME_LIMITS: [&str; 2] = ["log.message.timestamp.before.max.ms", "log.message.timestamp.after.max.ms"];
const REMOVED: &str = "broker.id.generation.enable inter.broker.protocol.version leader.imbalance.per.broker.percentage \
    log.message.downconversion.enable log.message.format.version offsets.commit.required.acks reserved.broker.max.id";
/// Kafka changes these at run time.
const READ_AT_START: [&str; 2] = ["num.recovery.threads.per.data.dir", "num.replica.fetchers"];
/// The starts of the settings that need a restart, and decide neither what is stored nor what clients may do.
const TUNING: &str = "auto.leader.rebalance. connections.max.idle.ms group.initial.rebalance.delay.ms leader.imbalance. \
    max.incremental.fetch. num.recovery.threads. num.replica. queued.max. replica.fetch. replica.lag. replica.socket. \
    socket.receive. socket.send.";
/// They count only when the cluster creates an internal topic.
const OF_INTERNAL_TOPICS: [&str; 3] = [
    "offsets.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
];

enum Verdict {
    Applied,
    Ignored(&'static str),
    /// The revision can be applied when the nodes have the value.
    NeedsRestart,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Checked {
    pub(super) settings: BTreeMap<String, String>,
    pub(super) notes: Vec<String>,
    /// Why the revision cannot be applied yet.
    pub(super) obstacles: Vec<String>,
}

impl Checked {
    /// As in Kafka, the finer unit and the newer name win.
    fn resolve_synonyms(&mut self) {
        if let Some(value) = self.settings.remove(TIME_DIFFERENCE) {
            for name in TIME_LIMITS {
                self.settings.entry(name.to_owned()).or_insert_with(|| value.clone());
            }
            self.notes.push(format!("{TIME_DIFFERENCE} is the default of {}", TIME_LIMITS.join(" and ")));
        }
        for name in self.settings.keys().cloned().collect::<Vec<_>>() {
            let winner = names_of(&name).into_iter().find(|it| self.settings.contains_key(*it));
            if let Some(winner) = winner.filter(|it| *it != name) {
                self.notes.push(format!("{name} is ignored, because the file also has {winner}"));
                self.settings.remove(&name);
            }
        }
    }
}

/// `running` has the properties with which this broker was started.
pub(super) fn decide(file: &[u8], running: &BTreeMap<String, String>) -> Result<Checked> {
    let lines = properties::read(file)
        .map_err(|it| Kind::Invalid.error(format!("line {}: {}", it.line, it.reason)))?;
    let mut checked = Checked::default();
    let mut errors = Vec::new();
    for Property { name, value, line } in lines {
        let value = protocol::text_file::trim(&value);
        match decide_line(&name, value, running) {
            Err(why) => errors.push(format!("line {line}: {name} {why}")),
            Ok(Verdict::NeedsRestart) => checked.obstacles.push(format!(
                "{name} differs from the running value: before you apply the revision, set it in the properties file of \
                 each node and restart them, or remove line {line}"
)),
Ok(Verdict::Ignored(note)) => checked.notes.push(format!("{name} {note}")),
            Ok(Verdict::Applied) if checked.settings.get(&name).is_some_and(|earlier| earlier != value) => {
                errors.push(format!("line {line}: {name} has another value in an earlier line"));
            }
            Ok(Verdict::Applied) => drop(checked.settings.insert(name, value.to_owned())),
        }
    }
    checked.resolve_synonyms();
    if errors.is_empty() { Ok(checked) } else { Kind::Invalid.fail(errors.join("; ")) }
}

fn decide_line(
    name: &str,
    value: &str,
    running: &BTreeMap<String, String>,
) -> std::result::Result<Verdict, String> {
    let of_file = running.get(name).map(|value| value.trim());
    let is_same = match definition_of(if name == TIME_DIFFERENCE { TIME_LIMITS[0] } else { name }) {
        _ if name.contains("password") => {
            return Err("is a secret, which a revision must not contain".to_owned());
        }
        _ if name.starts_with("zookeeper.") => {
            return Ok(Verdict::Ignored("is ignored, because Weir has no ZooKeeper"));
        }
        _ if REMOVED.split(' ').any(|it| it == name) => {
            return Ok(Verdict::Ignored("is ignored, because Kafka 4.0 has removed it"));
        }
        _ if name == ALLOW_EVERYONE => of_file.unwrap_or("false").eq_ignore_ascii_case(value),
        None => return Err("is not a setting of brokers".to_owned()),
        Some(it) if it.is_sensitive() => {
            return Err("is a secret, which a revision must not contain".to_owned());
        }
        Some(_) if config::is_without_effect(name) => {
            // An operator may rely on a plug-in or on a rule for authentication.
            return match [".class", "sasl.", "ssl."].iter().any(|part| name.contains(part)) {
                true => Err("has no effect in Weir; remove it".to_owned()),
                false => Ok(Verdict::Ignored("is ignored, because it has no effect in Weir")),
            };
        }
        Some(definition) => {
            let parsed = definition.parse(value).map_err(|why| format!("is not valid ({why})"))?;
            check_value(name, value, running)?;
            if definition.mode == Mode::ClusterWide && !READ_AT_START.contains(&name)
                || RUN_TIME_SETTINGS.contains(&name)
                || config::broker_quota().get(name).is_some()
            {
                return Ok(Verdict::Applied);
            }
            of_file.map_or_else(|| definition.default_value(), |text| definition.parse(text).ok())
                == Some(parsed)
        }
    };
    Ok(if is_same {
        Verdict::Ignored("already has this value, and stays in the properties file of each node")
    } else if TUNING.split(' ').any(|start| name.starts_with(start)) || OF_INTERNAL_TOPICS.contains(&name) {
        Verdict::Ignored(
            "is ignored; to change it, set it in the properties file of each node and restart them",
        )
    } else {
        Verdict::NeedsRestart
    })
}

/// The controller checks the rest when the revision is applied.
fn check_value(
    name: &str,
    value: &str,
    running: &BTreeMap<String, String>,
) -> std::result::Result<(), String> {
    let listener = name.strip_prefix("listener.name.").and_then(|rest| rest.split('.').next());
    let mut listeners = running.get("listeners").map_or("PLAINTEXT", String::as_str).split([',', ':']);
    let is_limit =
        |entry: &str| entry.rsplit_once(':').is_some_and(|(_, count)| count.trim().parse::<u32>().is_ok());
    Err(match name {
        "replica.selector.class" if !["", LEADER_SELECTOR, RACK_SELECTOR].contains(&value) => {
            format!("must be {LEADER_SELECTOR} or {RACK_SELECTOR}")
        }
        "config.providers" | "log.dir" | "log.dirs" | "node.id" | "broker.id" | "weir.remote.storage.id" => {
            "cannot be part of a revision".to_owned()
        }
        "max.connections.per.ip.overrides" if !value.split_terminator(',').all(is_limit) => {
            "must be a list of HOST:NUMBER".to_owned()
        }
        _ if name.contains("max.connection") && value.parse() == Ok(0) => {
            "would lock out all clients".to_owned()
        }
        _ if listener.is_some_and(|name| !listeners.any(|it| it.trim().eq_ignore_ascii_case(name))) => {
            "names no listener of this broker".to_owned()
        }
        _ => return Ok(()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_gives_the_same_settings_however_it_was_saved() {
        let plain = decide(
            b"num.partitions=3\nzookeeper.connect=a\nallow.everyone.if.no.acl.found=false",
            &BTreeMap::new(),
        )
        .unwrap();
        assert_eq!((plain.settings.len(), plain.notes.len()), (1, 2));
        let saved = "\u{feff} num.partitions = 3 \r\nzookeeper.connect: a\r\n\r\nallow.everyone.if.no.acl.found=FALSE\t\r\n";
        let utf_16: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(decide(saved.as_bytes(), &BTreeMap::new()).unwrap(), plain);
        assert!(
            decide(&utf_16, &BTreeMap::new())
                .map_or_else(|it| it.message.starts_with("line 1"), |it| it == plain)
        );
    }

    #[test]
    fn lines_from_msk_are_applied_noted_or_wait_for_a_restart() {
        let file = "num.io.threads=8\nnum.replica.fetchers=7\nreplica.fetch.max.bytes=9999999\nlog.retention.hours=1\n\
                    log.retention.ms=5\nleader.imbalance.per.broker.percentage=9\nlog.message.timestamp.difference.max.ms=7\n\
                    offsets.retention.minutes=99\nallow.everyone.if.no.acl.found=true";
        let checked = decide(file.as_bytes(), &BTreeMap::new()).unwrap();
        assert!(
            checked.settings.keys().eq([TIME_LIMITS[1], TIME_LIMITS[0], "log.retention.ms"]),
            "{checked:?}"
        );
        assert_eq!([checked.notes.len(), checked.obstacles.len()], [6, 2]);
        let running = [("offsets.retention.minutes".to_owned(), "99".to_owned())].into();
        assert_eq!(decide(file.as_bytes(), &running).unwrap().obstacles.len(), 1);
    }

    #[test]
    fn each_line_that_would_have_no_effect_is_refused() {
        let file = "num.partitions=1\nnum.partitions=2\nnum.partition=1\ncreate.topic.policy.class.name=a.B\nlog.dirs=/x\n\
                    ssl.key.password=hunter2\nlog.retention.hours=x\nmax.connections.per.ip=0\nlistener.name.x.max.connections=5";
        let message = decide(file.as_bytes(), &BTreeMap::new()).unwrap_err().message;
        assert!(
            (2..=9).all(|line| message.contains(&format!("line {line}: "))) && !message.contains("hunter2"),
            "{message}"
        );
    }
}
