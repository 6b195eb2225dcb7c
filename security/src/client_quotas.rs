//! Computes throttle times for client quotas (KIP-13, KIP-124, KIP-599) and topic quotas.
//!
//! ```text
//!   usage ─► quota for the user and client id ─► charge its account ─► throttle until the debt is paid
//!         └► quota for the topic ──────────────►
//! ```
//!
//! The response contains the throttle time, and the node does not read from the connection until it has passed
//! (KIP-219). As in Kafka, a client accumulates unused quota for up to `quota.window.num` - 1 windows and may use it in
//! a burst. Over time, a client gets exactly its rate.
//!
//! An account stores an amount rather than a time, so after a quota is raised, existing debt is paid at the new rate.
//! For a cluster-wide quota, this broker enforces its share (cluster_shares.rs).
//!
//! A connection keeps its client's accounts, so a request neither searches the quotas nor locks the map of accounts.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use host::{Instant, Mutex};
use metadata::ClientQuotas as Quotas;
use protocol::Str;
use wire::Context;

use crate::ClusterShares;

/// The burst allowance of an idle client. Kafka's default is ten windows of one second.
const SAVED_MAX: Duration = Duration::from_secs(10);
/// The burst allowance for topic and cluster-wide quotas, which Kafka does not have.
const SAVED_OF_OWN_QUOTAS_MAX: Duration = Duration::from_secs(1);
/// The maximum throttle time, regardless of the request size.
const WAIT_MAX: Duration = Duration::from_secs(3600);
/// The longest single throttle time for the request quota, as in Kafka. Any remaining debt carries over.
const REQUEST_TIME_WAIT_MAX: Duration = Duration::from_secs(1);
/// A higher rate is effectively unlimited.
const RATE_MAX: f64 = 1e18;
/// The number of accounts at which removal of full accounts starts.
const ACCOUNTS_CLEANED_FROM: usize = 10_000;

/// The quantity that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rate {
    ProducerBytes,
    ConsumerBytes,
    /// A percentage of one CPU's time.
    RequestPercentage,
    /// Partitions that are created or deleted.
    ControllerMutations,
}

impl Rate {
    /// Kafka's name of the quota.
    pub fn key(self) -> &'static str {
        match self {
            Rate::ProducerBytes => "producer_byte_rate",
            Rate::ConsumerBytes => "consumer_byte_rate",
            Rate::RequestPercentage => "request_percentage",
            Rate::ControllerMutations => "controller_mutation_rate",
        }
    }

    /// The key of the corresponding cluster-wide quota.
    fn cluster_key(self) -> Option<&'static str> {
        match self {
            Rate::ProducerBytes => Some("cluster_producer_byte_rate"),
            Rate::ConsumerBytes => Some("cluster_consumer_byte_rate"),
            Rate::RequestPercentage | Rate::ControllerMutations => None,
        }
    }

    fn keys(self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.key()).chain(self.cluster_key())
    }
}

/// The clients that share one quota.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Payer {
    Client(Option<Str>, Option<Str>),
    Topic(Str),
}

/// A quota key and the clients charged for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Account {
    key: &'static str,
    payer: Payer,
}

impl Account {
    /// The name that identifies the account between brokers and controllers.
    fn name(&self) -> Str {
        Str::from(match &self.payer {
            Payer::Client(user, client_id) => format!("{} {user:?} {client_id:?}", self.key),
            Payer::Topic(topic) => format!("{} {topic}", self.key),
        })
    }
}

/// An account's balance at its last use.
#[derive(Clone, Copy, Debug)]
struct Balance {
    /// The payer is throttled while this is negative.
    amount: f64,
    /// The time of the last use, in seconds since the host's start.
    at_s: f64,
    /// When the balance reaches its maximum. A missing account also counts as full.
    full_at_s: f64,
}

/// None until the first use.
type SharedBalance = Arc<Mutex<Option<Balance>>>;

/// An account with its limit per second and its balance.
#[derive(Debug)]
struct OpenAccount {
    limit: f64,
    /// The burst allowance, as seconds of the rate.
    saved_max_s: f64,
    /// The name of the account, if the quota is cluster-wide.
    cluster_name: Option<Str>,
    balance: SharedBalance,
}

/// The accounts of a connection, valid for one client and one version of the quotas.
#[derive(Debug, Default)]
struct ClientAccounts {
    quotas: Option<Arc<Quotas>>,
    user: String,
    client_id: String,
    /// Indexed by `Rate`. None until the first use.
    by_rate: [Option<Vec<OpenAccount>>; 4],
}

#[derive(Debug)]
struct Balances {
    accounts: BTreeMap<Account, SharedBalance>,
    clean_from: usize,
}

impl Balances {
    /// Removes full accounts that no connection has open, above a threshold. The threshold grows with the remaining
    /// accounts, so this runs rarely.
    fn clean(&mut self, now_s: f64) {
        if self.accounts.len() >= self.clean_from {
            self.accounts.retain(|_, balance| {
                Arc::strong_count(balance) > 1
                    || balance.lock().is_some_and(|balance| balance.full_at_s > now_s)
            });
            self.clean_from = (self.accounts.len() * 2).max(ACCOUNTS_CLEANED_FROM);
        }
    }
}

/// Tracks quota usage and computes throttle times.
#[derive(Debug)]
pub struct ClientQuotas {
    balances: Mutex<Balances>,
    saved_max: Duration,
    pub shares: ClusterShares,
}

impl Default for ClientQuotas {
    fn default() -> ClientQuotas {
        ClientQuotas::saving(SAVED_MAX)
    }
}

impl ClientQuotas {
    /// Creates quotas that let an idle client accumulate up to `saved_max` of unused quota.
    pub fn saving(saved_max: Duration) -> ClientQuotas {
        let balances = Balances { accounts: BTreeMap::new(), clean_from: ACCOUNTS_CLEANED_FROM };
        ClientQuotas { balances: Mutex::new(balances), saved_max, shares: ClusterShares::default() }
    }

    /// Allows a burst of `windows` windows of `quota.window.size.seconds` each.
    pub fn of_windows(windows: i32, window_seconds: i32) -> ClientQuotas {
        let positive = |number: i32| u64::try_from(number).unwrap_or_default().max(1);
        ClientQuotas::saving(Duration::from_secs(positive(windows) * positive(window_seconds)))
    }

    /// A client's limit per second. None means unlimited.
    pub fn limit(&self, quotas: &Arc<Quotas>, cx: &Context, now: Instant, rate: Rate) -> Option<f64> {
        let mut known = of_connection(cx);
        self.accounts(&mut known, quotas, client(cx), now, rate)
            .iter()
            .map(|open| open.limit)
            .reduce(f64::min)
    }

    /// A topic's produce or fetch limit per second, for all clients together. None means unlimited.
    pub fn topic_limit(quotas: &Quotas, topic: &str, rate: Rate) -> Option<f64> {
        rate.keys().filter_map(|key| quotas.topic_limit(topic, key)).reduce(f64::min)
    }

    /// A client's remaining allowance. Negative if it is already throttled; None if it has no quota.
    pub fn left(&self, quotas: &Arc<Quotas>, cx: &Context, now: Instant, rate: Rate) -> Option<f64> {
        let left = |open: &OpenAccount| open.spend(countable(open.limit), now, 0.0);
        self.accounts(&mut of_connection(cx), quotas, client(cx), now, rate).iter().map(left).reduce(f64::min)
    }

    /// Records a client's usage, throttles the client if necessary, and returns the throttle time.
    pub fn charge(
        &self,
        quotas: &Arc<Quotas>,
        cx: &Context,
        now: Instant,
        rate: Rate,
        amount: f64,
    ) -> Duration {
        throttled(cx, self.record(quotas, cx, now, rate, amount))
    }

    /// Like `charge`, but does not throttle the client.
    pub fn record(
        &self,
        quotas: &Arc<Quotas>,
        cx: &Context,
        now: Instant,
        rate: Rate,
        amount: f64,
    ) -> Duration {
        if quotas.is_empty() {
            return Duration::ZERO;
        }
        let wait =
            self.pay_all(self.accounts(&mut of_connection(cx), quotas, client(cx), now, rate), now, amount);
        if rate == Rate::RequestPercentage { wait.min(REQUEST_TIME_WAIT_MAX) } else { wait }
    }

    /// Records a client's usage against topic quotas and returns the resulting throttle time.
    pub fn charge_topics(
        &self,
        quotas: &Quotas,
        cx: &Context,
        now: Instant,
        rate: Rate,
        topics: impl Iterator<Item = (impl Borrow<Str>, u64)>,
    ) -> Duration {
        if !rate.keys().any(|key| quotas.limits_topics(key)) {
            return Duration::ZERO;
        }
        let waits =
            topics.map(|(topic, bytes)| self.wait_for_topic(quotas, topic.borrow(), now, rate, bytes as f64));
        throttled(cx, waits.max().unwrap_or_default())
    }

    fn wait_for_topic(
        &self,
        quotas: &Quotas,
        topic: &Str,
        now: Instant,
        rate: Rate,
        amount: f64,
    ) -> Duration {
        let wait = |key| {
            let limit = quotas.topic_limit(topic, key)?;
            Some(self.pay(
                &self.open(Account { key, payer: Payer::Topic(topic.detached()) }, limit, now),
                now,
                amount,
            ))
        };
        rate.keys().filter_map(wait).max().unwrap_or_default()
    }

    /// A client's accounts for a rate. `known` holds those of earlier calls.
    fn accounts<'a>(
        &self,
        known: &'a mut ClientAccounts,
        quotas: &Arc<Quotas>,
        (user, client_id): (&str, &str),
        now: Instant,
        rate: Rate,
    ) -> &'a [OpenAccount] {
        let is_same_version = known.quotas.as_ref().is_some_and(|known| Arc::ptr_eq(known, quotas));
        if !is_same_version || known.user != user || known.client_id != client_id {
            let quotas = Some(Arc::clone(quotas));
            let user = user.to_owned();
            let client_id = client_id.to_owned();
            *known = ClientAccounts { quotas, user, client_id, by_rate: Default::default() };
        }
        let open = |key| {
            let quota = quotas.find(user, client_id, key)?;
            let (user, client_id) = quota.account(user, client_id);
            Some(self.open(Account { key, payer: Payer::Client(user, client_id) }, quota.limit, now))
        };
        known.by_rate[rate as usize].get_or_insert_with(|| rate.keys().filter_map(open).collect())
    }

    fn open(&self, account: Account, limit: f64, now: Instant) -> OpenAccount {
        let mut balances = self.balances.lock();
        balances.clean(now.since_start().as_secs_f64());
        let cluster_name = account.key.starts_with("cluster_").then(|| account.name());
        let is_kafkas = matches!(account.payer, Payer::Client(..)) && cluster_name.is_none();
        let saved_max = if is_kafkas { self.saved_max } else { SAVED_OF_OWN_QUOTAS_MAX };
        let balance = Arc::clone(balances.accounts.entry(account).or_default());
        OpenAccount { limit, saved_max_s: saved_max.as_secs_f64(), cluster_name, balance }
    }

    /// Charges several accounts and returns the longest throttle time.
    fn pay_all(&self, accounts: &[OpenAccount], now: Instant, amount: f64) -> Duration {
        accounts.iter().map(|open| self.pay(open, now, amount)).max().unwrap_or_default()
    }

    /// Charges an account and returns the throttle time.
    fn pay(&self, open: &OpenAccount, now: Instant, amount: f64) -> Duration {
        let shared = open.cluster_name.as_ref();
        let rate = countable(shared.map_or(open.limit, |name| self.shares.rate(name, open.limit, amount)));
        let owed = -open.spend(rate, now, amount);
        if owed <= 0.0 {
            return Duration::ZERO;
        }
        let wait = Duration::from_secs_f64((owed / rate).min(WAIT_MAX.as_secs_f64()));
        if let Some(name) = shared.filter(|_| !wait.is_zero()) {
            self.shares.lacks(name);
        }
        wait
    }
}

impl OpenAccount {
    /// Charges the account, which refills at `rate`. Returns the balance, which may be negative.
    fn spend(&self, rate: f64, now: Instant, amount: f64) -> f64 {
        let now_s = now.since_start().as_secs_f64();
        let full = rate * self.saved_max_s;
        let mut balance = self.balance.lock();
        let balance = balance.get_or_insert(Balance { amount: full, at_s: now_s, full_at_s: now_s });
        // Another thread may have read the clock later and charged first.
        let now_s = now_s.max(balance.at_s);
        balance.amount = (balance.amount + rate * (now_s - balance.at_s)).min(full) - amount;
        balance.amount = balance.amount.max(-rate * WAIT_MAX.as_secs_f64());
        balance.at_s = now_s;
        balance.full_at_s = now_s + (full - balance.amount) / rate;
        balance.amount
    }
}

/// Clamps a rate to a range in which durations can be computed.
fn countable(rate: f64) -> f64 {
    rate.clamp(f64::MIN_POSITIVE, RATE_MAX)
}

fn throttled(cx: &Context, wait: Duration) -> Duration {
    if !wait.is_zero() {
        cx.throttle(wait);
    }
    wait
}

fn of_connection(cx: &Context) -> MutexGuard<'_, ClientAccounts> {
    let accounts = cx.peer().quota_accounts.get_or_init(|| Box::<Mutex<ClientAccounts>>::default());
    accounts.downcast_ref::<Mutex<ClientAccounts>>().expect("only this module sets it").lock()
}

/// The user and the client id.
fn client(cx: &Context) -> (&str, &str) {
    (&cx.principal.name, cx.client_id.as_deref().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use metadata::quotas::{CLIENT_ID, USER};
    use metadata::{Image, Record};
    use protocol::messages::ClientQuotaRecord;
    use protocol::messages::client_quota_record::EntityData;

    use super::*;

    impl ClientQuotas {
        /// Charges a client. All clients of a test share one connection.
        fn wait(
            &self,
            quotas: &Arc<Quotas>,
            client: (&str, &str),
            now: Instant,
            rate: Rate,
            amount: f64,
        ) -> Duration {
            thread_local!(static KNOWN: std::cell::RefCell<ClientAccounts> = Default::default());
            KNOWN.with_borrow_mut(|known| {
                self.pay_all(self.accounts(known, quotas, client, now, rate), now, amount)
            })
        }
    }

    fn quota(parts: &[(&'static str, Option<&str>)], value: f64) -> Record {
        let part = |(kind, name): &(&'static str, Option<&str>)| EntityData {
            entity_type: Str::from_static(kind),
            entity_name: name.map(Str::from),
            ..Default::default()
        };
        let key = Str::from_static(Rate::ProducerBytes.key());
        let entity = parts.iter().map(part).collect();
        Record::from(ClientQuotaRecord { entity, key, value, ..Default::default() })
    }

    #[test]
    fn a_client_gets_its_rate_and_a_burst_of_ten_seconds() {
        let image = Image::default().with(&[quota(&[(USER, Some("a"))], 1000.0)]);
        let quotas = ClientQuotas::default();
        let mut now = Instant::from_start(Duration::from_secs(100));
        let charge = |now, amount: i32| {
            quotas
                .wait(&image.client_quotas, ("a", "any"), now, Rate::ProducerBytes, f64::from(amount))
                .as_millis()
        };
        assert_eq!([charge(now, 6000), charge(now, 4000), charge(now, 500)], [0, 0, 500]);
        let (begun, mut sent) = (now, 500);
        while now < begun + Duration::from_secs(100) {
            now = now + Duration::from_millis(charge(now, 700) as u64);
            sent += 700;
        }
        let rate = f64::from(sent) / (now - begun).as_secs_f64();
        assert!((rate - 1000.0).abs() < 10.0, "{rate}");
    }

    #[test]
    fn clients_that_share_a_quota_share_an_account() {
        let image =
            Image::default().with(&[quota(&[(USER, None)], 10.0), quota(&[(CLIENT_ID, Some("c"))], 10.0)]);
        let (quotas, now) = (ClientQuotas::default(), Instant::from_start(Duration::from_secs(100)));
        let wait = |user, client, amount: i32| {
            quotas
                .wait(&image.client_quotas, (user, client), now, Rate::ProducerBytes, f64::from(amount))
                .as_secs()
        };
        // Ten seconds' worth was saved.
        assert_eq!((wait("a", "x", 200), wait("a", "y", 100)), (10, 20), "one user, by two clients");
        assert_eq!(wait("b", "x", 200), 10, "another user");
    }

    #[test]
    fn five_seconds_worth_every_eleven_seconds_never_waits() {
        let image = Image::default().with(&[quota(&[(USER, Some("a"))], 1e6)]);
        let quotas = ClientQuotas::default();
        for n in 0..100 {
            let now = Instant::from_start(Duration::from_secs(100 + 11 * n));
            let wait = quotas.wait(&image.client_quotas, ("a", "any"), now, Rate::ProducerBytes, 5e6);
            assert_eq!(wait, Duration::ZERO, "write {n}");
        }
    }

    #[test]
    fn raising_a_quota_shortens_the_wait_immediately() {
        let limited = |limit| Image::default().with(&[quota(&[(USER, Some("a"))], limit)]);
        let (quotas, now) = (ClientQuotas::default(), Instant::from_start(Duration::from_secs(100)));
        let wait = |limit: f64, amount| {
            quotas
                .wait(&limited(limit).client_quotas, ("a", "any"), now, Rate::ProducerBytes, amount)
                .as_secs()
        };
        assert_eq!(wait(1000.0, 1_010_000.0), 1000);
        assert_eq!((wait(1e6, 0.0), wait(1000.0, 0.0)), (1, 1000), "what is owed stays, and is paid faster");
    }

    #[test]
    fn charges_that_arrive_out_of_order_earn_no_time_twice() {
        let image = Image::default().with(&[quota(&[(USER, Some("a"))], 1000.0)]);
        let quotas = ClientQuotas::default();
        let wait = |seconds, amount| {
            let now = Instant::from_start(Duration::from_secs(seconds));
            quotas.wait(&image.client_quotas, ("a", ""), now, Rate::ProducerBytes, amount).as_secs()
        };
        assert_eq!([wait(101, 15_000.0), wait(100, 0.0), wait(101, 0.0)], [5, 5, 5]);
    }

    #[test]
    fn every_limit_gives_a_valid_throttle_time() {
        for limit in [0.0, f64::MIN_POSITIVE, 1e-9, 1e300, f64::MAX, f64::INFINITY] {
            let image = Image::default().with(&[quota(&[(USER, Some("a"))], limit)]);
            let (quotas, now) = (ClientQuotas::default(), Instant::from_start(Duration::from_secs(100)));
            let wait = quotas.wait(&image.client_quotas, ("a", ""), now, Rate::ProducerBytes, 1e6);
            assert_eq!(wait, if limit < 1.0 { WAIT_MAX } else { Duration::ZERO }, "{limit}");
        }
    }

    #[test]
    fn accounts_are_cleaned_rarely_and_those_in_debt_are_kept() {
        let image = Image::default().with(&[quota(&[(USER, None)], 10.0)]);
        let quotas = ClientQuotas::default();
        let wait = |user: &str, seconds, amount| {
            let now = Instant::from_start(Duration::from_secs(seconds));
            quotas.wait(&image.client_quotas, (user, ""), now, Rate::ProducerBytes, amount).as_secs()
        };
        assert_eq!(wait("debtor", 100, 10_100.0), 1000);
        for n in 0..ACCOUNTS_CLEANED_FROM {
            wait(&format!("user {n}"), 100, 10.0);
        }
        let count = || quotas.balances.lock().accounts.len();
        assert!(count() > ACCOUNTS_CLEANED_FROM, "none is full yet");
        for n in 0..=ACCOUNTS_CLEANED_FROM {
            wait(&format!("later {n}"), 200, 10.0);
        }
        assert!(count() <= ACCOUNTS_CLEANED_FROM + 2, "{}", count());
        assert_eq!(wait("debtor", 200, 0.0), 900);
    }

    #[test]
    fn a_full_account_that_a_connection_has_open_stays_shared() {
        let limits = Image::default().with(&[quota(&[(USER, None)], 10.0)]).client_quotas;
        let (quotas, now) = (ClientQuotas::default(), Instant::from_start(Duration::from_secs(100)));
        let mut known = ClientAccounts::default();
        let open = quotas.accounts(&mut known, &limits, ("a", ""), now, Rate::ProducerBytes);
        for n in 0..=ACCOUNTS_CLEANED_FROM {
            quotas.wait(&limits, (&format!("user {n}"), ""), now, Rate::ProducerBytes, 0.0);
        }
        assert_eq!(quotas.pay_all(open, now, 200.0).as_secs(), 10);
        assert_eq!(quotas.wait(&limits, ("a", ""), now, Rate::ProducerBytes, 0.0).as_secs(), 10);
    }

    #[test]
    fn a_topic_quota_limits_all_producers_together() {
        let topic = |name: Option<&str>, value| quota(&[(metadata::quotas::TOPIC, name)], value);
        let image = Image::default().with(&[topic(Some("orders"), 100.0), topic(None, 1000.0)]);
        let (quotas, now) = (ClientQuotas::default(), Instant::from_start(Duration::from_secs(100)));
        let wait = |topic: &'static str, amount: i32| {
            let topic = Str::from_static(topic);
            let amount = f64::from(amount);
            quotas.wait_for_topic(&image.client_quotas, &topic, now, Rate::ProducerBytes, amount).as_secs()
        };
        assert_eq!((wait("orders", 300), wait("orders", 100)), (2, 3));
        assert_eq!(
            (wait("others", 300), wait("more", 3000)),
            (0, 2),
            "each has the rate of all that are not named"
        );
    }
}
