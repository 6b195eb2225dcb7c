//! Replies to the calls of users and workers. Every broker has a dispatcher, but only that of the live broker with the
//! lowest id is active.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use admin::deliveries::{Description, Refusal, TRIAL_ROWS_MAX, TRIAL_TIME_MAX, Trial, Try, reply};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use host::{Host, Mutex};
use hyper::{Request, Response};
use metadata::Image;
use metadata::deliveries::{self, Delivery, OWNER, Selection, group_of};
use protocol::Str;
use protocol::problems::Finding;
use security::{AuditLog, Caller, InnerCall};
use tokio::sync::{oneshot, watch};
use wire::{Context, Operation, Principal, Resource};

use super::board::{Board, Facts, NO_WORKER};
use super::messages::{Job, Orders, Poll, Received, Role, Stored, TrialOrder};
use super::{metrics, permissions};

/// A poll returns after this time if nothing has changed, so that the worker reports again.
const POLL_WAIT: Duration = Duration::from_secs(1);
const POLL_WAIT_WHILE_CHANGING: Duration = Duration::from_millis(100);
/// Beyond this number, only a user without an open trial can start one.
const TRIALS_MAX: usize = 100;
/// How long a trial waits for a worker.
const TRIAL_WAIT: Duration = Duration::from_secs(5);
const USER_CALL_BYTES_MAX: usize = 1 << 20;

/// The names of the calls in the audit log.
const DESCRIBE: &str = "DescribeDelivery";
const TEST: &str = "TestDelivery";
const RUN: &str = "RunDelivery";

type RegistryCall =
    dyn Fn(Principal, IpAddr, Request<Bytes>) -> BoxFuture<'static, Response<Bytes>> + Send + Sync;
/// Resolves when the deliveries of the image differ from the given ones.
type UntilChanged = dyn Fn(Vec<Delivery>) -> BoxFuture<'static, ()> + Send + Sync;

/// What a dispatcher needs from its broker.
pub struct DispatcherContext {
    pub host: Host,
    pub broker_id: i32,
    pub image: Box<dyn Fn() -> Arc<Image> + Send + Sync>,
    pub until_changed: Box<UntilChanged>,
    /// The built-in schema registry, for a user.
    pub registry: Box<RegistryCall>,
    pub metrics: prometheus::Registry,
    /// `weir.delivery.allowed.destinations`
    pub allowed: Vec<String>,
    /// `weir.delivery.run.on.brokers`
    pub runs_on_brokers: bool,
    /// `weir.delivery.owner.memory.bytes`
    pub owner_memory_bytes: Option<u64>,
    /// `weir.delivery.owner.tests.max`
    pub owner_trials_max: usize,
    pub audit_log: Option<Arc<AuditLog>>,
}

struct OpenTrial {
    user: Principal,
    /// None after a worker has taken it.
    order: Option<TrialOrder>,
    result: oneshot::Sender<Result<Trial, Refusal>>,
}

pub struct Dispatcher {
    context: DispatcherContext,
    board: Mutex<Board>,
    trials: watch::Sender<BTreeMap<u64, OpenTrial>>,
}

fn has_untaken(trials: &BTreeMap<u64, OpenTrial>) -> bool {
    trials.values().any(|trial| trial.order.is_some())
}

fn is_worker(cx: &Context, is_inter_broker: bool) -> bool {
    is_inter_broker && cx.relayed_by().is_none() && cx.allowed(Operation::ClusterAction, Resource::CLUSTER)
}

/// For a call that a worker sends as the owner.
fn check_relayed(cx: &Context) -> Result<(), Refusal> {
    cx.relayed_by()
        .map(|_| ())
        .ok_or_else(|| Refusal::Forbidden("only workers may send this call".to_owned()))
}

impl Dispatcher {
    /// It has no task, and does nothing until it is called.
    pub fn new(context: DispatcherContext) -> Arc<Dispatcher> {
        Arc::new(Dispatcher { context, board: Mutex::default(), trials: watch::Sender::default() })
    }

    /// Waits for the first delivery, and adds the metrics.
    pub async fn register_metrics(self: Arc<Self>) {
        (self.context.until_changed)(Vec::new()).await;
        let dispatcher = Arc::downgrade(&self);
        let describe =
            move || dispatcher.upgrade().and_then(|it| it.describe_all(|_| true).ok()).unwrap_or_default();
        metrics::register(&self.context.metrics, Box::new(describe));
    }

    /// Resolves when the worker of this broker may have something to do. Cancellation is safe.
    pub async fn until_needed(&self) {
        self.until_news(Vec::new()).await;
    }

    /// Resolves when the deliveries differ from the `known` ones, or a trial waits for a worker.
    async fn until_news(&self, known: Vec<Delivery>) {
        let mut trials = self.trials.subscribe();
        tokio::select! {
            biased;
            () = (self.context.until_changed)(known) => {}
            _ = async { trials.wait_for(has_untaken).await.is_ok() } => {}
        }
    }

    /// The problems of all deliveries. Empty unless this dispatcher is active.
    pub fn findings(&self) -> Vec<Finding> {
        self.describe_all(|_| true)
            .unwrap_or_default()
            .iter()
            .flat_map(super::description::findings)
            .collect()
    }

    /// Whether this dispatcher is active, and a task may run.
    pub fn has_tasks(&self) -> bool {
        self.facts().is_ok_and(|facts| self.updated_board(&facts).has_jobs(&facts))
    }

    /// `is_inter_broker` describes the listener of the call.
    pub async fn call(&self, cx: &Context, is_inter_broker: bool, call: &[u8]) -> Bytes {
        self.serve(cx, is_inter_broker, call).await.unwrap_or_else(Refusal::encode)
    }

    async fn serve(&self, cx: &Context, is_inter_broker: bool, call: &[u8]) -> Result<Bytes, Refusal> {
        if call.len() > USER_CALL_BYTES_MAX && !is_worker(cx, is_inter_broker) {
            return Err(Refusal::Invalid(format!("a call has at most {USER_CALL_BYTES_MAX} bytes")));
        }
        // The parser's error could repeat a secret.
        let unknown = |_| Refusal::Invalid("this broker does not know the call".to_owned());
        Ok(match &serde_json::from_slice(call).map_err(unknown)? {
            Received::Describe(call) => reply(call, self.describe(cx, call.name.as_deref())?),
            Received::Try(call) => reply(call, self.try_out(cx, call).await?),
            Received::Poll(call) => {
                self.check_worker(cx, is_inter_broker)?;
                reply(call, self.poll(call.clone()).await?)
            }
            Received::Tried(call) => {
                self.check_worker(cx, is_inter_broker)?;
                if let Some(trial) = self.remove_trial(call.id) {
                    let _ = trial.result.send(call.result.clone().map_err(|it| Refusal::Invalid(it.0)));
                }
                reply(call, ())
            }
            Received::Check(call) => {
                let exists = |name: &str| (self.context.image)().topics.by_name(name).is_some();
                reply(call, permissions::missing(&call.0, exists, &self.caller(cx, RUN)))
            }
            Received::Audit(call) => {
                check_relayed(cx)?;
                self.caller(cx, RUN).audit_refusal(Operation::Write, call.resource.clone());
                reply(call, ())
            }
            Received::Registry(call) => reply(call, self.read_registry(cx, &call.path).await?),
        })
    }

    fn updated_board(&self, facts: &Facts) -> MutexGuard<'_, Board> {
        let mut board = self.board.lock_anyway();
        board.update(facts, self.context.host.clock().now());
        board
    }

    /// Fails unless this dispatcher is active.
    fn facts(&self) -> Result<Facts, Refusal> {
        let image = (self.context.image)();
        let id = self.context.broker_id;
        let live = image.cluster.brokers().filter(|broker| !broker.fenced).collect::<Vec<_>>();
        if live.iter().map(|broker| broker.id).min() != Some(id) {
            *self.board.lock_anyway() = Board::default();
            return Err(Refusal::Unavailable(format!("broker {id} is not the dispatcher of deliveries")));
        }
        Ok(Facts {
            deliveries: Delivery::all(&image).map(|it| (it.name.to_string(), it)).collect(),
            brokers: live.iter().filter(|it| !it.in_controlled_shutdown).map(|it| it.id).collect(),
            runs_on_brokers: self.context.runs_on_brokers,
            is_suspended: image.configs.pair().is_some_and(|pair| !pair.phase.runs_deliveries()),
            owner_memory_bytes: self.context.owner_memory_bytes,
        })
    }
}

/// Permissions.
impl Dispatcher {
    fn caller<'a>(&'a self, cx: &'a Context, name: &'a str) -> InnerCall<'a> {
        InnerCall { cx, audit_log: self.context.audit_log.as_deref(), name }
    }

    fn check(&self, cx: &Context, call: &str, operation: Operation, name: &str) -> Result<(), Refusal> {
        deliveries::check_name(name).map_err(Refusal::Invalid)?;
        self.authorize(cx, call, operation, Resource::group(&group_of(name)))
    }

    fn authorize(
        &self,
        cx: &Context,
        call: &str,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), Refusal> {
        security::authorize_call(&self.caller(cx, call), operation, resource)
            .map_err(|missing| Refusal::Forbidden(missing.to_string()))
    }

    fn check_worker(&self, cx: &Context, is_inter_broker: bool) -> Result<(), Refusal> {
        if is_worker(cx, is_inter_broker) {
            return Ok(());
        }
        let cluster = format!("{}:{}", Resource::CLUSTER.resource_type.name(), Resource::CLUSTER.name);
        self.caller(cx, RUN).audit_refusal(Operation::ClusterAction, cluster);
        Err(Refusal::Forbidden(
            "a worker must connect to the inter-broker listener, as a user with ClusterAction on the cluster"
                .to_owned(),
        ))
    }

    /// The owner may be another user, whose permissions must not show records to this one.
    fn check_preview(&self, cx: &Context, delivery: &Delivery) -> Result<(), Refusal> {
        let selection = delivery.selection().map_err(|why| Refusal::Invalid(why.to_string()))?;
        let image = (self.context.image)();
        let is_owner = cx.principal.is(delivery.value(OWNER))
            && cx.client_ip().to_string() == delivery.value(deliveries::OWNER_ADDRESS);
        let topics: Vec<&str> = match &selection {
            Selection::Topic(topic) => vec![topic.as_str()],
            Selection::Pattern { .. } if is_owner => Vec::new(),
            Selection::Pattern { .. } => {
                image.topics.iter().map(|it| it.name.as_str()).filter(|it| selection.matches(it)).collect()
            }
        };
        let may_read = |topic| self.authorize(cx, TEST, Operation::Read, Resource::topic(topic));
        topics.into_iter().try_for_each(may_read).map_err(|refusal| match selection.topic() {
            Some(_) => refusal,
            // The user may not know that this topic exists.
            None => {
                Refusal::Forbidden(format!("{} lacks Read on a topic that the pattern matches", cx.principal))
            }
        })
    }
}

/// The calls of users.
impl Dispatcher {
    fn describe(&self, cx: &Context, name: Option<&str>) -> Result<Vec<Description>, Refusal> {
        match name {
            Some(name) => {
                self.check(cx, DESCRIBE, Operation::DescribeConfigs, name)?;
                let with_rates = |found| Description { rates: self.board.lock_anyway().rates(name), ..found };
                Ok(self.describe_all(|it| it == name)?.into_iter().map(with_rates).collect())
            }
            None => self.describe_all(|name| {
                cx.allowed(Operation::DescribeConfigs, Resource::group(&group_of(name)))
            }),
        }
    }

    fn describe_all(&self, is_wanted: impl Fn(&str) -> bool) -> Result<Vec<Description>, Refusal> {
        let facts = self.facts()?;
        let clock = self.context.host.clock();
        let wanted: Vec<_> = facts.deliveries.values().filter(|it| is_wanted(&it.name)).collect();
        let mut board = self.updated_board(&facts);
        Ok(wanted.into_iter().map(|it| board.describe(it, clock.now(), clock.wall_ms())).collect())
    }

    async fn try_out(&self, cx: &Context, call: &Try) -> Result<Trial, Refusal> {
        self.check(cx, TEST, Operation::AlterConfigs, &call.name)?;
        let present = self.facts()?.deliveries.remove(&call.name);
        let next = self.definition_after(cx, call, present.as_ref())?;
        if call.rows > 0 {
            self.check_preview(cx, &next)?;
        }
        self.run_trial(cx, Stored::new(&call.name, &next.values), call.rows).await
    }

    /// What the controller would store.
    fn definition_after(
        &self,
        cx: &Context,
        call: &Try,
        present: Option<&Delivery>,
    ) -> Result<Delivery, Refusal> {
        let author = security::delivery_author(cx, true, self.context.host.clock().wall_ms());
        let named_owner = call.changes.get(OWNER).and_then(Option::as_deref);
        if !author.is_administrator && named_owner.is_some_and(|it| !cx.principal.is(it)) {
            // This only audits the refusal. `decide_change` words it.
            _ = self.authorize(cx, TEST, Operation::Alter, Resource::CLUSTER);
        }
        let present = present.map(|it| Arc::clone(&it.values)).unwrap_or_default();
        let changes = (call.changes.iter())
            .map(|(name, value)| (name.as_str().into(), value.as_deref().map(Str::from)))
            .collect();
        let image = (self.context.image)();
        let has_formats_3 = image.features.has_weir_formats_3();
        let values = deliveries::decide_change(&call.name, &present, &changes, &author, has_formats_3)
            .map_err(Refusal::Invalid)?;
        deliveries::check_formats_4(&image.features, &present, &values)
            .map_err(|why| Refusal::Invalid(why.to_string()))?;
        Ok(Delivery { name: Str::from(call.name.as_str()), values: Arc::new(values) })
    }

    async fn run_trial(&self, cx: &Context, stored: Stored, rows: usize) -> Result<Trial, Refusal> {
        let id = self.context.host.entropy().u128() as u64;
        let (result, received) = oneshot::channel();
        let order = Some(TrialOrder { id, stored, rows: TRIAL_ROWS_MAX.min(rows) });
        let trial = OpenTrial { user: (*cx.principal).clone(), order, result };
        let is_added = self.trials.send_if_modified(|trials| {
            // A trial whose caller has gone is not removed otherwise.
            trials.retain(|_, trial| !trial.result.is_closed());
            let of_user = trials.values().filter(|open| open.user == trial.user).count();
            let has_room =
                of_user == 0 || (of_user < self.context.owner_trials_max && trials.len() < TRIALS_MAX);
            has_room && trials.insert(id, trial).is_none()
        });
        if !is_added {
            return Err(Refusal::Unavailable(
                "too many deliveries are being tested; see weir.delivery.owner.tests.max".to_owned(),
            ));
        }
        let result = self.await_trial(id, received).await;
        self.remove_trial(id);
        result
    }

    async fn await_trial(
        &self,
        id: u64,
        mut received: oneshot::Receiver<Result<Trial, Refusal>>,
    ) -> Result<Trial, Refusal> {
        let clock = self.context.host.clock();
        let mut result = clock.timeout(TRIAL_WAIT, &mut received).await;
        if result.is_err() {
            let is_untaken = self.trials.borrow().get(&id).is_some_and(|trial| trial.order.is_some());
            // On a busy machine, the workers of the brokers may need longer to start.
            if is_untaken && !self.context.runs_on_brokers {
                return Err(Refusal::Invalid(NO_WORKER.to_owned()));
            }
            result = clock.timeout(TRIAL_TIME_MAX + TRIAL_WAIT, received).await;
        }
        // The client repeats the call, because another worker may succeed.
        let unfinished =
            || Refusal::Unavailable("the worker has not finished the test; try again".to_owned());
        result.ok().and_then(Result::ok).ok_or_else(unfinished)?
    }

    fn remove_trial(&self, id: u64) -> Option<OpenTrial> {
        let mut removed = None;
        self.trials.send_if_modified(|trials| {
            removed = trials.remove(&id);
            false
        });
        removed
    }
}

/// The calls of workers.
impl Dispatcher {
    /// Returns at once if the worker has a new job. Otherwise it waits a short time for a change.
    async fn poll(&self, poll: Poll) -> Result<Orders, Refusal> {
        let mut facts = self.facts()?;
        let clock = self.context.host.clock();
        let worker_id = poll.worker_id;
        let is_leaving = poll.is_leaving;
        let running: Vec<Job> = poll.reports.iter().map(|(job, _)| job.clone()).collect();
        let (mut jobs, is_steady) = {
            let mut board = self.board.lock_anyway();
            board.apply_poll(poll, clock.now());
            board.update(&facts, clock.now());
            (board.jobs_of(worker_id), board.is_steady(worker_id, &facts))
        };
        if is_leaving {
            return Ok(Orders::default());
        }
        if jobs.iter().all(|job| running.binary_search(job).is_ok()) {
            let wait = if is_steady { POLL_WAIT } else { POLL_WAIT_WHILE_CHANGING };
            let _ = clock.timeout(wait, self.until_news(facts.deliveries.values().cloned().collect())).await;
            facts = self.facts()?;
            jobs = self.updated_board(&facts).jobs_of(worker_id);
        }
        Ok(self.orders(&facts, jobs))
    }

    fn orders(&self, facts: &Facts, jobs: Vec<Job>) -> Orders {
        let mut roles: BTreeMap<String, Vec<Role>> = BTreeMap::new();
        jobs.into_iter().for_each(|job| roles.entry(job.delivery).or_default().push(job.role));
        let failover =
            (self.context.image)().configs.pair().map_or(0, |pair| pair.failover_epoch.unsigned_abs());
        let stored = |(name, roles): (String, _)| {
            Some((Stored { failover, ..Stored::new(&name, &facts.deliveries.get(&name)?.values) }, roles))
        };
        let mut trials = Vec::new();
        self.trials.send_if_modified(|open| {
            trials.extend(open.values_mut().filter_map(|trial| trial.order.take()));
            false
        });
        Orders {
            allowed: self.context.allowed.clone(),
            owner_memory_bytes: self.context.owner_memory_bytes,
            deliveries: roles.into_iter().filter_map(stored).collect(),
            trials,
        }
    }

    /// Only a node can open a connection for an owner, so no client reaches a registry that has no port.
    async fn read_registry(&self, cx: &Context, path: &str) -> Result<(u16, String), Refusal> {
        check_relayed(cx)?;
        let request = Request::get(path).body(Bytes::new());
        let request = request.map_err(|_| Refusal::Invalid("the path is invalid".to_owned()))?;
        let response = (self.context.registry)((*cx.principal).clone(), cx.client_ip(), request).await;
        Ok((response.status().as_u16(), String::from_utf8_lossy(response.body()).into_owned()))
    }
}
