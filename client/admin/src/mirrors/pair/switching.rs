//! The switchover exchanges the roles of two live clusters.
//!
//! ```text
//! primary              Draining ─► Sealed ──────────────────────────► Standby
//! standby   catches up                    copies the rest ─► accepts          ─► Primary
//! ```
//!
//! The primary's last step decides the switchover. Before it, the primary resumes if the command fails or disappears.
//! After it, the standby takes over even without the command.

use std::time::Duration;

use metadata::pair::calls::{Call, Step};
use metadata::pair::{Pair, Phase};

use super::progress::Progress;
use super::side::{Side, is_transient};
use super::{Options, Outcome, conflict};
use crate::mirrors::transactions::some_of;
use crate::mirrors::{drill, loss};
use crate::wait_limit::{Deadline, WaitLimit};
use crate::{AdminError, Client, ErrorKind};

/// Limits the checks, and each phase in which producers wait. Below `SWITCHOVER_PHASE_MAX`.
const PHASE_LIMIT: WaitLimit = WaitLimit { timeout: Some(Duration::from_secs(20)) };
/// A wait for the standby reads the topics of the primary again after this time.
const STEP_LIMIT: WaitLimit = WaitLimit { timeout: Some(Duration::from_secs(1)) };
/// Writes stop only once the standby is at most this far behind.
const LAG_MAX: Duration = Duration::from_secs(3);

struct Switchover<'a> {
    here: Side<'a>,
    there: Side<'a>,
    standby: Pair,
    primary: Pair,
    options: &'a Options,
}

/// Makes the cluster of `client` the primary.
pub async fn switchover(
    client: &Client,
    wait_limit: WaitLimit,
    options: &Options,
) -> Result<Outcome, AdminError> {
    let own = Side::own(client).pair(&options.name).await?;
    if own.phase.is_primary() {
        let note =
            "this cluster is the primary already; to exchange the roles, run the command in the standby";
        return Ok(Outcome::unchanged(&own, note));
    }
    let client = &client.reconnecting();
    let here = Side::own(client);
    let there = Side::partner(client);
    let report = there.read(&own.partner).await;
    let report =
        report.map_err(|it| it.with_advice("; if the primary is lost, use `weir mirror failover`"))?;
    let primary = report.partner_of(&own)?.clone();
    let standby = here.learn(own, &primary, options.executes).await?;
    if standby.phase.is_primary() {
        return Ok(Outcome::changed(
            &standby,
            vec!["the partner has already handed over its role".to_owned()],
        ));
    }
    let primary = there.learn(primary, &standby, options.executes).await?;
    check_roles(&standby, &primary)?;
    let deadline = wait_limit.deadline(client.host.clock().now());
    Box::pin(Switchover { here, there, standby, primary, options }.run(&deadline)).await
}

fn check_roles(standby: &Pair, primary: &Pair) -> Result<(), AdminError> {
    let command = match (standby.phase, primary.phase) {
        (Phase::Standby, other) if other.is_primary() => return Ok(()),
        (Phase::Deposed | Phase::Rejoining, other) if other.is_primary() => "rejoin",
        _ => "failover",
    };
    let message = format!(
        "a switchover needs a standby and a primary, but this cluster is in state {} and its partner in state {}",
        standby.phase.name(),
        primary.phase.name()
    );
    Err(conflict(message).with_advice(&format!("; see `weir mirror {command} {}`", standby.mirror)))
}

impl Switchover<'_> {
    fn phase_deadline(&self) -> Deadline {
        PHASE_LIMIT.deadline(self.here.client.host.clock().now())
    }

    async fn run(mut self, deadline: &Deadline) -> Result<Outcome, AdminError> {
        let clock = self.here.client.host.clock();
        let unchanged =
            |error: AdminError| error.context(|why| format!("the roles were not exchanged: {why}"));
        let notes = self.check().await.map_err(unchanged)?;
        if !self.options.executes {
            return Ok(Outcome {
                promotion: self.standby.next_promotion(),
                ..Outcome::changed(&self.standby, notes)
            });
        }
        if self.primary.phase == Phase::Primary && !self.options.skips_catching_up {
            self.approach(deadline).await.map_err(unchanged)?;
        }
        let begun = clock.now();
        if let Err(error) = self.seal_and_copy().await {
            return Err(match self.there.take(&self.primary, Step::Resume).await {
                Ok(_) => unchanged(error),
                Err(_) => unfinished(error),
            });
        }
        let former = self.there.take(&self.primary, Step::HandOver).await.map_err(unfinished)?;
        let promoted = self.here.learn(self.standby.clone(), &former, true).await.map_err(unfinished)?;
        if !promoted.phase.is_primary() {
            return Err(unfinished(conflict("another command has changed the pair")));
        }
        self.here.progress(&promoted, deadline).await.map_err(unfinished)?;
        let rejected_ms = u64::try_from((clock.now() - begun).as_millis()).unwrap_or(u64::MAX);
        Ok(Outcome { rejected_ms, ..Outcome::changed(&promoted, notes) })
    }

    /// Checks that every partition is being copied, and that the link works in both directions. Returns notes.
    async fn check(&self) -> Result<Vec<String>, AdminError> {
        let name = &self.standby.mirror;
        if crate::mirrors::mirror(self.here.client, name).await?.is_paused {
            return Err(
                conflict(format!("mirror {name} is paused")).with_advice("; see `weir mirror resume`")
            );
        }
        self.there.validate(&self.primary, Step::Drain).await?;
        let deadline = self.phase_deadline();
        let unready = |it: &Progress| it.offline().or(it.link_failure.as_ref().map(ToString::to_string));
        let mut source = self.there.until(Call::Progress, &self.primary, &deadline, unready).await?;
        let copy = self.await_copy(&mut source, |_, _| true, &deadline).await?;
        if self.options.compares_settings {
            self.check_settings().await.map_err(|it| it.with_advice("; correct this, or add --force"))?;
        }
        let mut notes = topic_notes(&copy, &source);
        notes.extend(loss::missing_objects(self.here.client, name).await?);
        if !self.options.executes {
            notes.push(format!("{} record(s) must be copied first", copy.lag(&source)));
        }
        Ok(notes)
    }

    /// Waits until the standby has enough of `source`. It never gets a topic that the primary deletes meanwhile.
    async fn await_copy(
        &self,
        source: &mut Progress,
        is_enough: fn(&i64, &i64) -> bool,
        deadline: &Deadline,
    ) -> Result<Progress, AdminError> {
        let clock = self.here.client.host.clock();
        loop {
            let step = STEP_LIMIT.deadline(clock.now());
            let obstacle = |it: &Progress| it.offline().or_else(|| it.topic_difference(source, is_enough));
            match self.here.until(Call::Progress, &self.standby, &step, obstacle).await {
                Err(error) if is_transient(&error) && deadline.pause(clock, Duration::ZERO).await => {}
                result => return result,
            }
            let present = self.there.progress(&self.primary, deadline).await?.topics;
            source.topics.retain(|id, _| present.contains_key(id));
        }
    }

    async fn check_settings(&self) -> Result<(), AdminError> {
        let differences = drill::different_settings(self.here.client).await?;
        if differences.is_empty() { Ok(()) } else { Err(conflict(differences.join("; "))) }
    }

    /// Waits until the standby is close behind, while the primary still accepts writes.
    async fn approach(&self, deadline: &Deadline) -> Result<(), AdminError> {
        let clock = self.here.client.host.clock();
        self.here.until(Call::CatchUp, &self.standby, &self.phase_deadline(), Progress::unfinished).await?;
        loop {
            let mut source = self.there.progress(&self.primary, deadline).await?;
            let begun = clock.now();
            self.await_copy(&mut source, i64::ge, deadline).await?;
            if clock.now() - begun <= LAG_MAX {
                return Ok(());
            }
            if !deadline.pause(clock, Duration::ZERO).await {
                return Err(AdminError::new(
                    ErrorKind::TimedOut,
                    "the standby does not catch up with the writes",
                ));
            }
        }
    }

    /// Performs the steps that can be undone.
    async fn seal_and_copy(&mut self) -> Result<(), AdminError> {
        self.primary = self.there.take(&self.primary, Step::Drain).await?;
        if self.primary.phase == Phase::Draining {
            self.there
                .until(Call::Progress, &self.primary, &self.phase_deadline(), Progress::unfinished)
                .await?;
            self.primary = self.there.take(&self.primary, Step::Seal).await?;
        }
        let deadline = self.phase_deadline();
        if !self.options.skips_catching_up {
            let source =
                self.there.until(Call::Progress, &self.primary, &deadline, Progress::unfinished).await?;
            // Records come first, because the offsets of groups are copied only up to them.
            for call in [Call::Progress, Call::CatchUp] {
                self.here.until(call, &self.standby, &deadline, |it| it.difference(&source, i64::eq)).await?;
            }
        }
        self.standby = self.here.take(&self.standby, Step::Accept(self.primary.version)).await?;
        Ok(())
    }
}

fn unfinished(error: AdminError) -> AdminError {
    error.context(|why| format!("the switchover is not finished; run the command again: {why}"))
}

/// Names the topics that only one cluster has.
fn topic_notes(standby: &Progress, primary: &Progress) -> Vec<String> {
    let left = primary.topics.values().filter(|it| !it.is_paired && !it.name.starts_with("__"));
    let extra = standby.topics.iter().filter(|(id, copy)| {
        copy.is_copy && primary.topics.get(*id).is_none_or(|source| source.ends.len() < copy.ends.len())
    });
    let lists: [(&str, Vec<&String>); 2] = [
        ("topics outside of the pair stay in the old primary, read-only", left.map(|it| &it.name).collect()),
        (
            "the new primary keeps topics or partitions that the old one lacks",
            extra.map(|(_, it)| &it.name).collect(),
        ),
    ];
    let named = lists.into_iter().filter(|(_, names)| !names.is_empty());
    named.map(|(what, names)| format!("{what}: {}", some_of(names))).collect()
}
