//! `weir mirror create --standby`, `switchover`, `failover` and `rejoin`.

use std::collections::BTreeMap;

use admin::client::Client;
use admin::mirrors::pair::{self, Link, Options, Outcome};
use admin::wait_limit::WaitLimit;

use super::{connect_source, list, name_of, plan, settings_from};
use crate::cli::{MirrorCreateArgs, MirrorFailoverArgs, MirrorRoleArgs};
use crate::output::Output;

pub(super) async fn create(client: &Client, args: MirrorCreateArgs) -> Result<Output, String> {
    let name = name_of(&args);
    let to_primary = settings_from(&args.from, &args)?;
    let to_standby = match &args.back {
        Some(file) => settings_from(file, &args)?,
        None => with_own_brokers(client, to_primary.clone()).await?,
    };
    let primary = connect_source(client, &args.from).await?;
    let created = Box::pin(pair::create(client, &primary, Link { name, to_primary, to_standby })).await;
    let notes = created.map_err(|error| error.context(|why| format!("the pair was not created: {why}")))?;
    let mut output =
        if client.is_dry_run { Box::pin(plan::run(client, args)).await? } else { list(client).await? };
    output.remarks.notes.extend(notes);
    Ok(output)
}

/// Uses the advertised addresses, because the bootstrap name may be switched to the other cluster.
async fn with_own_brokers(
    client: &Client,
    mut settings: BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, String> {
    client.metadata(Some(&[])).await?;
    let brokers: Vec<String> = client.cluster.view().brokers.values().cloned().collect();
    settings.insert("bootstrap.servers".to_owned(), brokers.join(","));
    Ok(settings)
}

pub(super) async fn switchover(
    client: &Client,
    limit: WaitLimit,
    args: MirrorRoleArgs,
) -> Result<Output, String> {
    let options = options_of(args);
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
    Ok(output_of(Box::pin(pair::rejoin(client, limit, &options)).await?, &options))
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
