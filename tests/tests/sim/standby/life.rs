//! The topics of `tests::sim::life` in two clusters: their operations and writers, and the comparison with their model.

use admin::mirrors::saved::Reader;
use futures_util::future::join_all;
use host::Task;
use tests::random::Random;
use tests::sim::client::Client;
use tests::sim::connections::Endpoints;
use tests::sim::life::journal::Journal;
use tests::sim::life::{Mix, Saved, TOPICS, Topic};

use super::faults::Disaster;
use super::operator::Command;
use super::sites::Sites;

pub(super) const SAVED: &str = "saved records of changing topics";
pub(super) const SAVED_OF_JOURNAL: &str = "saved records of the journal";

#[derive(Default)]
pub(super) struct Life {
    /// The topics that change. The runs that examine only the commands have none.
    pub(super) topics: Vec<Topic>,
    pub(super) journal: Option<Journal>,
    clients: Vec<Client>,
    writers: Vec<Task<()>>,
    readers: Vec<Task<()>>,
}

impl Life {
    /// Stopping the `clients` ends the writers.
    pub(super) fn start_topics(&mut self, topics: Vec<Topic>, clients: Vec<Client>) {
        self.writers.extend(topics.iter().flat_map(Topic::start));
        self.clients.extend(clients);
        self.topics = topics;
    }

    pub(super) fn start_journal(&mut self, journal: Journal, clients: Vec<Client>) {
        self.writers.extend(journal.start_writers());
        self.readers = journal.start_readers();
        self.clients.extend(clients);
        self.journal = Some(journal);
    }

    pub(super) fn stop_writers(&self) {
        self.clients.iter().for_each(Client::stop);
    }

    pub(super) fn stop_readers(&mut self) {
        self.readers.drain(..).for_each(|reader| reader.abort());
    }

    fn all_topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.iter().chain(self.journal.as_ref().map(|journal| &journal.topic))
    }
}

impl Sites {
    /// Its clients know the first `sites` clusters.
    pub(super) fn start_journal(&mut self, sites: usize) {
        let endpoints = self.clusters.each_ref().map(Endpoints::of);
        let clients: Vec<Client> = endpoints[..sites].iter().map(|it| it.connect().client).collect();
        let mut journal = Journal::new(&Mix::default(), endpoints[0].clone(), &clients[0]);
        if let Some(client) = clients.get(1) {
            journal.topic = journal.topic.with_partner(endpoints[1].clone(), client);
        }
        self.run(journal.clone().create());
        self.life.start_journal(journal, clients);
    }

    pub(super) fn journal(&self) -> &Journal {
        self.life.journal.as_ref().expect("the run has a journal")
    }

    fn report(&self, checked: Result<(), String>) {
        self.ledger().findings.broken.extend(checked.err());
    }

    pub(super) fn check_readers(&self) {
        if !self.has_failed() {
            self.report(self.run(self.journal().clone().check_readers()));
        }
    }

    /// The writers must have ended.
    pub(super) fn check_journal(&self) {
        self.check_readers();
        let has_cut = self.ledger().cuts;
        self.report(self.run(self.journal().clone().check_transactions(has_cut)));
        let count = self.journal().excuse_saved(&self.saved());
        self.ledger().findings.happened.extend((count > 0).then_some((SAVED_OF_JOURNAL, count)));
    }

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
        self.life.start_topics(TOPICS.map(topic).into(), clients);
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

    fn saved(&self) -> Saved {
        let client = self.admin(self.primary());
        self.run(async move {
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
        })
    }

    pub(super) fn check_saved_life(&self) {
        if self.has_failed() {
            return;
        }
        let saved = self.saved();
        let findings = &mut self.ledger().findings;
        for checked in self.life.topics.iter().map(|topic| topic.check_saved(&saved)) {
            match checked {
                Ok(count) => *findings.happened.entry(SAVED).or_default() += count,
                Err(fault) => findings.broken.push(fault),
            }
        }
    }

    pub(super) fn stop_life(&mut self) {
        self.life.stop_writers();
        let tasks = std::mem::take(&mut self.life.writers);
        let ended = self.run(join_all(tasks));
        assert!(ended.iter().all(Result::is_ok), "no task panics");
    }

    /// Compares every replica in a cluster with the model.
    pub(super) fn audit_life(&self, site: usize) {
        for topic in self.life.all_topics() {
            topic.switch_to(site);
            let fault = self.run(topic.connect().audit()).err();
            self.ledger().findings.broken.extend(fault.map(|it| format!("{it}, at site {site}")));
        }
    }

    pub(super) fn count_life(&self) {
        let happened = &mut self.ledger().findings.happened;
        for (event, times) in self.life.all_topics().flat_map(|topic| topic.happened.lock().clone()) {
            if times > 0 {
                *happened.entry(event).or_default() += times;
            }
        }
    }
}
