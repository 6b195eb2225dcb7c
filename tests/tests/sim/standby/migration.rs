//! A mirror copies topics that change in every way, while nodes and the link fail. They live on after the cut-over.

use admin::AdminError;
use admin::groups::offsets;
use admin::mirrors::cutover::{self, Options};
use admin::wait_limit::WaitLimit;
use metadata::ResourceType;
use tests::sim::chaos::Outcome;
use tests::sim::connections::Endpoints;
use tests::sim::life::{JOURNAL, TOPICS};
use tests::sim::tiered::requests;
use tests::sim::{Broken, seeds};

use super::faults::FAULTS;
use super::ledger::STUCK;
use super::sites::{SECOND, Sites};

const MIRROR: &str = "old";
const CUT_OVER: &str = "a cut-over succeeded";
const FAULTS_BEFORE: usize = 5;
const FAULTS_AFTER: usize = 2;
/// A mirror finds a new topic or partition within some of these attempts.
const ATTEMPTS_MAX: usize = 6;

impl Sites {
    /// With `restart`, it also follows a topic that is created again, or whose records expire before their copy.
    fn create_mirror(&self) {
        let (node, source) = (self.connect(1).client.any(), self.bootstrap(0).join(","));
        self.run(async move {
            let configs = [
                ("bootstrap.servers", source.as_str()),
                ("on.divergence", "restart"),
                ("topic.defaults", "source"),
            ];
            requests::configure(&node, (ResourceType::MIRROR.0, MIRROR), &configs).await.unwrap();
        });
    }

    fn endure_faults(&self, count: usize) {
        for _ in 0..count {
            let fault = FAULTS[self.below(FAULTS.len() as u64) as usize];
            tracing::info!(?fault, "injecting a fault");
            self.inject(fault);
            self.await_brokers();
            self.pass(self.millis(3000));
        }
    }

    fn try_cut_over(&self) -> Result<cutover::Outcome, AdminError> {
        let (client, source) = (self.admin(1), Some(self.admin(0)));
        // A copy keeps its replicas when those of its source change.
        let options = Options {
            name: MIRROR.to_owned(),
            source,
            still_seconds: Some(1),
            accepts_differences: true,
            ..Options::default()
        };
        let limit = WaitLimit { timeout: Some(20 * SECOND) };
        self.run(async move { Box::pin(cutover::run(&client, limit, options)).await })
    }

    fn cut_over(&self) {
        let mut errors = Vec::new();
        while errors.len() < ATTEMPTS_MAX {
            match self.try_cut_over() {
                Ok(_) => return self.ledger().findings.count(CUT_OVER),
                Err(error) => errors.push(error.to_string()),
            }
            self.pass(3 * SECOND);
        }
        self.ledger().findings.report(STUCK, format_args!("the cut-over: {errors:?}"));
    }

    /// Compares the copies with the models of their sources, and moves the clients to them.
    fn move_life(&mut self) {
        let endpoints = Endpoints::of(&self.clusters[1]);
        let client = endpoints.connect().client;
        for (topic, name) in std::mem::take(&mut self.life.topics).into_iter().zip(TOPICS) {
            let (endpoints, client) = (endpoints.clone(), client.clone());
            let copy = self.run(async move { topic.copy(name, endpoints, &client).await });
            copy.allow_deleted_records();
            self.life.topics.push(copy);
        }
        if let Some(mut journal) = self.life.journal.take() {
            let (topic, client) = (journal.topic.clone(), client.clone());
            journal.topic = self.run(async move { topic.copy(JOURNAL, endpoints, &client).await });
            self.life.journal = Some(journal);
        }
        self.audit_life(0);
        let topics = std::mem::take(&mut self.life.topics);
        self.life.start_topics(topics, vec![client]);
        if let Some(journal) = self.life.journal.take() {
            self.life.start_journal(journal, Vec::new());
        }
    }
}

fn migration(seed: u64, broken: Broken) -> Outcome {
    let mut sites = Sites::start_apart(seed, Sites::layout(), broken);
    sites.start_journal(1);
    migrate(sites)
}

/// Only the topics that change.
fn migration_without_journal(seed: u64, broken: Broken) -> Outcome {
    migrate(Sites::start_apart(seed, Sites::layout(), broken))
}

fn migrate(sites: Sites) -> Outcome {
    // A mirror promises nothing about tombstones that its source keeps for less than two seconds.
    let mut sites = sites.with_changed_life(|mix| mix.tombstone_ms = "2100");
    sites.create_mirror();
    sites.endure_faults(FAULTS_BEFORE);
    sites.stop_life();
    sites.life.stop_readers();
    sites.cut_over();
    if !sites.has_failed() {
        sites.move_life();
        sites.endure_faults(FAULTS_AFTER);
        if sites.life.journal.is_some() {
            sites.await_progress();
        }
        sites.stop_life();
        sites.audit_life(0);
        if sites.life.journal.is_some() {
            sites.check_journal();
        }
    }
    sites.outcome()
}

#[test]
fn sim_a_migration_keeps_what_the_source_has_promised() {
    seeds::check(migration, 16, &[CUT_OVER], 1);
}

#[test]
fn a_group_that_is_ahead_of_its_source_leaves_the_cut_over_time_to_finish() {
    const TOPIC: &str = "numbers";
    let sites = Sites::start_apart(1, Sites::layout(), Broken::default());
    let commit = |site: usize, offset: i64| {
        let client = sites.admin(site);
        let position = offsets::plain([((TOPIC.into(), 0), offset)].into());
        sites.run(async move {
            offsets::commit(&client, "g", &position, &client.topic_names().await.unwrap()).await.unwrap();
        });
    };
    sites.create_topic(TOPIC, 1);
    sites.put(0, TOPIC, 0).unwrap();
    commit(0, 0);
    sites.create_mirror();
    sites.pass(15 * SECOND);
    commit(1, 1);
    let notes = sites.try_cut_over().unwrap().notes;
    let warning = "group g has offset 1 of numbers-0 here, but 0 at the source";
    assert!(notes.iter().any(|note| note.starts_with(warning)), "{notes:?}");
}

/// With this seed, a cut link delays a response until the source has removed a later tombstone.
#[test]
fn a_delayed_response_does_not_hide_that_a_copy_is_outdated() {
    assert_eq!(seeds::outcome(migration, 23006, Broken::default()).broken, [""; 0]);
}

/// With this seed, a broker is down when the copies become outdated.
#[test]
fn a_follower_that_returns_has_no_deleted_keys_of_an_outdated_copy() {
    assert_eq!(seeds::outcome(migration_without_journal, 5011, Broken::default()).broken, [""; 0]);
}

/// With this seed, the leader of a copy starts again at a later offset than the logs of its followers.
#[test]
fn followers_follow_a_copy_that_starts_again_within_their_logs() {
    assert_eq!(seeds::outcome(migration_without_journal, 10038, Broken::default()).broken, [""; 0]);
}

/// With this seed, the source deletes and creates a topic just before the cut-over.
#[test]
fn a_cut_over_does_not_release_the_copy_of_a_topic_that_the_source_has_deleted() {
    assert_eq!(seeds::outcome(migration_without_journal, 8006, Broken::default()).broken, [""; 0]);
}
