//! `weir mirror create --standby`, `switchover`, `failover` and `rejoin`.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::client::Client;
use admin::configs::{self, Entity, EntityKind};
use admin::mirrors::drill::different_settings;
use admin::mirrors::pair::{self, Link, Options, Outcome};
use admin::wait_limit::WaitLimit;
use metadata::mirrors::TOPIC_MIRROR;
use metadata::pair::Phase;
use protocol::config::{Endpoint, SecurityProtocol, SecurityProtocols, address_of, parse_listeners};

use super::{connect_source, list, name_of, plan, settings_from};
use crate::cli::{MirrorCreateArgs, MirrorFailoverArgs, MirrorRoleArgs, MirrorSwitchoverArgs};
use crate::output::Output;
use crate::progress::Progress;

/// After this time, a rejoin says what it waits for.
const SLOW_REJOIN: Duration = Duration::from_secs(15);

pub(crate) async fn create(client: &Client, args: MirrorCreateArgs) -> Result<Output, String> {
    let name = name_of(&args);
    let to_primary = settings_from(&args.from, &args)?;
    let to_standby = match &args.back {
        Some(file) => settings_from(file, &args)?,
        None => with_own_brokers(client, to_primary.clone()).await?,
    };
    let primary = connect_source(client, &args.from).await?;
    Box::pin(check_former_copies(client, &primary, &name)).await?;
    let created = Box::pin(pair::create(client, &primary, Link { name, to_primary, to_standby })).await;
    let notes = created.map_err(|error| error.context(|why| format!("the pair was not created: {why}")))?;
    let mut output =
        if client.is_dry_run { Box::pin(plan::run(client, args)).await? } else { list(client).await? };
    output.remarks.notes.extend(notes);
    if !client.is_dry_run {
        output.remarks.notes.extend(different_settings(client).await.unwrap_or_else(|why| vec![why.into()]));
    }
    Ok(output)
}

/// The copies of an ended pair may be the only ones that are left, and must not follow another cluster.
async fn check_former_copies(client: &Client, primary: &Client, name: &str) -> Result<(), String> {
    let mirrors = configs::of_all_topics(client, TOPIC_MIRROR).await?;
    let mut copies = client.topic_names().await?;
    copies.retain(|_, topic| mirrors.get(&*topic).is_some_and(|mirror| mirror.as_str() == name));
    let Some(topic) = copies.values().next() else { return Ok(()) };
    let is_known = primary.topic_names().await?.keys().any(|id| copies.contains_key(id));
    if is_known || pair::of_mirror(client, name).await?.is_some() {
        return Ok(());
    }
    Err(format!(
        "the pair was not created: this cluster has copies of topics that the primary lacks, such as {topic}. Delete \
         them, or delete their config weir.mirror and make the other cluster the standby"
    ))
}

/// For a primary: says that its partner copies nothing.
pub(super) async fn missing_rejoin(client: &Client) -> Option<String> {
    let other = pair::partner_status(client).await.ok()?.pair?;
    matches!(other.phase, Phase::Deposed | Phase::Rejoining)
        .then(|| format!("the partner is in state {}; see `weir mirror rejoin`", other.phase.name()))
}

/// The advertised addresses of a broker that have this protocol. None if its settings do not show them.
async fn addresses_with(client: &Client, broker: i32, protocol: &str) -> Option<Vec<String>> {
    const ADVERTISED: &str = "advertised.listeners";
    const LISTENERS: &str = "listeners";
    const PROTOCOLS: &str = "listener.security.protocol.map";
    const CONTROLLERS: &str = "controller.listener.names";
    let entity = Entity { kind: EntityKind::Broker, name: broker.to_string() };
    let result = configs::describe_configs(client, &entity, &[ADVERTISED, LISTENERS, PROTOCOLS, CONTROLLERS])
        .await
        .ok()?
        .pop()?;
    let value = |name: &str| result.configs.iter().find(|it| it.name.as_str() == name)?.value.clone();
    let protocols = SecurityProtocols::parse(&value(PROTOCOLS)?).ok()?;
    let wanted = SecurityProtocol::from_name(protocol)?;
    let controllers = value(CONTROLLERS).unwrap_or_default();
    let fits = |it: &Endpoint| {
        protocols.of(&it.name) == Ok(wanted)
            && !controllers.split(',').any(|name| name.trim().eq_ignore_ascii_case(&it.name))
    };
    let advertised = value(ADVERTISED).filter(|it| !it.is_empty()).or_else(|| value(LISTENERS))?;
    let mut listeners = parse_listeners(ADVERTISED, &advertised).ok()?;
    listeners.retain(fits);
    listeners
        .iter()
        .map(|it| (!it.is_everywhere() && it.port != 0).then(|| address_of(&it.host, it.port)))
        .collect()
}

/// Prefers the listener of this command, unless the link has another security protocol.
/// Uses the advertised addresses, because the bootstrap name may be switched to the other cluster.
async fn with_own_brokers(
    client: &Client,
    mut settings: BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, String> {
    client.metadata(Some(&[])).await?;
    let protocol = settings.get("security.protocol").map_or("PLAINTEXT", String::as_str);
    let used = client.cluster.view().brokers.clone();
    let mut brokers: Vec<String> = Vec::new();
    for (id, address) in used {
        let fitting = addresses_with(client, id, protocol).await.filter(|all| !all.contains(&address));
        brokers.push(fitting.and_then(|all| all.into_iter().next()).unwrap_or(address));
    }
    settings.insert("bootstrap.servers".to_owned(), brokers.join(","));
    Ok(settings)
}

pub(super) async fn switchover(
    client: &Client,
    limit: WaitLimit,
    args: MirrorSwitchoverArgs,
) -> Result<Output, String> {
    let options = Options { compares_settings: !args.force, ..options_of(args.role) };
    Ok(output_of(Box::pin(pair::switchover(client, limit, &options)).await?, &options))
}

pub(super) async fn failover(
    client: &Client,
    limit: WaitLimit,
    args: MirrorFailoverArgs,
) -> Result<Output, String> {
    let options =
        Options { force: args.force, whole_transactions: args.whole_transactions, ..options_of(args.role) };
    Ok(output_of(Box::pin(pair::failover(client, limit, &options)).await?, &options))
}

pub(super) async fn rejoin(
    client: &Client,
    limit: WaitLimit,
    args: MirrorRoleArgs,
) -> Result<Output, String> {
    let options = options_of(args);
    let clock = client.host.clock();
    let mut rejoin = Box::pin(pair::rejoin(client, limit, &options));
    let outcome = match clock.timeout(SLOW_REJOIN, &mut rejoin).await {
        Ok(outcome) => outcome,
        Err(_) => {
            Progress::new(clock, "", None).say(
                "still waiting: each partition of the former primary needs a leader and must save its records; \
                 `weir cluster health` there shows the partitions without one",
            );
            rejoin.await
        }
    };
    Ok(output_of(outcome?, &options))
}

fn options_of(args: MirrorRoleArgs) -> Options {
    Options { name: args.name, executes: args.execute, ..Options::default() }
}

fn output_of(outcome: Outcome, options: &Options) -> Output {
    let mut output = Output::single(&[
        ("mirror", options.name.as_str().into()),
        ("primary", outcome.primary.into()),
        ("promotion", outcome.promotion.into()),
        ("changed", (outcome.is_changed && options.executes).into()),
        ("producers_waited_ms", Some(outcome.rejected_ms).filter(|ms| *ms > 0).into()),
    ]);
    output.remarks.notes = outcome.notes;
    if outcome.is_changed && !options.executes {
        output.note("nothing was changed; add --execute to do this");
    }
    output
}
