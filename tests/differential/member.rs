//! Tracks what a client of a share group or streams group remembers between its requests.
//!
//! Every connection of a scenario is one member. Its steps can use `$member` (the name of the connection),
//! `$member_epoch`, `$session_epoch`, and the assigned tasks `$active`, `$standby` and `$warmup`.

use protocol::ApiKey;
use serde_json::{Value as Json, json};

use crate::differential::text::Names;

/// The name in a scenario, and the field of a heartbeat response that updates it.
const FROM_HEARTBEAT: [(&str, &str); 4] = [
    ("member_epoch", "memberEpoch"),
    ("active", "activeTasks"),
    ("standby", "standbyTasks"),
    ("warmup", "warmupTasks"),
];

pub struct Member {
    pub names: Names,
    last_request: Json,
}

impl Member {
    pub fn new(id: &str) -> Member {
        let names = json!({
            "member": id, "member_epoch": 0, "session_epoch": 0, "active": [], "standby": [], "warmup": [],
        });
        Member { names: serde_json::from_value(names).expect("it is an object"), last_request: Json::Null }
    }

    pub fn sent(&mut self, request: &Json) {
        self.last_request = request.clone();
    }

    /// A share fetch with a wait time is repeated until it returns records or an error, as a client would do. Kafka
    /// sometimes returns nothing although records are available.
    pub fn fetches_again(&self, key: ApiKey, response: &Json) -> bool {
        let topics = response["responses"].as_array().into_iter().flatten();
        let mut partitions = topics.filter_map(|topic| topic["partitions"].as_array()).flatten();
        key == ApiKey::ShareFetch
            && self.last_request["maxWaitMs"].as_i64() > Some(0)
            && response["errorCode"] == 0
            && partitions.all(|one| one["errorCode"] == 0 && one["acquiredRecords"] == json!([]))
    }

    pub fn received(&mut self, key: ApiKey, response: &Json) {
        match key {
            _ if response["errorCode"] != 0 => {}
            ApiKey::ShareFetch | ApiKey::ShareAcknowledge => {
                let sent = self.last_request["shareSessionEpoch"].as_i64().unwrap_or(0);
                self.names.insert("session_epoch".to_owned(), json!(sent + 1));
            }
            ApiKey::ShareGroupHeartbeat | ApiKey::StreamsGroupHeartbeat => {
                let present = FROM_HEARTBEAT.iter().filter(|(_, field)| !response[field].is_null());
                self.names.extend(present.map(|(name, field)| ((*name).to_owned(), response[field].clone())));
            }
            _ => {}
        }
    }
}
