//! Tests how Fetch interacts with client quotas.

use ::metadata::Record;
use protocol::messages::ClientQuotaRecord;
use protocol::messages::client_quota_record::EntityData;

use super::metrics::scrape;
use super::*;

#[test]
fn a_consumer_with_a_quota_receives_only_whole_batches() {
    with_broker(&[], async |rig: Rig| {
        let entity =
            vec![EntityData { entity_type: Str::from("user"), entity_name: None, ..Default::default() }];
        let key = Str::from("consumer_byte_rate");
        rig.controller.append(vec![Record::from(ClientQuotaRecord {
            entity,
            key,
            value: 2500.0,
            ..Default::default()
        })]);
        rig.topic("t", &[1], &[]).await;
        let bytes = batch(&["x".repeat(1000).as_str()]).to_bytes();
        for _ in 0..3 {
            assert_eq!(rig.produce("t", 1, bytes.clone()).await.error_code, 0);
        }
        let (request, began) = (fetch_request("t", 0), rig.host.clock().now());
        let data = rig.fetch(&FetchRequest { min_bytes: 2500, max_wait_ms: 5000, ..request }).await;
        assert!(
            rig.host.clock().now() - began < Duration::from_secs(5),
            "the omitted batch counts for min_bytes"
        );
        assert_eq!(data.records.unwrap().to_bytes().unwrap().len(), 2 * bytes.len());
    });
}

/// Followers are exempt from `request_percentage`. Simulated requests take no time, so the test reads the connection's
/// role from the request metrics.
#[test]
fn a_rejected_fetch_with_a_replica_id_does_not_make_the_client_a_follower() {
    const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    for (user, is_follower) in [("User:other", false), ("User:ANONYMOUS", true)] {
        with_broker(
            &[("authorizer.class.name", AUTHORIZER), ("super.users", user)],
            async move |rig: Rig| {
                rig.topic("t", &[1], &[]).await;
                let request = FetchRequest { replica_id: 2, ..fetch_request("t", 0) };
                rig.call(12, &request).await;
                rig.host.clock().sleep(Duration::from_millis(10)).await;
                let (text, _) = scrape(&rig.broker).await;
                assert_eq!(text.contains("request=\"FetchFollower\""), is_follower, "{user}");
            },
        );
    }
}
