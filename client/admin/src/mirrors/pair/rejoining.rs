//! Makes a former primary the standby. Its brokers first save the records that only it has.

use std::time::Duration;

use metadata::pair::calls::{Call, Step};
use metadata::pair::{Pair, Phase};

use super::progress::Progress;
use super::side::Side;
use super::{Options, Outcome, conflict};
use crate::wait_limit::{Deadline, WaitLimit};
use crate::{AdminError, Client};

/// How long the mirror of a standby gets to compare its copies with the primary.
const COMPARISON_LIMIT: WaitLimit = WaitLimit { timeout: Some(Duration::from_secs(10)) };

/// `client` may belong to either cluster: the promotion numbers decide which one follows.
pub async fn rejoin(
    client: &Client,
    wait_limit: WaitLimit,
    options: &Options,
) -> Result<Outcome, AdminError> {
    let own = Side::own(client).pair(&options.name).await?;
    let client = &client.reconnecting();
    let here = Side::own(client);
    let there = Side::partner(client);
    let other = there.read(&own.partner).await?.partner_of(&own)?.clone();
    let own = here.learn(own, &other, options.executes).await?;
    let other = there.learn(other, &own, options.executes).await?;
    let is_primary_here = own.phase.is_primary();
    let (side, follower, primary) = if is_primary_here { (there, other, own) } else { (here, own, other) };
    if !primary.phase.is_primary() {
        return Err(conflict("neither cluster is the primary").with_advice("; see `weir mirror failover`"));
    }
    let deadline = wait_limit.deadline(client.host.clock().now());
    let cluster = &follower.cluster;
    if follower.phase == Phase::Standby && Box::pin(is_following(side, &follower)).await {
        return Ok(Outcome::unchanged(&primary, &format!("cluster {cluster} is the standby already")));
    }
    if !options.executes {
        let mut notes = side.until(Call::Compare, &follower, &deadline, |_| None).await?.notes;
        notes.push(format!(
            "cluster {cluster} would save the records that only it has, and become the standby"
        ));
        return Ok(Outcome::changed(&primary, notes));
    }
    let unfinished = |why: &str| format!("the rejoin is not finished; run the command again: {why}");
    Box::pin(follow(side, &follower, &deadline)).await.map_err(|error| error.context(unfinished))?;
    let note = format!("`weir mirror replay {}` in the primary lists the saved records", options.name);
    Ok(Outcome::changed(&primary, vec![note]))
}

/// A copy that was not compared yet may have records that the primary has lost.
async fn is_following(side: Side<'_>, standby: &Pair) -> bool {
    let deadline = COMPARISON_LIMIT.deadline(side.client.host.clock().now());
    let unknown = |it: &Progress| it.waiting().or_else(|| it.offline()).filter(|_| it.obstacle.is_none());
    side.until(Call::Progress, standby, &deadline, unknown).await.is_ok_and(|it| it.obstacle.is_none())
}

async fn follow(side: Side<'_>, follower: &Pair, deadline: &Deadline) -> Result<(), AdminError> {
    let rejoining = side.take(follower, Step::BeginRejoin).await?;
    side.until(Call::Progress, &rejoining, deadline, Progress::unfinished).await?;
    let standby = side.take(&rejoining, Step::FinishRejoin).await?;
    side.progress(&standby, deadline).await.map(drop)
}
