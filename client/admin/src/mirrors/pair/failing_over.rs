//! The fail-over promotes a standby without its primary.
//!
//! Its first step raises the promotion number and the leader epochs, so that the markers of the later steps already
//! belong to the new history.

use metadata::pair::calls::{Call, Change, Cut, Report, Step};
use metadata::pair::{Pair, Phase};

use super::progress::Progress;
use super::side::{Side, is_transient};
use super::{Options, Outcome, conflict};
use crate::mirrors::{incomplete, loss, streams};
use crate::wait_limit::{Deadline, WaitLimit};
use crate::{AdminError, Client, ErrorKind};

const FORCE: &str = "; --force promotes this cluster regardless";

/// Makes the cluster of `client` the primary.
pub async fn failover(
    client: &Client,
    wait_limit: WaitLimit,
    options: &Options,
) -> Result<Outcome, AdminError> {
    let mut own = Side::own(client).pair(&options.name).await?;
    let client = &client.reconnecting();
    let here = Side::own(client);
    let deadline = wait_limit.deadline(client.host.clock().now());
    if own.phase.is_primary() {
        return end_wait(here, &own, options).await;
    }
    let progress = here.progress(&own, &deadline).await?;
    let mut notes;
    if own.phase != Phase::Promoting {
        let partner = Side::partner(client).status().await;
        notes = objections(&own, &partner, &progress);
        if !notes.is_empty() && partner.is_ok() && !options.force {
            // A primary without a quorum cannot switch over, so it counts as lost.
            let confirmed =
                Side::partner(client).call_one(Call::Change(Box::new(Change::read(&own.partner)))).await;
            notes = objections(&own, &confirmed, &progress);
        }
        if let Some(why) = notes.first().filter(|_| !options.force) {
            return Err(conflict(format!("this cluster was not promoted: {why}")).with_advice(FORCE));
        }
        let source = Box::pin(running_primary(client, &own, partner.ok())).await;
        let uncopied = source.map(|source| progress.uncopied(&source)).unwrap_or_default();
        notes.extend(Box::pin(loss::known_loss(client, &own.mirror, uncopied)).await?);
        own = Box::pin(begin(here, own, &progress, options)).await?;
    } else {
        notes = Box::pin(loss::known_loss(client, &own.mirror, loss::Uncopied::new())).await?;
        if own.cuts != options.whole_transactions {
            let word = if own.cuts { "with" } else { "without" };
            notes.push(format!("this continues a fail-over that was started {word} --whole-transactions"));
        }
    }
    if !options.executes {
        let copies = progress.copies();
        notes.extend(Box::pin(incomplete::settle(client, &own, &copies, false, &deadline)).await?);
        return Ok(Outcome::changed(&own, notes));
    }
    let unfinished = |why: &str| format!("the fail-over is not finished; run the command again: {why}");
    let finished = Box::pin(finish(here, &own, options.force, &deadline)).await;
    notes.extend(finished.map_err(|error| error.context(unfinished))?);
    notes.push(format!(
        "switch the bootstrap name to this cluster. When the old primary is back, run `weir mirror rejoin {}`",
        own.mirror
    ));
    notes.push(
        "restart the applications that use kafka-python, aiokafka or a Java client before 3.8: they do not return to \
         the bootstrap name"
            .to_owned(),
    );
    Ok(Outcome::changed(&own, notes))
}

async fn end_wait(here: Side<'_>, own: &Pair, options: &Options) -> Result<Outcome, AdminError> {
    if own.phase != Phase::Waiting {
        return Ok(Outcome::unchanged(own, "this cluster is the primary already"));
    }
    if !options.force {
        let why = "this cluster was the primary, and waits to learn whether its partner was promoted";
        return Err(conflict(why).with_advice("; --force ends the wait"));
    }
    if options.executes {
        here.take(own, Step::EndWait).await?;
    }
    Ok(Outcome::changed(own, vec!["if the partner was promoted, both clusters accept writes".to_owned()]))
}

/// The ends of a primary that still responds. One attempt, because a forced fail-over must not wait for it.
async fn running_primary(client: &Client, own: &Pair, partner: Option<Report>) -> Option<Progress> {
    let other =
        partner?.pair.filter(|it| own.phase == Phase::Standby && own.may_copy_from(&it.cluster, it))?;
    Progress::of(&other, Side::partner(client).call(Call::Progress).await.ok()?).ok()
}

/// The reasons against a promotion.
fn objections(own: &Pair, partner: &Result<Report, AdminError>, progress: &Progress) -> Vec<String> {
    let partner = match partner {
        Ok(report) => report.partner_of(own).ok().and_then(|other| objection_of_partner(own, other)),
        // Its address leads to another cluster once the bootstrap name is switched.
        Err(error) if is_transient(error) || error.kind() == ErrorKind::NotFound => None,
        Err(error) => Some(format!("the primary may still be running: {error}")),
    };
    let outdated = (own.phase != Phase::Standby).then(|| {
        format!(
            "it has not rejoined, so it lacks the records that were written since promotion {}",
            own.promotion
        )
    });
    [partner, outdated, progress.offline()].into_iter().flatten().collect()
}

fn objection_of_partner(own: &Pair, other: &Pair) -> Option<String> {
    match other.phase {
        Phase::Promoting => Some("its partner is being promoted".to_owned()),
        phase if phase.is_primary() => Some(format!(
            "the primary is still running, and `weir mirror switchover {}` would lose nothing",
            own.mirror
        )),
        _ => None,
    }
}

/// Returns the new state. That of a preview keeps its phase.
async fn begin(
    here: Side<'_>,
    own: Pair,
    progress: &Progress,
    options: &Options,
) -> Result<Pair, AdminError> {
    let point_ms = incomplete::point(here.client, &progress.copies(), options.whole_transactions).await?;
    if options.whole_transactions && point_ms.is_none() {
        let why =
            "this cluster was not promoted: it does not know a time at which all its copies were complete";
        return Err(conflict(why).with_advice("; fail over without --whole-transactions"));
    }
    let step = Step::BeginPromotion { point_ms, cuts: options.whole_transactions };
    if options.executes {
        return here.take(&own, step).await;
    }
    here.validate(&own, step).await?;
    Ok(Pair { promotion: own.next_promotion(), point_ms, cuts: options.whole_transactions, ..own })
}

/// Ends the open transactions and allows writes. Returns notes on these transactions.
async fn finish(
    here: Side<'_>,
    own: &Pair,
    force: bool,
    deadline: &Deadline,
) -> Result<Vec<String>, AdminError> {
    let obstacle = |it: &Progress| if force { it.obstacle.clone() } else { it.unfinished() };
    let copies = here.until(Call::Progress, own, deadline, obstacle).await?.copies();
    let notes = incomplete::settle(here.client, own, &copies, true, deadline).await?;
    here.until(Call::AbortTransactions, own, deadline, obstacle).await?;
    streams::continue_after_loss(here.client).await?;
    let promoted = here.take(own, Step::Promote).await?;
    here.progress(&promoted, deadline).await?;
    Ok(notes)
}

/// Returns when all replicas have removed the ends of these copies.
pub(in crate::mirrors) async fn cut_copies(
    client: &Client,
    own: &Pair,
    cuts: Vec<Cut>,
    deadline: &Deadline,
) -> Result<(), AdminError> {
    Side::own(client).until(Call::Cut(cuts.clone()), own, deadline, |it| it.uncut(&cuts)).await.map(drop)
}
