//! `weir delivery`: create, list, describe, export, alter, apply, pause, resume, reset, resend, dismiss,
//! skip, delete, worker.

use admin::deliveries::operations::{self, Change, FROM, Stored};
use admin::deliveries::{self, Description, State};
use admin::wait_limit::WaitLimit;
use admin::{AdminError, Client, position};

use crate::cli::{DeliveryCommand, DeliveryDefinitionArgs};
use crate::output::{Output, printable};

pub mod import;
mod preview;
pub(crate) mod settings;
mod show;
pub(crate) mod worker;

/// Runs the command and returns its output.
pub async fn run(client: Client, wait_limit: WaitLimit, command: DeliveryCommand) -> Result<Output, String> {
    // Errors and notes quote destinations and other users.
    let mut output = execute(&client, wait_limit, command).await.map_err(|why| printable(&why))?;
    for text in output.remarks.notes.iter_mut().chain(&mut output.remarks.failures) {
        *text = printable(text);
    }
    Ok(output)
}

async fn execute(client: &Client, limit: WaitLimit, command: DeliveryCommand) -> Result<Output, String> {
    let now_ms = client.host.clock().wall_ms();
    match command {
        DeliveryCommand::Create(args) => define_whole(client, limit, &args, Change::Create).await,
        DeliveryCommand::Apply(args) => define_whole(client, limit, &args, Change::Apply).await,
        DeliveryCommand::Alter { definition, unset, reset } => {
            alter(client, limit, &definition, &unset, reset).await
        }
        DeliveryCommand::Worker(_) => unreachable!("`worker::run` has taken it"),
        DeliveryCommand::List => Ok(show::list(&deliveries::list(client).await?)),
        DeliveryCommand::Describe { name } => Ok(show::details(&operations::describe(client, &name).await?)),
        DeliveryCommand::Resume { name } if client.is_dry_run => check(client, &name, &Change::Resume).await,
        DeliveryCommand::Resend { name, cancel: false } if client.is_dry_run => {
            check(client, &name, &Change::Resend).await
        }
        DeliveryCommand::Dismiss { name } if client.is_dry_run => {
            check(client, &name, &Change::Dismiss).await
        }
        DeliveryCommand::Export { name } => Ok(show::file(&operations::describe(client, &name).await?)),
        DeliveryCommand::Pause { name } => {
            let stored = operations::change(client, &name, &Change::Pause, false).await?;
            let after = operations::wait_until_started(client, limit, &name, &stored).await;
            Ok(outcome(&name, "paused", &after, true))
        }
        DeliveryCommand::Resume { name } => {
            let stored = operations::change(client, &name, &Change::Resume, false).await?;
            let after = operations::wait_until_started(client, limit, &name, &stored).await;
            let mut output = outcome(&name, "resumed", &after, false);
            output.remarks.notes.extend(stored.before.and_then(|before| before.restored));
            Ok(output)
        }
        DeliveryCommand::Reset { name, from, execute, .. } => {
            reset(client, limit, &name, position::stored(&from, now_ms)?, execute).await
        }
        DeliveryCommand::Resend { name, cancel: false } => resend(client, limit, &name).await,
        DeliveryCommand::Resend { name, cancel: true } => {
            let stored = operations::change(client, &name, &Change::CancelResend, false).await?;
            let after = operations::wait_until_started(client, limit, &name, &stored).await;
            Ok(outcome(&name, if stored.is_changed { "cancelled" } else { "unchanged" }, &after, true))
        }
        DeliveryCommand::Dismiss { name } => dismiss(client, limit, &name).await,
        DeliveryCommand::Skip { name, records } => skip(client, limit, &name, records).await,
        DeliveryCommand::Import(args) => import::run(&args),
        DeliveryCommand::Delete { name } => {
            let (before, notes) = operations::delete(client, &name).await?;
            let mut output = Output::single(&[("delivery", name.into()), ("deleted", true.into())]);
            output.remarks.notes = notes;
            output.note(format!("the dead-letter topic {} was not deleted", before.dead_letter_topic()));
            if before.settings.contains_key("transform") {
                output.note(format!(
                    "the topic {} is no longer needed",
                    operations::transformed_topic(&before.name)
                ));
            }
            Ok(output)
        }
    }
}

async fn define_whole(
    client: &Client,
    limit: WaitLimit,
    args: &DeliveryDefinitionArgs,
    change: fn(deliveries::Changes) -> Change,
) -> Result<Output, String> {
    let changes = settings::read(args, &[], client.host.clock().wall_ms())?;
    let empty = settings::note_of_empty(&changes, &[]);
    let mut output = define(client, limit, args, &change(changes)).await?;
    output.remarks.notes.extend(empty);
    Ok(output)
}

async fn alter(
    client: &Client,
    limit: WaitLimit,
    args: &DeliveryDefinitionArgs,
    unset: &[String],
    resets: bool,
) -> Result<Output, String> {
    let changes = settings::read(args, unset, client.host.clock().wall_ms())?;
    if changes.is_empty() && !args.dry_run {
        return Err("nothing to change; give an option such as --interval, --set or --unset".to_owned());
    }
    let present = operations::describe(client, &args.name).await?;
    for name in unset {
        let is_set = |name: &String| present.settings.contains_key(name) || present.secrets.contains(name);
        if !is_set(name) && present.secrets.contains(&settings::secret_name(name)) {
            return Err(format!("{name} is a secret; use --unset {}", settings::secret_name(name)));
        }
    }
    let moves_from = changes.get(FROM).is_some_and(|from| from.as_ref() != present.settings.get(FROM));
    let effect =
        changes.get(FROM).and_then(Option::as_deref).filter(|_| resets).map(operations::reset_effect);
    let empty = settings::note_of_empty(&changes, unset);
    let mut output = define(client, limit, args, &Change::Alter { changes, resets }).await?;
    output.remarks.notes.extend(empty);
    output.remarks.notes.extend(effect.and_then(Result::ok));
    if moves_from && !resets && !args.dry_run {
        output.note("the position has not changed: from applies only to a reset; see `weir delivery reset`");
    }
    Ok(output)
}

async fn define(
    client: &Client,
    limit: WaitLimit,
    args: &DeliveryDefinitionArgs,
    change: &Change,
) -> Result<Output, String> {
    let name = &args.name;
    if args.dry_run {
        return Ok(preview::output(
            operations::preview(client, name, change, args.rows.into()).await?,
            change,
        ));
    }
    let stored = operations::change(client, name, change, args.force).await?;
    let after = operations::wait_until_started(client, limit, name, &stored).await;
    let result = match &stored {
        Stored { before: None, .. } => "created",
        Stored { is_changed: true, .. } => "changed",
        Stored { is_changed: false, .. } => "unchanged",
    };
    let mut output = outcome(name, result, &after, args.force || !stored.is_changed);
    if let Some(why) = &stored.destination_error {
        output.note(format!("the destination failed its test: {why}"));
    }
    output.remarks.notes.extend(preview::note_of_skipped(
        stored.skipped_records,
        change,
        &format!("run `weir delivery reset {name} --from earliest`"),
    ));
    if let Ok(after) = &after {
        let brokers = client.cluster.view().brokers.len();
        output
            .remarks
            .notes
            .extend(settings::note_of_directory(after.setting("to"), brokers).map(String::from));
    }
    match (&stored.before, &after) {
        (Some(before), Ok(after)) => note_side_effects(&mut output, before, after),
        (None, Ok(after)) => output.remarks.notes.extend(note_of_active_group(client, after).await),
        (_, Err(_)) => {}
    }
    Ok(output)
}

async fn note_of_active_group(client: &Client, delivery: &Description) -> Option<String> {
    let name = operations::group_in(delivery.setting(operations::FROM))?;
    let groups = Box::pin(client.aside(admin::groups::listed(client, &[], &[]))).await.ok()?;
    groups.iter().any(|group| group.name == name && group.has_members()).then(|| {
        format!("group {name} still has members; until they stop, they get the same records as the delivery")
    })
}

fn note_side_effects(output: &mut Output, before: &Description, after: &Description) {
    if before.owner != after.owner {
        output.note(format!("the owner is now {} instead of {}", after.owner, before.owner));
    }
    let letters = before.dead_letter_topic();
    let has_other_topic = !["", before.source()].contains(&after.setting("topic"));
    if before.waiting_dead_letters > 0 && (letters != after.dead_letter_topic() || has_other_topic) {
        output.note(format!(
            "the dead letters in {letters} ({}) are no longer counted or sent again; to resend them, undo this change",
            before.waiting_dead_letters
        ));
    }
}

async fn reset(
    client: &Client,
    limit: WaitLimit,
    name: &str,
    from: String,
    execute: bool,
) -> Result<Output, String> {
    let effect = operations::reset_effect(&from)?;
    if execute {
        let stored = operations::change(client, name, &Change::Reset { from }, false).await?;
        let after = operations::wait_until_started(client, limit, name, &stored).await;
        return Ok(outcome(name, "reset", &after, false));
    }
    operations::change(
        &client.clone().with_dry_run(true),
        name,
        &Change::Reset { from: from.clone() },
        false,
    )
    .await?;
    let present = operations::describe(client, name).await?;
    let mut output = Output::new(&["delivery", "topic", "from", "effect"]);
    output.row(vec![name.into(), present.source().into(), from.into(), effect.into()]);
    output.note("this was a dry run; add --execute to reset the delivery");
    Ok(output)
}

/// The dry run of a change whose result only the tasks can report.
async fn check(client: &Client, name: &str, change: &Change) -> Result<Output, String> {
    let stored = operations::change(client, name, change, false).await?;
    Ok(Output::single(&[
        ("delivery", name.into()),
        ("result", if stored.is_changed { "changed" } else { "unchanged" }.into()),
        ("waiting_dead_letters", stored.before.map(|it| it.waiting_dead_letters).into()),
    ]))
}

async fn resend(client: &Client, limit: WaitLimit, name: &str) -> Result<Output, String> {
    let stored = operations::change(client, name, &Change::Resend, false).await?;
    let after = operations::wait_until_resent(client, limit, name, &stored).await;
    let finished = after.as_ref().ok().filter(|after| after.pending.is_none());
    let mut output = outcome(name, if finished.is_some() { "resent" } else { "resending" }, &after, false);
    output.note(match finished {
        Some(after) => {
            format!("records that failed again are new dead letters in {}", after.dead_letter_topic())
        }
        None => format!("the resend continues; `weir delivery resend {name} --cancel` stops it"),
    });
    Ok(output)
}

async fn dismiss(client: &Client, limit: WaitLimit, name: &str) -> Result<Output, String> {
    let stored = operations::change(client, name, &Change::Dismiss, false).await?;
    let after = operations::wait_until_resent(client, limit, name, &stored).await;
    let is_finished = after.as_ref().is_ok_and(|after| after.pending.is_none());
    Ok(outcome(name, if is_finished { "dismissed" } else { "dismissing" }, &after, is_finished))
}

/// Without `positions`, it skips all records at which the delivery has stopped.
async fn skip(
    client: &Client,
    limit: WaitLimit,
    name: &str,
    mut positions: Vec<String>,
) -> Result<Output, String> {
    let present = operations::describe(client, name).await?;
    if positions.is_empty() {
        positions.extend(present.stopped_records.iter().map(|it| it.position()));
    }
    let stored = operations::change(client, name, &Change::Skip(positions.clone()), false).await?;
    let after = operations::wait_until_started(client, limit, name, &stored).await;
    let mut output = outcome(name, "skipped", &after, true);
    for record in present.stopped_records.iter().filter(|it| positions.contains(&it.position())) {
        output.note(format!(
            "{} goes to {}: {}",
            record.position(),
            present.dead_letter_topic(),
            record.reason
        ));
    }
    Ok(output)
}

/// The result of a stored change. The command fails if the delivery is stuck, unless it `may_be_stuck`.
fn outcome(name: &str, result: &str, after: &Result<Description, AdminError>, may_be_stuck: bool) -> Output {
    let mut output = Output::new(&["delivery", "result", "state"]);
    output.row(vec![name.into(), result.into(), after.as_ref().ok().map(|it| it.state.name()).into()]);
    match after {
        Err(error) => output.failure(error),
        Ok(after) if after.state > State::Starting => {
            let why = after.error.as_deref().unwrap_or("no reason was reported");
            let text = format!("the delivery {name} is {}: {why}", after.state.name());
            match after.is_stuck() && !may_be_stuck {
                true => output.failure(format!("{text}; it is stored, and continues when that is corrected")),
                false => output.note(text),
            }
        }
        Ok(_) => {}
    }
    output
}
