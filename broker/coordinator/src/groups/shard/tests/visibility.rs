//! Tests that a subscription by regular expression covers exactly the topics that the member may describe.

use std::net::{IpAddr, Ipv4Addr};

use metadata::acls::{Acl, Acls, Authorizer};
use protocol::access::{Operation as Access, PatternType, Permission, Principal, ResourceType};

use super::consumer::{Client, topics};
use super::*;
use crate::groups::request::ClientRights;
use crate::groups::request::ConsumerHeartbeat;

/// ACLs that allow users to read topics.
fn acls(entries: &[(&str, &str)]) -> Arc<Acls> {
    let entry = |(user, topic): &(&str, &str)| Acl {
        resource_type: ResourceType::Topic.code(),
        resource_name: (*topic).into(),
        pattern_type: PatternType::Literal.code(),
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation: Access::Read.code(),
        permission_type: Permission::Allow.code(),
    };
    Arc::new(Acls::of(entries.iter().map(entry)))
}

fn member(user: &str) -> Client {
    Client { topics: Vec::new(), regex: Some("s[.].*".into()), ..Client::new(user) }
}

/// A cluster with an authorizer, and its current metadata.
struct Cluster {
    bench: Bench,
    topics: Arc<Topics>,
    acls: Arc<Acls>,
}

impl Cluster {
    fn new(names: &[(&str, i32)], entries: &[(&str, &str)]) -> Cluster {
        Cluster { bench: Bench::new(), topics: topics(names), acls: acls(entries) }
    }

    /// Sends a heartbeat. The client's id is also its user name.
    fn send_heartbeat(&mut self, client: &mut Client) {
        let mut image = Image::default();
        (image.topics, image.acls) = (Arc::clone(&self.topics), Arc::clone(&self.acls));
        self.bench.image = Arc::new(image);
        let authorizer = Authorizer::Standard { super_users: Vec::new(), allow_if_no_entry: false };
        let beat = ConsumerHeartbeat {
            request: client.request(),
            version: 1,
            client_id: "client".into(),
            client_host: "/127.0.0.1".into(),
            unique: Uuid(5),
            rights: Some(ClientRights {
                authorizer: Arc::new(authorizer),
                principal: Arc::new(Principal::user(client.id.clone())),
                address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            }),
        };
        let response = self.bench.call(|ticket| GroupOperation::ConsumerHeartbeat(beat, ticket));
        assert!(response.is_ok(), "{response:?}");
        client.handle_response(&response);
    }

    fn converge(&mut self, clients: &mut [&mut Client]) {
        for _ in 0..4 {
            self.bench.pass(5_000);
            clients.iter_mut().for_each(|client| self.send_heartbeat(client));
        }
    }

    fn owned(&self, client: &Client) -> Vec<String> {
        let name = |(id, _): &(Uuid, i32)| self.topics.by_id(*id).expect("it exists").name.to_string();
        let mut names: Vec<String> = client.owned.iter().map(name).collect();
        names.sort();
        names
    }
}

const ALL: [(&str, i32); 3] = [("s.orders", 1), ("s.wages", 1), ("other", 1)];

#[test]
fn an_expression_subscribes_to_topics_that_the_member_may_describe() {
    let mut cluster = Cluster::new(&ALL, &[("bob", "s.orders"), ("bob", "other")]);
    let mut bob = member("bob");
    cluster.send_heartbeat(&mut bob);
    assert_eq!(cluster.owned(&bob), ["s.orders"], "with the first heartbeat");
}

#[test]
fn members_with_one_expression_and_different_rights_get_different_topics() {
    let entries = [("bob", "s.orders"), ("ann", "s.orders"), ("ann", "s.wages")];
    let mut cluster = Cluster::new(&ALL, &entries);
    let (mut ann, mut bob) = (member("ann"), member("bob"));
    cluster.send_heartbeat(&mut bob);
    cluster.converge(&mut [&mut ann, &mut bob]);
    assert_eq!((cluster.owned(&ann), cluster.owned(&bob)), (vec!["s.wages".into()], vec!["s.orders".into()]));
}

#[test]
fn topics_follow_when_rights_change() {
    let mut cluster = Cluster::new(&ALL, &[("bob", "s.orders")]);
    let mut bob = member("bob");
    cluster.converge(&mut [&mut bob]);
    let epoch = bob.epoch;
    for (entries, owned) in [
        (vec![("bob", "s.orders"), ("bob", "s.wages")], vec!["s.orders", "s.wages"]),
        (vec![("bob", "s.wages")], vec!["s.wages"]),
        (vec![], vec![]),
        (vec![("bob", "s.orders")], vec!["s.orders"]),
    ] {
        cluster.acls = acls(&entries);
        cluster.converge(&mut [&mut bob]);
        assert_eq!(cluster.owned(&bob), owned, "{entries:?}");
    }
    assert_eq!(bob.epoch, epoch + 4, "one rebalance for each change");
    cluster.acls = acls(&[("bob", "s.orders"), ("ann", "s.wages")]);
    cluster.converge(&mut [&mut bob]);
    assert_eq!(bob.epoch, epoch + 4, "rights of others change nothing");
}

#[test]
fn a_new_coordinator_exposes_no_topics_before_it_knows_the_principals_of_members() {
    let entries = [("bob", "s.orders"), ("ann", "s.orders"), ("ann", "s.wages"), ("ann", "s.new")];
    let mut cluster = Cluster::new(&ALL, &entries);
    let (mut ann, mut bob) = (member("ann"), member("bob"));
    cluster.converge(&mut [&mut ann, &mut bob]);
    let epoch = bob.epoch;
    cluster.bench.fail_over();
    cluster.converge(&mut [&mut ann, &mut bob]);
    assert_eq!(bob.epoch, epoch, "nothing has changed");
    cluster.bench.fail_over();
    cluster.topics = topics(&[&ALL[..], &[("s.new", 3)]].concat());
    // The other member's heartbeat computes the new target.
    for _ in 0..3 {
        cluster.bench.pass(1_000);
        cluster.send_heartbeat(&mut ann);
        cluster.send_heartbeat(&mut bob);
        assert_eq!(cluster.owned(&bob), ["s.orders"]);
    }
    cluster.converge(&mut [&mut ann, &mut bob]);
    assert_eq!(cluster.owned(&ann), ["s.new", "s.new", "s.new", "s.wages"]);
    assert_eq!(cluster.owned(&bob), ["s.orders"]);
}
