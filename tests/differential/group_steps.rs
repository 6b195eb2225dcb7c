//! Generates the steps of share consumers and streams members, so that random requests meet real group states.
//!
//! No step depends on timing: a share fetch follows an append, and a topology needs no new topics.

use serde_json::Value as Json;
use tests::random::Random;

use crate::differential::compare::Difference;

/// Ends the name of a story of a share group or streams group.
pub const SUFFIX: &str = "-in-groups";

/// Returns the lines of a story. The first member uses the connection `first`, and the second has all permissions.
pub fn share(random: &mut Random, first: &str, count: usize) -> String {
    let start = format!(
        "share-alter\nstate-init group=$g-state\nappend\n@b share-fetch\nappend\n@{first} share-fetch\n"
    );
    let steps: Vec<String> = (0..count).map(|_| share_step(random, first)).collect();
    start + &steps.join("\n") + "\nshare-offsets"
}

fn share_step(random: &mut Random, first: &str) -> String {
    let member = random.one_of(&[first, "b"]);
    let from = random.below(8);
    let range = format!("from={from} to={}", from + random.one_of(&[0, 0, 0, 1, 2]));
    let epoch = if random.below(10) == 0 { "99" } else { "$session_epoch" };
    let mut pick = |choices| random.word(choices);
    let session = format!("v={} epoch={epoch}", pick("1 2"));
    match pick("fetch fetch ack ack ack ack ack state") {
        "fetch" => {
            let limit = format!("records={} mode={}", pick("1 2 500"), pick("0 1"));
            format!("append values={}\n@{member} share-fetch {session} {limit}", pick("a a,b"))
        }
        "ack" => {
            let (types, renew) = (pick("0 1 1 1 2 2 2 3 4 1,2 2,1,3"), pick("true false"));
            format!("@{member} ack {session} {range} types={types} renew={renew}")
        }
        _ => {
            let key = format!("group=$g-state leader={}", pick("0 1 1 1"));
            let write = format!("v={} epoch={} {range} state={}", pick("0 1"), pick("0 1 1 1"), pick("0 2"));
            format!("@{member} state-write {key} {write}\n@{member} state-read {key}")
        }
    }
}

/// Whether both systems acquired the same records with the same counts, and only split them into other ranges.
pub fn is_other_split(difference: &Difference) -> bool {
    difference.path.ends_with("acquiredRecords")
        && deliveries(&difference.kafka) == deliveries(&difference.weir)
}

fn deliveries(ranges: &Option<Json>) -> Vec<(i64, i64)> {
    let mut all = Vec::new();
    for range in ranges.iter().filter_map(Json::as_array).flatten() {
        let number = |name: &str| range[name].as_i64().expect("the field is a number");
        all.extend(
            (number("firstOffset")..=number("lastOffset")).map(|offset| (offset, number("deliveryCount"))),
        );
    }
    all
}

/// Like `share`. The topology has one task, so that the assignors rarely have a choice.
pub fn streams(random: &mut Random, first: &str, count: usize) -> String {
    let steps: Vec<String> = (0..count).map(|_| streams_step(random, first)).collect();
    format!("@{first} streams-join\n{}\nstreams-describe\noffsets", steps.join("\n"))
}

fn streams_step(random: &mut Random, first: &str) -> String {
    let (member, instance) = random.one_of(&[(first, "null"), ("b", "i")]);
    let mut pick = |choices| random.word(choices);
    let common = format!("v={} instance={instance}", pick("0 1"));
    let epoch = pick("$member_epoch $member_epoch $member_epoch add($member_epoch,-1) add($member_epoch,1)");
    let step = match pick("join join heartbeat heartbeat heartbeat heartbeat leave commit describe") {
        // Only Weir lets a static member join again before it has left. A scenario shows that.
        "join" => format!(
            "streams-heartbeat {common} epoch=-2\n@{member} streams-join {common} rack={}",
            pick("null r1")
        ),
        "heartbeat" => {
            let active = pick("$active $active $active $active null [{subtopologyId:s0,partitions:[1]}]");
            let more = pick(
                "rackId:null rackId:null rackId:r2 clientTags:[{key:k,value:v}] shutdownApplication:true",
            );
            format!("streams-heartbeat {common} epoch={epoch} active={active} more={more}")
        }
        "leave" => format!("streams-heartbeat {common} epoch={}", pick("-1 -1 -2")),
        "commit" => format!("commit-as-member epoch={epoch} offset={}", pick("1 2 3")),
        _ => format!("streams-describe v={}", pick("0 1")),
    };
    format!("@{member} {step}")
}
