//! The exchange with the other cluster of a pair.
//!
//! Every broker reads the partner's state each second, and passes it to the controller if it changes the own one. It
//! also ends the phases that have a time limit. Requests never wait for the partner.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all, select_ok};
use host::{Instant, Mutex};
use metadata::pair::calls::{self, Call, Change, ChangeOutcome, Failure, Reply, Report, Step};
use metadata::pair::{Pair, Phase, SWITCHOVER_PHASE_MAX};
use metadata::{Image, Mirror};
use protocol::messages::{DescribeClusterRequest, EnvelopeRequest};
use security::console;
use wire::client::{Cluster, ClusterError, ClusterOptions, NodeOptions, Pool};

use super::MirrorContext;
use super::source::node_options;

const EXCHANGE_INTERVAL: Duration = Duration::from_secs(1);
/// Applies for one `EXCHANGE_TIMEOUT` after a change, because the partner's next step usually follows.
const SHORT_INTERVAL: Duration = Duration::from_millis(100);
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(5);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(6);
/// Below the default time-out of a command, which then learns the cause.
const RELAY_TIMEOUT: Duration = Duration::from_secs(8);

/// The last response of the partner.
#[derive(Clone, Debug)]
pub struct Contact {
    pub at: Instant,
    pub pair: Pair,
}

struct Link {
    cluster: Cluster,
    /// Relayed calls have their own connections, because they can take long.
    relays: Pool,
}

pub(super) struct Partner {
    context: Arc<MirrorContext>,
    mirror: Mirror,
    link: Result<Link, Failure>,
    contact: Mutex<Option<Contact>>,
    /// Why the last exchange failed.
    failure: Mutex<Option<Failure>>,
}

impl Partner {
    pub(super) fn new(context: &Arc<MirrorContext>, mirror: Mirror) -> Partner {
        let link = node_options(context, &mirror).map(|node| {
            let node =
                NodeOptions { connect_timeout: EXCHANGE_TIMEOUT, request_timeout: RELAY_TIMEOUT, ..node };
            let relays = Pool::new(&context.host, node.clone());
            let options = ClusterOptions { node, retry_max: EXCHANGE_INTERVAL, ..Default::default() };
            Link { cluster: Cluster::new(&context.host, mirror.bootstrap.iter().cloned(), options), relays }
        });
        Partner {
            context: Arc::clone(context),
            mirror,
            link: link.map_err(|error| Failure::Refused(error.to_string())),
            contact: Mutex::default(),
            failure: Mutex::new(Some(not_reached())),
        }
    }

    pub(super) fn contact(&self) -> Option<Contact> {
        self.contact.lock().clone()
    }

    pub(super) fn failure(&self) -> Option<Failure> {
        self.failure.lock().clone()
    }

    pub(super) fn cluster(&self) -> Option<Cluster> {
        Some(self.link().ok()?.cluster.clone())
    }

    fn link(&self) -> Result<&Link, Failure> {
        self.link.as_ref().map_err(Failure::clone)
    }

    fn own(&self) -> Option<Pair> {
        self.context.metadata.applied().configs.pair().cloned()
    }

    /// Runs until it is aborted. Cancellation is safe: each change is one conditional request.
    pub(super) async fn run(self: Arc<Self>) {
        join(Box::pin(self.keep_exchanging()), Box::pin(self.limit_phases())).await;
    }

    /// Returns false if the own state is still `own` after `wait`.
    async fn changes_within(&self, own: &Pair, wait: Duration) -> bool {
        let clock = self.context.host.clock();
        let is_new = |image: &Arc<Image>| image.configs.pair() != Some(own);
        self.context.metadata.wait_for(clock, clock.now() + wait, is_new).await
    }

    async fn keep_exchanging(&self) {
        let clock = self.context.host.clock();
        let mut changed_at = clock.now();
        // The own state is read first, so a response from before a wait cannot end that wait.
        while let Some(own) = self.own() {
            let response = self.read_state(&own).await;
            *self.failure.lock() = response.as_ref().err().cloned();
            if let Ok(other) = response {
                *self.contact.lock() = Some(Contact { at: clock.now(), pair: other.clone() });
                Box::pin(self.depose(&own, &other)).await;
                self.learn(&own, other).await;
            }
            let is_recent = clock.now() - changed_at < EXCHANGE_TIMEOUT;
            if self.changes_within(&own, if is_recent { SHORT_INTERVAL } else { EXCHANGE_INTERVAL }).await {
                changed_at = clock.now();
            }
        }
    }

    async fn read_state(&self, own: &Pair) -> Result<Pair, Failure> {
        let other = self.request_state(own, &Call::Status).await?;
        if own.phase == Phase::Waiting && other.promotion <= own.promotion {
            // A broker that is cut off from its controllers would not know of a promotion.
            return self.request_state(own, &Call::Change(Box::new(Change::read(&own.partner)))).await;
        }
        Ok(other)
    }

    async fn request_state(&self, own: &Pair, call: &Call) -> Result<Pair, Failure> {
        let cluster = &self.link()?.cluster;
        let request = call.request();
        let (_, response) = join(cluster.refresh(Some(&[])), cluster.call_any(&request, true)).await;
        let reports = calls::reply_in(&response.map_err(failure_of)?);
        let state = reports.and_then(|reports| partner_in(own, &reports).cloned());
        if matches!(state, Err(Failure::WrongCluster { .. } | Failure::Unsupported | Failure::Denied(_))) {
            // The bootstrap name may have led to another cluster.
            cluster.forget_metadata();
        }
        state
    }

    /// Passes a newer promotion to a former primary, whose own link may be broken.
    async fn depose(&self, own: &Pair, other: &Pair) {
        if own.phase.is_primary() && other.phase.is_primary() && own.promotion > other.promotion {
            let call = Call::Change(Box::new(Change::of(other, Step::Learn(own.clone()))));
            // The next exchange repeats it after a failure.
            drop(self.request_state(own, &call).await);
        }
    }

    async fn learn(&self, own: &Pair, other: Pair) {
        let Some(new) = own.after_learning(&other) else { return };
        if new.phase == Phase::Deposed {
            logging::warn!(
                promotion = other.promotion,
                "the partner has a newer promotion; this cluster rejects writes. Run `weir mirror rejoin`"
            );
        }
        if change_pair(&self.context, &Change::of(own, Step::Learn(other))).await.is_err() {
            self.context.metadata.write_switch.note_promotion(new.promotion);
        }
    }

    async fn limit_phases(&self) {
        let clock = self.context.host.clock();
        while let Some(own) = self.own() {
            let begun = clock.now();
            while !self.changes_within(&own, EXCHANGE_INTERVAL).await {
                let Some((step, warning)) = self.overdue_step(&own, clock.now() - begun) else { continue };
                if change_pair(&self.context, &Change::of(&own, step)).await.is_ok() {
                    logging::warn!(mirror = own.mirror, "{warning}");
                }
            }
        }
    }

    fn overdue_step(&self, own: &Pair, age: Duration) -> Option<(Step, &'static str)> {
        let is_superseded = self.contact().is_some_and(|contact| contact.pair.promotion > own.promotion);
        match own.phase {
            _ if is_superseded => None,
            Phase::Waiting if age >= self.mirror.partner_wait? => Some((
                Step::EndWait,
                "the partner did not respond within partner.wait.ms; accepting writes, although it may have been promoted",
            )),
            Phase::Draining | Phase::Sealed if age >= SWITCHOVER_PHASE_MAX => {
                Some((Step::Resume, "a switchover was not finished in time; this cluster stays the primary"))
            }
            _ => None,
        }
    }

    /// Passes a command's call to the partner.
    pub(super) async fn relay(&self, call: &Call) -> Reply {
        // Cancellation is safe: the caller is informed that a change may have been made.
        let reply = self.context.host.clock().timeout(RELAY_TIMEOUT, Box::pin(self.send(call))).await;
        reply.unwrap_or_else(|_| Err(Failure::Unavailable("the partner did not respond in time".to_owned())))
    }

    async fn send(&self, call: &Call) -> Reply {
        let link = self.link()?;
        let brokers: Vec<String> = link.cluster.view().brokers.values().cloned().collect();
        let all = [brokers.as_slice(), self.mirror.bootstrap.as_slice()].concat();
        link.relays.retain(|address| all.iter().any(|known| known == address));
        let request = call.request();
        if matches!(call, Call::Status) {
            // One broker that hangs must not make a live primary look lost.
            let calls: Vec<_> = all.iter().map(|address| Box::pin(self.send_to(address, &request))).collect();
            return select_ok(calls).await.map(|(reports, _)| reports);
        }
        if brokers.is_empty() {
            return Err(self.failure().unwrap_or_else(not_reached));
        }
        if !call.is_for_all_brokers() {
            let index = self.context.host.entropy().below(brokers.len() as u64) as usize;
            return self.send_to(&brokers[index], &request).await;
        }
        let mut reports = Vec::new();
        for reply in join_all(brokers.iter().map(|address| self.send_to(address, &request))).await {
            reports.extend(reply?);
        }
        Ok(reports)
    }

    async fn send_to(&self, address: &str, request: &DescribeClusterRequest) -> Reply {
        let own = self.own().ok_or(Failure::Outdated)?;
        let response = self.link()?.relays.node(address).call(request).await;
        let reports = calls::reply_in(&response.map_err(|error| failure_of(error.into()))?)?;
        check_cluster(&own, &reports)?;
        Ok(reports)
    }
}

fn not_reached() -> Failure {
    Failure::Unavailable("the partner was not reached yet".to_owned())
}

fn failure_of(error: ClusterError) -> Failure {
    let message = format!("the link to the partner failed: {error}");
    if error.is_retriable() { Failure::Unavailable(message) } else { Failure::Denied(message) }
}

fn check_cluster(own: &Pair, reports: &[Report]) -> Result<(), Failure> {
    match reports.iter().find(|report| report.cluster != own.partner) {
        Some(other) => {
            Err(Failure::WrongCluster { expected: own.partner.clone(), found: other.cluster.clone() })
        }
        None => Ok(()),
    }
}

fn partner_in<'a>(own: &Pair, reports: &'a [Report]) -> Result<&'a Pair, Failure> {
    check_cluster(own, reports)?;
    reports.first().ok_or(Failure::Unsupported)?.partner_of(own)
}

/// Sends a change to the controller, and waits until this broker has applied the state that the controller has.
pub async fn change_pair(context: &MirrorContext, change: &Change) -> Result<(), Failure> {
    let clock = context.host.clock();
    let deadline = clock.now() + CHANGE_TIMEOUT;
    let envelope = EnvelopeRequest { request_data: console::encode(change), ..Default::default() };
    let response = Box::pin(context.link.forward(&envelope, deadline)).await;
    let response = response.map_err(|error| Failure::Unavailable(error.to_string()))?;
    let outcome: ChangeOutcome = console::decode(&response).ok_or(Failure::Unsupported)?;
    if !context.metadata.wait_for(clock, deadline, |image| image.end_offset >= outcome.end_offset).await {
        return Err(Failure::Unavailable("the broker has not applied the change yet".to_owned()));
    }
    outcome.failure.map_or(Ok(()), Err)
}
