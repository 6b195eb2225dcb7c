//! Single requests before and after a promotion: sequence gaps, saved records, referrals and members of groups.

use std::collections::BTreeSet;

use admin::groups::offsets;
use admin::mirrors::drill::different_settings;
use admin::mirrors::pair::failover;
use admin::mirrors::saved::{self, Status};
use admin::wait_limit::WaitLimit;
use client::consumer::data_batches;
use client::producer::{NewRecord, Producer, ProducerOptions, TransactionOptions};
use host::sim::CrashKind;
use metadata::pair::calls::{Call, Change, Step, reply_in};
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::ProducerId;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, MetadataRequest, ShareGroupHeartbeatRequest,
    StreamsGroupHeartbeatRequest,
};
use protocol::{ErrorCode, Records, Request, Str};
use tests::sim::Broken;
use wire::client::{Connection, FetchOptions};

use super::faults::Disaster;
use super::operator::Command;
use super::sites::{SECOND, Sites};

const TOPIC: &str = "numbers";
const UNCOPIED: &str = "uncopied";

impl Sites {
    pub(super) fn start_quiet() -> Sites {
        let sites = Sites::start(1, Broken::default());
        sites.life.stop_writers();
        sites
    }

    /// Writes a record whose value is its sequence number, and returns its offset.
    pub(super) fn put(&self, site: usize, topic: &'static str, base_sequence: i32) -> Result<i64, ErrorCode> {
        let options = BatchOptions {
            producer_id: ProducerId(7),
            producer_epoch: 0,
            base_sequence,
            ..Default::default()
        };
        let mut batch = BatchBuilder::new(options);
        batch.append(
            self.world().host().clock().wall_ms(),
            None,
            Some(base_sequence.to_string().as_bytes()),
            &[],
        );
        let records = Records::from(&batch.finish());
        let cluster = self.admin(site).cluster;
        let written = self.run(async move { cluster.produce_batch(&topic.into(), 0, records, -1).await });
        written.map(|it| it.unwrap().base_offset).map_err(|error| error.code().unwrap())
    }

    /// Commits a record in the first cluster, and moves the group `g` behind its marker.
    fn commit_and_consume(&self, value: &'static [u8]) {
        let client = self.admin(0);
        self.run(async move {
            let transaction =
                Some(TransactionOptions { transactional_id: TOPIC.into(), timeout: 10 * SECOND });
            let options = ProducerOptions { transaction, ..Default::default() };
            let mut producer = Producer::new(&client.host, &client.cluster, options).await.unwrap();
            let record = NewRecord {
                timestamp_ms: client.host.clock().wall_ms(),
                key: None,
                value: Some(value),
                headers: &[],
            };
            let ticket = producer.send(&TOPIC.into(), 0, record).await.unwrap();
            producer.commit().await.unwrap();
            let end = ticket.offset().await.unwrap().unwrap() + 2;
            let position = offsets::plain([((TOPIC.into(), 0), end)].into());
            offsets::commit(&client, "g", &position, &client.topic_names().await.unwrap()).await.unwrap();
        });
        self.pass(2 * SECOND);
    }

    fn numbers(&self, site: usize) -> Vec<i32> {
        let cluster = self.admin(site).cluster;
        let options = FetchOptions { read_committed: true, ..Default::default() };
        let batches = self.run(async move {
            let mut all = Vec::new();
            let mut next = Some(0);
            while let Some(offset) = next {
                let fetched = cluster.fetch(&TOPIC.into(), 0, offset, options).await.unwrap();
                let (batches, end) = data_batches(&fetched, true).unwrap();
                all.extend(batches);
                next = end;
            }
            all
        });
        let records = batches.iter().flat_map(|batch| batch.records(1 << 20).unwrap());
        records.map(|it| String::from_utf8_lossy(&it.unwrap().value.unwrap()).parse().unwrap()).collect()
    }

    /// The values of the saved records at the primary.
    fn saved_values(&self) -> BTreeSet<String> {
        let client = self.admin(self.primary());
        self.run(async move {
            let mut reader = saved::Reader::new(&client).await.unwrap();
            let mut values = BTreeSet::new();
            while let Some((_, records)) = reader.next().await.unwrap() {
                let bytes = records.into_iter().filter_map(|saved| saved.record.value);
                values.extend(bytes.map(|value| String::from_utf8_lossy(&value).into_owned()));
            }
            values
        })
    }

    /// Sends a request as a client that is not Weir.
    fn call_at<R: Request + Sync>(&self, address: String, version: i16, request: R) -> R::Response {
        let host = self.world().host();
        self.run(async move {
            let (connection, _) = Connection::open(&host, &address, Default::default(), None).await.unwrap();
            connection.call(version, &request).await.unwrap()
        })
    }

    fn address(&self, site: usize) -> String {
        self.clusters[site].addresses().remove(0).1
    }

    fn coordinator(&self, site: usize, group: &str) -> String {
        let request = FindCoordinatorRequest { key: group.into(), ..Default::default() };
        let found = self.call_at(self.address(site), 3, request);
        format!("{}:{}", found.host, found.port)
    }

    fn heartbeat(&self, address: &str, member_epoch: i32) -> (ErrorCode, i32) {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            member_epoch,
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec![TOPIC.into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let response = self.call_at(address.to_owned(), 1, request);
        (ErrorCode::from_code(response.error_code), response.member_epoch)
    }
}

#[test]
fn a_failover_allows_one_gap_and_the_lost_records_are_replayed_once() {
    let sites = Sites::start_quiet();
    sites.create_topic(TOPIC, 1);
    assert_eq!([0, 1].map(|sequence| sites.put(0, TOPIC, sequence)), [Ok(0), Ok(1)]);
    assert_eq!(sites.put(0, TOPIC, 4), Err(ErrorCode::OutOfOrderSequenceNumber));
    sites.pass(6 * SECOND);
    sites.lose_primary(Disaster::Isolation);
    sites.create_topic(UNCOPIED, 1);
    assert_eq!(sites.put(0, UNCOPIED, 0), Ok(0));
    assert_eq!([2, 3].map(|sequence| sites.put(0, TOPIC, sequence)), [Ok(2), Ok(3)]);

    sites.execute(Command::Failover, None);
    assert_eq!([1, 4, 4].map(|sequence| sites.put(1, TOPIC, sequence)), [Ok(1), Ok(2), Ok(2)]);
    assert_eq!(
        [3, 6].map(|sequence| sites.put(1, TOPIC, sequence)),
        [Err(ErrorCode::OutOfOrderSequenceNumber); 2]
    );

    sites.recover_old_primary(Disaster::Isolation);
    sites.execute(Command::Rejoin, None);
    let client = sites.admin(1);
    sites.run(async move {
        let counts = saved::count(&client).await.unwrap();
        let saved_of = |topic: &str| counts[&((Str::from(topic), 0), Status::Committed)].records;
        assert_eq!([TOPIC, UNCOPIED].map(saved_of), [2, 1]);
        for expected in [2, 0] {
            assert_eq!(
                saved::replay(&client, |origin| origin.topic == TOPIC).await.unwrap().records,
                expected
            );
        }
    });
    sites.pass(3 * SECOND);
    assert_eq!([0, 1].map(|site| sites.numbers(site)), [[0, 1, 4, 2, 3]; 2]);
    assert_eq!(sites.finish().broken, Vec::<String>::new());
}

#[test]
fn the_old_primary_refers_clients_and_members_of_all_types_join_again() {
    let sites = Sites::start_quiet();
    let old = sites.coordinator(0, "g");
    let (error, epoch) = sites.heartbeat(&old, 0);
    assert_eq!(error, ErrorCode::None);
    assert_eq!(sites.heartbeat(&sites.coordinator(1, "g"), 0).0, ErrorCode::CoordinatorNotAvailable);

    sites.execute(Command::Switchover, None);
    sites.pass(SECOND);
    let all = MetadataRequest { topics: None, ..Default::default() };
    let [referred, own] = [0, 1].map(|site| sites.call_at(sites.address(site), 12, all.clone()));
    assert_eq!(
        (referred.cluster_id, referred.brokers, referred.topics),
        (own.cluster_id, own.brokers, own.topics)
    );
    assert_eq!(sites.heartbeat(&old, epoch).0, ErrorCode::NotCoordinator);
    let new = sites.coordinator(0, "g");
    assert_eq!(sites.heartbeat(&new, epoch).0, ErrorCode::UnknownMemberId);
    let share = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch: 3,
        ..Default::default()
    };
    let streams = StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch: 3,
        ..Default::default()
    };
    assert_eq!(sites.call_at(new.clone(), 1, share).error_code, ErrorCode::UnknownMemberId.code());
    assert_eq!(sites.call_at(new, 0, streams).error_code, ErrorCode::UnknownMemberId.code());

    sites.execute(Command::Switchover, None);
    sites.pass(SECOND);
    assert_eq!(sites.heartbeat(&old, epoch).0, ErrorCode::UnknownMemberId, "its session has ended");
    assert_eq!(sites.finish().broken, Vec::<String>::new());
}

#[test]
fn a_cut_saves_the_later_transactions_and_moves_groups_back() {
    let sites = Sites::start_quiet();
    sites.create_topic(TOPIC, 1);
    sites.commit_and_consume(b"1");
    let point_ms = Some(sites.world().host().clock().wall_ms() - 1000);
    sites.commit_and_consume(b"2");
    sites.commit_and_consume(b"3");
    sites.pass(5 * SECOND);
    sites.lose_primary(Disaster::PowerLoss);

    let begin = Change::of(&sites.states()[1], Step::BeginPromotion { point_ms, cuts: true });
    reply_in(&sites.call_at(sites.address(1), 0, Call::Change(Box::new(begin)).request())).unwrap();
    sites.execute(Command::Failover, None);
    assert_eq!(sites.numbers(1), [1]);
    assert_eq!(Vec::from_iter(sites.saved_values()), ["2", "3"]);
    let client = sites.admin(1);
    let committed = sites.run(async move { offsets::committed(&client, "g").await }).unwrap();
    assert_eq!(Vec::from_iter(committed.into_values()), [3]);
}

#[test]
fn a_repeated_fail_over_reports_the_loss_again() {
    let sites = Sites::start_quiet();
    sites.lose_primary(Disaster::PowerLoss);
    let begin = Change::of(&sites.states()[1], Step::BeginPromotion { point_ms: None, cuts: false });
    reply_in(&sites.call_at(sites.address(1), 0, Call::Change(Box::new(begin)).request())).unwrap();
    let (client, options) = (sites.admin(1), sites.options.clone());
    let limit = WaitLimit { timeout: None };
    let notes = sites.run(async move { Box::pin(failover(&client, limit, &options)).await }).unwrap().notes;
    assert!(notes.iter().any(|note| note.starts_with("known loss")), "{notes:?}");
}

#[test]
fn settings_do_not_count_as_equal_if_the_drill_cannot_compare_them() {
    let sites = Sites::start_quiet();
    let differences = |site| {
        let client = sites.admin(site);
        sites.run(async move { different_settings(&client).await.map_err(String::from) })
    };
    assert_eq!(differences(1), Ok(Vec::new()));
    assert!(differences(0).unwrap_err().contains("a drill runs at a standby"));
    let primary = &sites.clusters[0];
    primary.machines().for_each(|(id, _)| primary.crash(*id, CrashKind::Power));
    assert!(differences(1).unwrap_err().contains("cannot compare the settings"));
}
