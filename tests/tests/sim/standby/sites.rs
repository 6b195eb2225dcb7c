//! The two clusters of a run, and the checks that look inside them.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::time::Duration;

use admin::client::ClientConfig;
use admin::mirrors::pair::{self, Link, Options};
use host::sim::World;
use metadata::pair::{Pair, Phase};
use tests::history::transactions::FinalState;
use tests::sim::chaos::Outcome;
use tests::sim::connections::{Connections, Endpoints};
use tests::sim::invariants::{equal_logs, in_sync};
use tests::sim::life::JOURNAL;
use tests::sim::life::journal::PARTITIONS;
use tests::sim::transactions::consumer::final_state;
use tests::sim::{Broken, Cluster, Layout};

use super::ledger::{Ledger, STUCK, TWO_WRITERS};
use super::life::Life;

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const LIMIT: Duration = Duration::from_secs(90);
/// A former primary must refuse the records of this topic.
pub(super) const PROBES: &str = "probes";
const ROUND_TRIP: Duration = Duration::from_millis(100);
const TICK: Duration = Duration::from_millis(5);
const MIRROR: &str = "pair";
const SETTINGS: &[(&str, &str)] = &[
    ("default.replication.factor", "3"),
    ("transaction.state.log.num.partitions", "2"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500"),
];

pub(super) struct Sites {
    pub(super) clusters: [Cluster; 2],
    ledger: RefCell<Ledger>,
    pub(super) life: Life,
    pub(super) options: Options,
}

impl Sites {
    /// Starts both clusters, pairs them, and starts the clients.
    pub(super) fn start(seed: u64, broken: Broken) -> Sites {
        Sites::start_with(seed, Sites::layout(), broken)
    }

    pub(super) fn layout() -> Layout {
        Layout { controllers: 3, brokers: 3, flushes: true, settings: SETTINGS, ..Layout::default() }
    }

    /// Starts two clusters that know nothing of each other.
    pub(super) fn start_apart(seed: u64, layout: Layout, broken: Broken) -> Sites {
        let first = Cluster::start(seed, layout, broken);
        let second = first.start_partner(ROUND_TRIP);
        let clusters = [first, second];
        let sites = Sites {
            ledger: RefCell::default(),
            clusters,
            life: Life::default(),
            options: Options { name: MIRROR.to_owned(), executes: true, ..Options::default() },
        };
        sites.await_brokers();
        sites
    }

    pub(super) fn start_with(seed: u64, layout: Layout, broken: Broken) -> Sites {
        let mut sites = Sites::start_apart(seed, layout, broken);
        sites.create_topic(PROBES, 1);
        sites.create_pair();
        sites.start_journal(2);
        sites.await_progress();
        sites.pass(3 * SECOND);
        sites
    }

    pub(super) fn ledger(&self) -> RefMut<'_, Ledger> {
        self.ledger.borrow_mut()
    }

    pub(super) fn connect(&self, site: usize) -> Connections {
        Endpoints::of(&self.clusters[site]).connect()
    }

    pub(super) fn create_topic(&self, name: &'static str, partitions: i32) {
        let client = self.connect(self.primary()).client;
        assert!(self.run(async move { client.create_topic(name, partitions, (3, 2), LIMIT).await }));
    }

    fn create_pair(&self) {
        let to = |site| BTreeMap::from([("bootstrap.servers".to_owned(), self.bootstrap(site).join(","))]);
        let link = Link { name: MIRROR.to_owned(), to_primary: to(0), to_standby: to(1) };
        let [primary, standby] = [0, 1].map(|site| self.admin(site));
        self.run(async move { pair::create(&standby, &primary, link).await }).unwrap();
    }

    pub(super) fn bootstrap(&self, site: usize) -> Vec<String> {
        self.clusters[site].addresses().into_iter().map(|(_, address)| address).collect()
    }

    pub(super) fn admin(&self, site: usize) -> admin::Client {
        let config = ClientConfig {
            bootstrap: self.bootstrap(site),
            client_id: "operator".to_owned(),
            timeout: 10 * SECOND,
            connect_timeout: SECOND,
            security: None,
        };
        admin::Client::new(self.world().host(), &config, false)
    }

    pub(super) fn world(&self) -> &World {
        &self.clusters[0].world
    }

    pub(super) fn below(&self, limit: u64) -> u64 {
        self.world().random() % limit
    }

    pub(super) fn millis(&self, limit: u64) -> Duration {
        Duration::from_millis(self.below(limit))
    }

    pub(super) fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        self.world().block_on(LIMIT, work).unwrap()
    }

    pub(super) fn primary(&self) -> usize {
        self.ledger().primary
    }

    /// The committed state of each cluster.
    pub(super) fn states(&self) -> [Pair; 2] {
        let state = |cluster: &Cluster| cluster.committed()?.image.configs.pair().cloned();
        self.clusters.each_ref().map(|cluster| state(cluster).unwrap_or_default())
    }

    fn tick(&self) {
        self.world().run_for(TICK);
        let states = self.states();
        let mut ledger = self.ledger();
        if ledger.lost.is_none() && states.iter().all(|state| state.phase.accepts_writes()) {
            ledger.findings.report(TWO_WRITERS, format_args!("{states:?}"));
        }
        // The clients of `life` count as Weir's own, which a standby does not refer.
        if let Some(site) = states.iter().position(|it| it.phase == Phase::Primary && ledger.lost.is_none()) {
            self.life.topics.iter().for_each(|topic| topic.switch_to(site));
        }
        if let Some(journal) = &self.life.journal {
            journal.follow(ledger.primary, ledger.lost);
            ledger.findings.broken.extend(journal.take_faults());
        }
        for (id, error) in self.clusters.iter().flat_map(Cluster::take_failed) {
            ledger.findings.report("a node failed", format_args!("{id}: {error}"));
        }
    }

    pub(super) fn pass(&self, duration: Duration) {
        (0..duration.as_millis() / TICK.as_millis()).for_each(|_| self.tick());
    }

    pub(super) fn has_failed(&self) -> bool {
        !self.ledger().findings.broken.is_empty()
    }

    /// Waits for a condition, unless the run has already failed.
    pub(super) fn until(&self, what: &str, mut condition: impl FnMut() -> bool) {
        let deadline = self.world().now() + LIMIT;
        while !self.has_failed() && !condition() {
            self.tick();
            if self.world().now() > deadline {
                let states = self.states();
                self.ledger().findings.report(STUCK, format_args!("{what}: {states:?}"));
            }
        }
    }

    pub(super) fn await_brokers(&self) {
        let is_complete = |cluster: &Cluster| {
            let image = cluster.committed().map(|committed| committed.image).unwrap_or_default();
            cluster.live_brokers().into_keys().filter(|id| image.cluster.is_active(*id)).count() == 3
                && in_sync::lacking(cluster).is_empty()
        };
        self.until("all brokers are in sync", || self.clusters.iter().all(is_complete));
    }

    /// Waits until both clusters are healthy, and every client works at the primary.
    pub(super) fn await_progress(&self) {
        self.await_brokers();
        self.journal().forget_successes();
        self.until("all clients work", || self.journal().works());
        self.pass(SECOND);
    }

    fn read_journal(&self, site: usize) -> FinalState {
        self.run(final_state(Endpoints::of(&self.clusters[site]), JOURNAL, PARTITIONS, &[])).unwrap()
    }

    fn await_equal_clusters(&self) {
        let is_equal = || {
            let [first, second] = [0, 1].map(|site| self.read_journal(site));
            let is_stable = first.ends.values().all(|(last_stable, end)| last_stable == end);
            is_stable && first.ends == second.ends && first.logs == second.logs
        };
        self.until("the clusters are equal and have no open transaction", || {
            self.pass(SECOND);
            self.states()[1 - self.primary()].phase == Phase::Standby && is_equal()
        });
    }

    /// Stops the clients, and compares their model with the clusters.
    pub(super) fn finish(mut self) -> Outcome {
        // A run that was cut short would seem to have lost and skipped records.
        if !self.has_failed() {
            self.stop_life();
            self.compare();
        }
        self.outcome()
    }

    pub(super) fn outcome(self) -> Outcome {
        self.count_life();
        let findings = std::mem::take(&mut self.ledger().findings);
        Outcome {
            trace: self.world().trace_hash(),
            broken: findings.broken,
            happened: findings.happened,
            ..Outcome::default()
        }
    }

    fn compare(&self) {
        self.pass(2 * SECOND);
        self.await_equal_clusters();
        self.check_journal();
        (0..2).for_each(|site| self.audit_life(site));
        let differences: Vec<String> =
            self.clusters.iter().flat_map(|cluster| self.run(equal_logs::check(cluster))).collect();
        self.ledger().findings.broken.extend(differences);
    }
}
