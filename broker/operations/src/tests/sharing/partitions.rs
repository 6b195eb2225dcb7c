//! Tests that the partitions of one fetch do not harm each other.

use super::*;

/// A member of `t` and of a new topic `u`.
async fn member_of_two(share: &Share) -> Member {
    let topic_id = share.rig.topic("u", &[1], &[]).await;
    share.rig.broker.share_state.initialize(&ShareKey { topic_id, ..share.key("g") }, 1, -1).await.unwrap();
    let mut member = share.member("a").await;
    let second = share_fetch_request::FetchTopic { topic_id, ..member.request.topics[0].clone() };
    member.request.topics.push(second);
    member
}

#[test]
fn a_record_that_may_be_poison_is_alone_in_its_response() {
    with_share(&[], &[], async |share: Share| {
        let mut a = member_of_two(&share).await;
        share.produce(1).await;
        share.rig.produce("u", 1, batch(&["healthy"]).to_bytes()).await;
        for count in 1..=3 {
            assert_eq!(a.fetch().await, [(0, 0, count), (0, 0, count)]);
            share.rig.sleep(31).await;
        }
        for count in 4..=5 {
            assert_eq!([a.fetch().await, a.fetch().await], [[(0, 0, count)]; 2]);
            share.rig.sleep(31).await;
        }
    });
}

#[test]
fn a_record_that_may_be_poison_does_not_join_new_records_of_another_partition() {
    for has_other_order in [false, true] {
        with_share(&[], &[], async move |share: Share| {
            let mut a = member_of_two(&share).await;
            share.produce(1).await;
            for _ in 0..3 {
                a.fetch().await;
                share.rig.sleep(31).await;
            }
            if has_other_order {
                a.acknowledge(0, 0, &[Accept]).await;
            }
            share.rig.produce("u", 1, batch(&["healthy"]).to_bytes()).await;
            let mut responses = [a.fetch().await, a.fetch().await];
            responses.sort();
            assert_eq!(responses, [[(0, 0, 1)], [(0, 0, 4)]]);
        });
    }
}
