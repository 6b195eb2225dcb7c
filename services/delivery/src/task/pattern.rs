//! A task with `topic.pattern`. It gives each matching topic a runner, and combines their status.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use admin::deliveries::TopicDescription;
use futures_util::FutureExt;
use host::Mutex;
use tokio::sync::watch;

use super::feed::Hub;
use super::ledger::{Input, short_reason};
use super::runner::{Matched, Runner, STOPPED_RECORDS_MAX};
use super::shared::Shared;
use super::topics::{self, Selected};
use super::{Status, Step, TaskError, source};
use crate::background::Background;

const SEARCH_INTERVAL: Duration = Duration::from_secs(5);
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
const OVERFLOWED_FIELDS_MAX: usize = 300;
const PANIC_WAIT: Duration = Duration::from_secs(30);

struct Topic {
    selected: Selected,
    partitions: Arc<AtomicI32>,
    status: watch::Receiver<Status>,
    _runner: Option<Background<()>>,
}

#[derive(Default)]
struct Topics {
    by_name: BTreeMap<String, Topic>,
    /// None before the first search.
    last_search: Option<Result<(), TaskError>>,
}

/// Returns if the task is fenced.
pub(super) async fn run(task: &Arc<Shared>) {
    let clock = task.kafka.host.clock();
    let hub = Arc::<Hub>::default();
    let fetches = Arc::clone(&hub).run(task.kafka.clone(), source::options(task.definition.batch_bytes / 4));
    let topics = Mutex::new(Topics::default());
    let searches = async {
        loop {
            let selected = topics::select(&task.kafka, &task.definition.selection).await;
            let result = selected.and_then(|selected| topics.lock().update(task, &hub, selected));
            topics.lock().last_search = Some(result);
            clock.sleep(SEARCH_INTERVAL).await;
        }
    };
    let reports = async {
        while !topics.lock().is_fenced() {
            task.status.send_modify(|status| topics.lock().report(status, task.definition.is_paused));
            clock.sleep(REPORT_INTERVAL).await;
        }
        task.status.send_modify(|status| status.error = Some(TaskError::Fenced));
    };
    // Cancellation is safe: it is the same as a crash.
    tokio::select! {
        biased;
        () = reports => {}
        () = searches => {}
        () = Background::spawn(&task.kafka.host, "delivery consumer", Box::pin(fetches)) => {}
    }
}

impl Topic {
    fn start(task: &Arc<Shared>, hub: &Arc<Hub>, name: &str, selected: Selected) -> Topic {
        let error = (!selected.is_readable).then(|| topics::unreadable(name));
        let (sender, status) = watch::channel(Status { error, ..Status::default() });
        let partitions = Arc::new(AtomicI32::new(selected.partitions));
        let matched = Matched { hub: Arc::clone(hub), partitions: Arc::clone(&partitions), status: sender };
        let work = Box::pin(deliver(Arc::clone(task), Input::records(&task.definition, name), matched));
        let runner =
            selected.is_readable.then(|| Background::spawn(&task.kafka.host, "delivery topic", work));
        Topic { selected, partitions, status, _runner: runner }
    }
}

/// A panic stops only this topic.
async fn deliver(task: Arc<Shared>, input: Input, matched: Matched) {
    loop {
        let runner = Runner::new(&task, input.clone(), None, Some(matched.clone()));
        if AssertUnwindSafe(runner.run()).catch_unwind().await.is_ok() {
            return;
        }
        let error = TaskError::Stopped("an internal error occurred; see the worker's log".to_owned());
        matched.status.send_modify(|status| status.error = Some(error));
        task.kafka.host.clock().sleep(PANIC_WAIT).await;
    }
}

impl Topics {
    /// The running topics continue if there are too many.
    fn update(
        &mut self,
        task: &Arc<Shared>,
        hub: &Arc<Hub>,
        all: BTreeMap<String, Selected>,
    ) -> Result<(), TaskError> {
        self.by_name.retain(|name, Topic { selected, .. }| {
            all.get(name).is_some_and(|now| now.id == selected.id && now.is_readable == selected.is_readable)
        });
        let mut result = Ok(());
        for (name, selected) in all {
            match self.by_name.get(&name) {
                Some(topic) => topic.partitions.store(selected.partitions, Ordering::Relaxed),
                None if self.by_name.len() == topics::selected_max(&task.definition) => {
                    result = Err(topics::too_many(&task.definition))
                }
                None => drop(self.by_name.insert(name.clone(), Topic::start(task, hub, &name, selected))),
            }
        }
        result
    }

    fn is_fenced(&self) -> bool {
        self.by_name.values().any(|topic| topic.status.borrow().error == Some(TaskError::Fenced))
    }

    /// The runners add their counts and gaps themselves.
    fn report(&self, all: &mut Status, is_paused: bool) {
        let mut errors = Vec::from_iter(self.last_search.clone().and_then(Result::err));
        let mut is_starting = self.last_search.is_none();
        all.topics.clear();
        all.stopped_records.clear();
        all.overflowed_fields.clear();
        all.maintenance_error = None;
        all.mostly_rejected = None;
        all.oldest_undelivered_ms = None;
        for (name, topic) in &self.by_name {
            let own = topic.status.borrow();
            if own.step == Step::Unassigned {
                continue;
            }
            let error = own.error.as_ref().map(|error| short_reason(&error.to_string()));
            all.topics.push(TopicDescription { name: name.clone(), state: own.state(), error });
            errors.extend(own.error.as_ref().map(|error| error.after(&format!("topic {name}"))));
            is_starting |= own.step == Step::Starting;
            all.stopped_records.extend(own.stopped_records.iter().cloned());
            all.overflowed_fields.extend(own.overflowed_fields.iter().cloned());
            all.maintenance_error = all.maintenance_error.take().or_else(|| own.maintenance_error.clone());
            all.mostly_rejected = all.mostly_rejected.take().or_else(|| own.mostly_rejected.clone());
            all.oldest_undelivered_ms =
                all.oldest_undelivered_ms.into_iter().chain(own.oldest_undelivered_ms).min();
        }
        all.stopped_records.truncate(STOPPED_RECORDS_MAX);
        all.overflowed_fields.truncate(OVERFLOWED_FIELDS_MAX);
        all.error = errors.into_iter().min_by_key(|error| !error.needs_action());
        // A topic that appears later does not make the task start again.
        if !is_starting {
            all.step = if is_paused { Step::Paused } else { Step::Reading };
        }
    }
}
