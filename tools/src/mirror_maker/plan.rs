//! Reads the clusters and replication flows from `mm2.properties`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use admin::client::ClientConfig;
use wire::client::ClientSecurity;

use super::heartbeats::Heartbeat;
use super::patterns::{PatternList, Patterns};
use super::policy::Policy;
use super::properties::{Direction, Properties, Role};
use super::start::Start;
use super::{connector, names};
use node::settings;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Configs of topics are compared at least this often.
const COMPARE_CONFIGS_EVERY: Duration = Duration::from_secs(60);
/// Connect's default partition count for its offsets topic.
const POSITIONS_PARTITIONS: i32 = 25;

const POLICIES: [&str; 2] = ["DefaultReplicationPolicy", "IdentityReplicationPolicy"];
const TOPICS_EXCLUDED: &str = r"mm2.*\.internal,.*\.replica,__.*";
const GROUPS_EXCLUDED: &str = "console-consumer-.*,connect-.*,__.*";
const CONFIGS_EXCLUDED: &str = "follower\\.replication\\.throttled\\.replicas,leader\\.replication\\.throttled\\.replicas,\
     message\\.timestamp\\.difference\\.max\\.ms,log\\.message\\.timestamp\\.before\\.max\\.ms,\
     log\\.message\\.timestamp\\.after\\.max\\.ms,message\\.timestamp\\.type,unclean\\.leader\\.election\\.enable,min\\.insync\\.replicas";

pub(super) struct Plan {
    pub(super) flows: Vec<Flow>,
    pub(super) heartbeats: Vec<Heartbeat>,
    /// Warnings about properties that have no effect.
    pub(super) notes: Vec<String>,
}

/// One cluster of a flow.
#[derive(Clone, Debug)]
pub(super) struct Side {
    pub(super) alias: String,
    pub(super) client: ClientConfig,
}

/// The configuration of replication from one cluster to another.
pub(super) struct Flow {
    pub(super) source: Side,
    pub(super) target: Side,
    pub(super) policy: Policy,
    pub(super) topics: Patterns,
    /// The topics that the opposite flow copies under the same names.
    pub(super) returning: Option<Patterns>,
    pub(super) groups: Patterns,
    pub(super) configs: Patterns,
    /// `use.defaults.from=source`: the source's defaults are set at the target.
    pub(super) copies_defaults: bool,
    /// The interval between topic config syncs. With None, configs are copied only when a topic is created.
    pub(super) configs_every: Option<Duration>,
    pub(super) syncs_acls: bool,
    pub(super) copies_heartbeats: bool,
    /// Whether topics created after start-up are copied.
    pub(super) finds_topics: bool,
    /// Whether groups created after start-up are copied.
    pub(super) finds_groups: bool,
    /// `consumer.isolation.level=read_committed`
    pub(super) committed_only: bool,
    /// `consumer.auto.offset.reset`
    pub(super) start: Start,
    /// `errors.tolerance=all`: records that the target rejects are skipped.
    pub(super) skips_refused: bool,
    pub(super) replicas: i16,
    pub(super) positions: PositionsTopic,
    /// None if offset syncs are disabled.
    pub(super) offset_syncs: Option<OffsetSyncs>,
    pub(super) checkpoints_every: Option<Duration>,
    pub(super) checkpoints_replicas: i16,
    /// The interval between commits of group offsets at the target.
    pub(super) commits_every: Option<Duration>,
}

/// The topic in which MirrorMaker stores its source positions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PositionsTopic {
    pub(super) name: String,
    /// `a->b.offset.storage.topic`, which earlier releases of Weir used. It is also read at start-up if it exists.
    pub(super) former: Option<String>,
    /// The connector's name, if the file has it.
    pub(super) connector: Option<String>,
    pub(super) partitions: i32,
    pub(super) replicas: i16,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct OffsetSyncs {
    pub(super) at_target: bool,
    pub(super) replicas: i16,
    /// `offset.lag.max`
    pub(super) records_max: i64,
}

fn policy(properties: &Properties, flow: Direction<'_>) -> Result<Policy, String> {
    let class = properties.get(flow, "replication.policy.class").unwrap_or(POLICIES[0]);
    let Some(at) = POLICIES.iter().position(|known| class.rsplit('.').next() == Some(known)) else {
        return Err(format!(
            "replication.policy.class is {class}: only {} are supported",
            POLICIES.join(" and ")
        ));
    };
    let separator = properties.get(flow, "replication.policy.separator").unwrap_or(".").to_owned();
    let internal_separator =
        properties.flag(flow, "replication.policy.internal.topic.separator.enabled", true)?;
    Ok(Policy { keeps_names: at == 1, separator, internal_separator })
}

/// The alias and connection settings of one cluster of a flow.
fn side(properties: &Properties, flow: Direction<'_>, role: Role) -> Result<Side, String> {
    let (name, setting) = match role {
        Role::Source => (flow.source, "source.cluster.alias"),
        Role::Target => (flow.target, "target.cluster.alias"),
    };
    let values: BTreeMap<String, String> = properties.client(flow, role);
    let bootstrap: Vec<String> = values
        .get("bootstrap.servers")
        .into_iter()
        .flat_map(|list| list.split(','))
        .map(|address| address.trim().to_owned())
        .filter(|address| !address.is_empty())
        .collect();
    if bootstrap.is_empty() {
        return Err(format!("{name}.bootstrap.servers must be set"));
    }
    let security = ClientSecurity::of(&values).map_err(|error| format!("cluster {name}: {error}"))?;
    security.iter().for_each(|it| it.use_aws_credentials(&node::aws_credentials::of_process()));
    let client_id = "weir-mirror-maker".to_owned();
    let (timeout, connect_timeout) = (REQUEST_TIMEOUT, CONNECT_TIMEOUT);
    Ok(Side {
        alias: properties.get(flow, setting).unwrap_or(name).to_owned(),
        client: ClientConfig { bootstrap, client_id, timeout, connect_timeout, security },
    })
}

/// MirrorMaker runs the connectors of a flow that is enabled or emits heartbeats. An unprefixed `enabled` applies to
/// all such flows.
fn is_enabled(properties: &Properties, flow: Direction<'_>, has_heartbeats: bool) -> bool {
    let is_true = |value: &str| value.eq_ignore_ascii_case("true");
    match properties.raw(&format!("{flow}.enabled")) {
        Some(own) => is_true(own),
        None => has_heartbeats && properties.raw("enabled").is_some_and(is_true),
    }
}

impl Plan {
    /// Reads the flows into the clusters in `into`, or all flows if it is empty.
    #[allow(clippy::disallowed_methods)] // The user's file, before any task runs.
    pub(super) fn read(file: &Path, into: &[String]) -> Result<Plan, String> {
        let bytes =
            std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        let read = protocol::properties::read_like_java(&bytes)
            .map_err(|why| format!("{}: {why}", file.display()))?;
        let mut values =
            read.iter().map(|it| (it.name.trim().to_owned(), it.value.trim().to_owned())).collect();
        settings::resolve(&mut values).map_err(|why| format!("{}: {why}", file.display()))?;
        let plan = connector::as_flow(values).and_then(|values| Plan::of(&Properties(values), into));
        plan.map_err(|why| format!("{}: {why}", file.display()))
    }

    fn of(properties: &Properties, into: &[String]) -> Result<Plan, String> {
        let clusters: Vec<&str> =
            properties.raw("clusters").into_iter().flat_map(|list| list.split(',')).map(str::trim).collect();
        if clusters.len() < 2 {
            return Err("clusters must list at least two aliases, e.g. clusters=a,b".to_owned());
        }
        if let Some(unknown) = into.iter().find(|alias| !clusters.contains(&alias.as_str())) {
            return Err(format!("--clusters contains {unknown}, which is not in the clusters setting"));
        }
        let notes = names::check(properties, &clusters)?;
        let mut plan = Plan { flows: Vec::new(), heartbeats: Vec::new(), notes };
        for (source, target) in clusters.iter().flat_map(|s| clusters.iter().map(move |t| (*s, *t))) {
            if source == target || !into.is_empty() && !into.iter().any(|alias| alias == target) {
                continue;
            }
            let flow = Direction { source, target };
            let has_heartbeats = properties.flag(flow, "emit.heartbeats.enabled", true)?;
            if is_enabled(properties, flow, has_heartbeats) {
                plan.flows.push(Flow::of(properties, flow)?);
            }
            let interval = properties.seconds(flow, "emit.heartbeats.interval.seconds", 1)?;
            if let Some(every) = interval.filter(|_| has_heartbeats) {
                let there = side(properties, flow, Role::Target)?;
                let alias = properties.get(flow, "source.cluster.alias").unwrap_or(source);
                plan.heartbeats.push(Heartbeat {
                    source: alias.to_owned(),
                    target: there.alias,
                    client: there.client,
                    every,
                    replicas: properties.replicas(flow, "heartbeats.topic.replication.factor", 3)?,
                });
            }
        }
        plan.prevent_loops()?;
        match plan.flows.is_empty() {
            true => Err("no flow is enabled: set e.g. a->b.enabled=true".to_owned()),
            false => Ok(plan),
        }
    }

    /// Unchanged names do not identify the origin of a record, so a topic may travel in one direction only.
    fn prevent_loops(&mut self) -> Result<(), String> {
        let unchanged = self.flows.iter().filter(|flow| flow.policy.keeps_names);
        let topics: BTreeMap<(String, String), Patterns> = unchanged
            .map(|it| ((it.source.alias.clone(), it.target.alias.clone()), it.topics.clone()))
            .collect();
        for flow in self.flows.iter_mut().filter(|flow| flow.policy.keeps_names) {
            let (source, target) = (&flow.source.alias, &flow.target.alias);
            flow.returning = topics.get(&(target.clone(), source.clone())).cloned();
            if flow.returning.as_ref().is_some_and(|back| back.text() == flow.topics.text()) {
                return Err(format!(
                    "{source} and {target} would copy records in an endless loop, because IdentityReplicationPolicy \
                     keeps topic names: use the default policy, or different topics in each direction"
                ));
            }
        }
        Ok(())
    }
}

impl OffsetSyncs {
    fn of(properties: &Properties, flow: Direction<'_>) -> Result<OffsetSyncs, String> {
        let at_target = match properties.get(flow, "offset-syncs.topic.location").unwrap_or("source") {
            "source" => false,
            "target" => true,
            other => {
                return Err(format!(
                    "offset-syncs.topic.location of {flow} is {other:?}; expected source or target"
                ));
            }
        };
        Ok(OffsetSyncs {
            at_target,
            replicas: properties.replicas(flow, "offset-syncs.topic.replication.factor", 3)?,
            records_max: properties.parse(flow, "offset.lag.max", 100, "number of records")?,
        })
    }
}

impl PositionsTopic {
    fn of(properties: &Properties, flow: Direction<'_>) -> Result<PositionsTopic, String> {
        let name = properties.storage(flow, "offset.storage.topic").map(str::to_owned);
        let name = name.unwrap_or_else(|| format!("mm2-offsets.{}.internal", flow.source));
        let former = properties.raw(&format!("{flow}.offset.storage.topic")).map(str::to_owned);
        Ok(PositionsTopic {
            former: former.filter(|former| *former != name),
            name,
            connector: properties.get(flow, "name").map(str::to_owned),
            partitions: properties.storage_number(flow, "offset.storage.partitions", POSITIONS_PARTITIONS)?,
            replicas: properties.storage_number(flow, "offset.storage.replication.factor", 3)?,
        })
    }
}

impl Flow {
    fn of(properties: &Properties, flow: Direction<'_>) -> Result<Flow, String> {
        let patterns = |name: &str, default: &str, exclude: &str, excluded: &str| {
            Ok::<_, String>(Patterns {
                wanted: properties.patterns(flow, name, default)?,
                excluded: properties.patterns(flow, exclude, excluded)?,
            })
        };
        let every = |name: &str, is_default: bool, default: i64| {
            let interval = properties.seconds(flow, &format!("{name}.interval.seconds"), default)?;
            let is_on = properties.flag(flow, &format!("{name}.enabled"), is_default)?;
            Ok::<_, String>(interval.filter(|_| is_on))
        };
        let flag = |name: &str, default: bool| properties.flag(flow, name, default);
        // The fallback keeps the configurations of earlier Weir releases working.
        let isolation = properties.consumer(flow, "isolation.level");
        let isolation = isolation.or_else(|| properties.raw("source.consumer.isolation.level"));
        let syncs = OffsetSyncs::of(properties, flow)?;
        Ok(Flow {
            source: side(properties, flow, Role::Source)?,
            target: side(properties, flow, Role::Target)?,
            policy: policy(properties, flow)?,
            topics: patterns("topics", ".*", "topics.exclude", TOPICS_EXCLUDED)?,
            returning: None,
            groups: patterns("groups", ".*", "groups.exclude", GROUPS_EXCLUDED)?,
            configs: Patterns {
                wanted: PatternList::new(".*").expect("the pattern is valid"),
                excluded: properties.patterns(flow, "config.properties.exclude", CONFIGS_EXCLUDED)?,
            },
            copies_defaults: properties.get(flow, "use.defaults.from") == Some("source"),
            configs_every: every("sync.topic.configs", true, 600)?.map(|it| it.min(COMPARE_CONFIGS_EVERY)),
            syncs_acls: flag("sync.topic.acls.enabled", true)?,
            copies_heartbeats: flag("heartbeats.replication.enabled", true)?,
            finds_topics: flag("refresh.topics.enabled", true)?,
            finds_groups: flag("refresh.groups.enabled", true)?,
            committed_only: isolation == Some("read_committed"),
            start: Start::read(properties.consumer(flow, "auto.offset.reset").unwrap_or("earliest"))?,
            skips_refused: properties.get(flow, "errors.tolerance") == Some("all"),
            replicas: properties.replicas(flow, "replication.factor", 2)?,
            positions: PositionsTopic::of(properties, flow)?,
            offset_syncs: flag("emit.offset-syncs.enabled", true)?.then_some(syncs),
            checkpoints_every: every("emit.checkpoints", true, 60)?,
            checkpoints_replicas: properties.replicas(flow, "checkpoints.topic.replication.factor", 3)?,
            commits_every: every("sync.group.offsets", false, 60)?,
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn plan(text: &str) -> Result<Plan, String> {
        let pairs = text.lines().filter_map(|line| line.trim().split_once('='));
        let common = "clusters=a,b;a.bootstrap.servers=a:1;b.bootstrap.servers=b:1,b:2";
        let pairs = common.split(';').filter_map(|pair| pair.split_once('=')).chain(pairs);
        Plan::of(&Properties(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()), &[])
    }

    /// The only flow of a plan.
    pub(in crate::mirror_maker) fn flow(text: &str) -> Flow {
        plan(text).expect("sound").flows.pop().expect("one is enabled")
    }

    #[test]
    fn flow_settings_override_global_settings() {
        let plan = plan(
            "a->b.enabled=true\nb->a.enabled=false\ntopics=x.*\na->b.topics=orders, pay.*\ntasks.max=4\nreplication.factor=1",
        )
        .expect("sound");
        let [flow] = &plan.flows[..] else { panic!("{} flows", plan.flows.len()) };
        assert_eq!(
            (&*flow.source.alias, &flow.target.client.bootstrap[..]),
            ("a", &["b:1".to_owned(), "b:2".to_owned()][..])
        );
        assert_eq!(["orders", "payments", "xy"].map(|name| flow.topics.has(name)), [true, true, false]);
        assert_eq!((flow.replicas, flow.positions.name.as_str()), (1, "mm2-offsets.a.internal"));
        assert!(!flow.configs.has("min.insync.replicas") && flow.configs.has("retention.ms"));
        assert!(flow.commits_every.is_none() && plan.heartbeats.len() == 2 && plan.notes.len() == 1);
    }

    #[test]
    fn unsupported_settings_are_rejected_and_unknown_ones_get_a_note() {
        let refused = |text: &str| plan(text).err().expect("refused");
        assert!(refused("a->b.enabled=true\na->b.transforms=mask").contains("a->b.transforms"));
        assert!(
            refused("a->b.enabled=true\nreplication.policy.class=com.example.Own")
                .contains("com.example.Own")
        );
        assert!(
            refused("a->b.enabled=true\nreplication.factor=many").contains("expected a number of replicas")
        );
        assert!(refused("a->b.enabled=false").contains("no flow is enabled"));
        let identity = "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy";
        assert!(
            refused(&format!("a->b.enabled=true\nb->a.enabled=true\n{identity}")).contains("endless loop")
        );
        let plan = plan("a->b.enabled=true\na->b.topix=x").expect("sound");
        assert!(plan.notes.iter().any(|note| note.contains("a->b.topix")), "{:?}", plan.notes);
    }

    #[test]
    fn settings_that_mirror_maker_honours_take_effect() {
        let flow = flow(
            "a->b.enabled=true\nb.offset.storage.topic=mm2-offsets\noffset.storage.partitions=5\n\
             a.consumer.auto.offset.reset=latest\ntopics.blacklist=secret.*\nsource.cluster.alias=old\n\
             a->b.offset.storage.topic=once\nsync.topic.configs.enabled=false\nrefresh.topics.enabled=false\nuse.defaults.from=source",
        );
        let former = Some("once".to_owned());
        let (name, connector) = ("mm2-offsets".to_owned(), None);
        let positions = PositionsTopic { name, former, connector, partitions: 5, replicas: 3 };
        assert_eq!((flow.positions, flow.start), (positions, Start::Latest));
        assert!(flow.topics.has("orders") && !flow.topics.has("secrets"));
        assert_eq!((flow.source.alias.as_str(), flow.configs_every), ("old", None));
        assert!(flow.copies_defaults && !flow.finds_topics && flow.finds_groups);
    }

    #[test]
    fn a_global_enabled_applies_to_all_flows_that_write_heartbeats() {
        let flows = |text: &str| plan(text).map(|plan| plan.flows.len()).unwrap_or_default();
        assert_eq!(flows("enabled=true"), 2);
        assert_eq!(flows("enabled=true\nb->a.enabled=false"), 1);
        assert_eq!(flows("enabled=true\nemit.heartbeats.enabled=false\na->b.enabled=true"), 1);
    }
}
