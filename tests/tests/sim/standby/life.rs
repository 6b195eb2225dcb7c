//! The topics of `tests::sim::life` in two clusters: their operations and writers, and the comparison with their model.

use admin::mirrors::saved::Reader;
use futures_util::future::join_all;
use host::Task;
use tests::random::Random;
use tests::sim::client::Client;
use tests::sim::connections::Endpoints;
use tests::sim::life::{Mix, Saved, TOPICS, Topic};

use super::faults::Disaster;
use super::operator::Command;
use super::sites::Sites;

pub(super) const SAVED: &str = "saved records of changing topics";

/// It is empty in the runs that examine only the commands.
#[derive(Default)]
pub(super) struct Life {
    pub(super) topics: Vec<Topic>,
    clients: Vec<Client>,
    tasks: Vec<Task<()>>,
}

impl Life {
    pub(super) fn start(topics: Vec<Topic>, clients: Vec<Client>) -> Life {
        Life { tasks: topics.iter().flat_map(Topic::start).collect(), topics, clients }
    }
}

impl Sites {
    pub(super) fn with_life(self) -> Sites {
        self.with_changed_life(|_| {})
    }

    pub(super) fn with_changed_life(mut self, change: fn(&mut Mix)) -> Sites {
        let mut mix = Mix::draw(&mut Random::new(self.world().random()), false);
        change(&mut mix);
        tracing::info!("{mix:?}");
        let [first, second] = self.clusters.each_ref().map(Endpoints::of);
        let clients = vec![first.connect().client, second.connect().client];
        let topic = |name| {
            Topic::new(name, &mix, first.clone(), &clients[0]).with_partner(second.clone(), &clients[1])
        };
        self.life = Life::start(TOPICS.map(topic).into(), clients);
        self.pass(self.millis(8000));
        self
    }

    /// The operations continue for a while after the link is cut.
    pub(super) fn fail_over(&self, disaster: Disaster, combination: u64) {
        self.fall_behind();
        let topics = self.life.topics.clone();
        let paused = self.run(async move { join_all(topics.iter().map(Topic::pause_operations)).await });
        self.give_up_primary(disaster);
        self.execute(Command::Failover, Some(combination));
        if !self.has_failed() {
            let (topics, site) = (self.life.topics.clone(), self.primary());
            self.run(async move { join_all(topics.iter().map(|topic| topic.fail_over(site))).await });
        }
        drop(paused);
    }

    pub(super) fn check_saved_life(&self) {
        if self.has_failed() || self.life.topics.is_empty() {
            return;
        }
        let client = self.admin(self.primary());
        let saved = self.run(async move {
            let (mut reader, mut saved) = (Reader::new(&client).await.unwrap(), Saved::new());
            while let Some((_, records)) = reader.next().await.unwrap() {
                for it in records {
                    let key = String::from_utf8_lossy(&it.record.key.unwrap_or_default()).into_owned();
                    saved
                        .entry((it.origin.topic_id, it.origin.partition, it.origin.offset))
                        .or_default()
                        .push(key);
                }
            }
            saved
        });
        let findings = &mut self.workload.ledger().findings;
        for checked in self.life.topics.iter().map(|topic| topic.check_saved(&saved)) {
            match checked {
                Ok(count) => *findings.happened.entry(SAVED).or_default() += count,
                Err(fault) => findings.broken.push(fault),
            }
        }
    }

    pub(super) fn stop_life(&mut self) {
        self.life.clients.iter().for_each(Client::stop);
        let tasks = std::mem::take(&mut self.life.tasks);
        let ended = self.run(join_all(tasks));
        assert!(ended.iter().all(Result::is_ok), "no task panics");
    }

    /// Compares every replica in a cluster with the model.
    pub(super) fn audit_life(&self, site: usize) {
        for topic in &self.life.topics {
            topic.switch_to(site);
            let fault = self.run(topic.connect().audit()).err();
            self.workload.ledger().findings.broken.extend(fault.map(|it| format!("{it}, at site {site}")));
        }
    }

    pub(super) fn count_life(&self) {
        let happened = &mut self.workload.ledger().findings.happened;
        for (event, times) in self.life.topics.iter().flat_map(|topic| topic.happened.lock().clone()) {
            if times > 0 {
                *happened.entry(event).or_default() += times;
            }
        }
    }
}
