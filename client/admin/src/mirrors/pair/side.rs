//! Calls to one of the two clusters.

use std::time::Duration;

use metadata::pair::Pair;
use metadata::pair::calls::{self, Call, Change, Failure, Report, Step};

use super::progress::Progress;
use crate::wait_limit::{Deadline, retried};
use crate::{AdminError, Client, ErrorKind, each_broker};

/// For this long, slow calls do not lengthen the pauses of a wait, because producers may be waiting too.
const URGENT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(super) struct Side<'a> {
    pub(super) client: &'a Client,
    is_relayed: bool,
}

pub(super) fn is_transient(error: &AdminError) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::TimedOut)
}

impl<'a> Side<'a> {
    pub(super) fn own(client: &'a Client) -> Side<'a> {
        Side { client, is_relayed: false }
    }

    pub(super) fn partner(client: &'a Client) -> Side<'a> {
        Side { client, is_relayed: true }
    }

    pub(super) async fn call(self, call: Call) -> Result<Vec<Report>, AdminError> {
        let call = if self.is_relayed { Call::Partner(Box::new(call)) } else { call };
        let request = call.request();
        if !call.is_for_all_brokers() {
            return Ok(calls::reply_in(&Box::pin(self.client.cluster.call_any(&request, true)).await?)?);
        }
        let responses = Box::pin(each_broker(self.client, &request)).await?;
        if let Some(error) = responses.silent.into_iter().next() {
            return Err(error);
        }
        let mut reports = Vec::new();
        for (_, response) in responses.received {
            reports.extend(calls::reply_in(&response)?);
        }
        Ok(reports)
    }

    pub(super) async fn call_one(self, call: Call) -> Result<Report, AdminError> {
        Ok(self.call(call).await?.pop().ok_or(Failure::Unsupported)?)
    }

    pub(super) async fn status(self) -> Result<Report, AdminError> {
        self.call_one(Call::Status).await
    }

    /// Retries are safe, because the controller recognizes a step that it has taken.
    pub(super) async fn send(self, change: Change) -> Result<Report, AdminError> {
        let call = Call::Change(Box::new(change));
        retried(self.client, || self.call_one(call.clone()), |it| it.as_ref().is_err_and(is_transient)).await
    }

    /// The state that the controller of this cluster has now.
    pub(super) async fn read(self, cluster: &str) -> Result<Report, AdminError> {
        self.send(Change::read(cluster)).await
    }

    /// Like `read`, for the pair that has this mirror.
    pub(super) async fn pair(self, name: &str) -> Result<Pair, AdminError> {
        let cluster = self.status().await?.cluster;
        self.read(&cluster).await?.pair.filter(|pair| pair.mirror == name).ok_or_else(|| {
            AdminError::new(ErrorKind::NotFound, format!("there is no pair with a mirror {name}"))
                .about(format!("mirror {name}"))
                .with_advice("; see `weir mirror list`. An ordinary mirror ends with `weir mirror cutover`")
        })
    }

    /// Returns the new state.
    pub(super) async fn take(self, pair: &Pair, step: Step) -> Result<Pair, AdminError> {
        let report = self.send(Change::of(pair, step.clone())).await?;
        Ok(report.pair.filter(|new| new.has_taken(&step)).ok_or(Failure::Outdated)?)
    }

    pub(super) async fn validate(self, pair: &Pair, step: Step) -> Result<(), AdminError> {
        self.send(Change { only_validates: true, ..Change::of(pair, step) }).await.map(drop)
    }

    /// Passes the partner's state to this cluster now, which its brokers would do within a second.
    pub(super) async fn learn(self, pair: Pair, other: &Pair, executes: bool) -> Result<Pair, AdminError> {
        match pair.after_learning(other) {
            Some(_) if executes => self.take(&pair, Step::Learn(other.clone())).await,
            learned => Ok(learned.unwrap_or(pair)),
        }
    }

    /// Repeats a call to all brokers until they have the state `pair`, and `obstacle` finds nothing.
    pub(super) async fn until(
        self,
        call: Call,
        pair: &Pair,
        deadline: &Deadline,
        obstacle: impl Fn(&Progress) -> Option<String>,
    ) -> Result<Progress, AdminError> {
        let clock = self.client.host.clock();
        let urgent_until = clock.now() + URGENT;
        loop {
            let begun = clock.now();
            let why = match self.call(call.clone()).await.and_then(|reports| Progress::of(pair, reports)) {
                Ok(progress) => match obstacle(&progress) {
                    Some(why) => AdminError::new(ErrorKind::TimedOut, why),
                    None => return Ok(progress),
                },
                Err(error) if is_transient(&error) => error,
                Err(error) => return Err(error),
            };
            let took = if begun < urgent_until { Duration::ZERO } else { clock.now() - begun };
            if !deadline.pause(clock, took).await {
                return Err(why.context(|why| format!("cluster {}: {why}", pair.cluster)));
            }
        }
    }

    /// Waits only until all brokers have the state `pair`.
    pub(super) async fn progress(self, pair: &Pair, deadline: &Deadline) -> Result<Progress, AdminError> {
        self.until(Call::Progress, pair, deadline, |_| None).await
    }
}
