//! The sessions of the console. The cluster metadata stores them, so that a log-in and a log-out apply to all nodes.
//!
//! **Invariant:** only the browser keeps the token. A copy of the metadata is not enough to use or create a session.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use host::Host;
use metadata::{ConfigResource, Configs, Record, ResourceType};
use protocol::Str;
use protocol::messages::ConfigRecord;
use serde::{Deserialize, Serialize};

/// Each session is a config resource of this type, which no request of a client can name.
const KIND: ResourceType = ResourceType::CONSOLE_SESSIONS;
const CONFIG: &str = "session";
/// A further log-in ends the session that would expire first.
const SESSIONS_PER_USER_MAX: usize = 32;
const SESSIONS_MAX: usize = 4096;

/// The value of the session cookie: the time of the log-in, a dot and a random number.
#[derive(Clone, Serialize, Deserialize)]
pub struct SessionToken(pub String);

impl SessionToken {
    pub fn new(host: &Host) -> SessionToken {
        SessionToken(format!("{}.{:032x}", host.clock().wall_ms(), host.entropy().u128()))
    }

    /// The time that the token claims. It is not verified.
    pub fn issued_ms(&self) -> Option<i64> {
        self.0.split_once('.')?.0.parse().ok()
    }

    /// The name under which the session is stored.
    pub fn id(&self) -> String {
        self.digest(b"session id")
    }

    /// A hash that reveals nothing about `data` without the token.
    pub(super) fn digest(&self, data: &[u8]) -> String {
        URL_SAFE_NO_PAD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes()), data))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub user: String,
    pub expires_ms: i64,
    /// Identifies the password of the log-in, so that changing it ends the session. None after single sign-on.
    pub(super) password_digest: Option<String>,
}

impl Session {
    /// The stored session, which may have expired.
    pub fn find(configs: &Configs, id: &str) -> Option<Session> {
        serde_json::from_str(configs.value(&ConfigResource { kind: KIND, name: Str::from(id) }, CONFIG)?).ok()
    }
}

/// A broker's request to store a session, or to delete it.
#[derive(Debug, Serialize, Deserialize)]
pub struct SessionChange {
    pub id: String,
    pub session: Option<Session>,
}

impl SessionChange {
    /// The records for this change. A new session also removes expired and surplus ones.
    pub fn records(&self, configs: &Configs, now_ms: i64) -> Vec<Record> {
        let Some(new) = &self.session else {
            return Session::find(configs, &self.id).map(|_| record(&self.id, None)).into_iter().collect();
        };
        let ids =
            configs.iter().filter(|(resource, _)| resource.kind == KIND).map(|(resource, _)| &resource.name);
        let mut stored: Vec<_> = ids.filter_map(|id| Some((id, Session::find(configs, id)?))).collect();
        stored.sort_by_key(|(_, session)| std::cmp::Reverse(session.expires_ms));
        let mut records = Vec::new();
        let mut kept = 1;
        let mut of_user = 1;
        for (id, session) in stored {
            let is_of_user = session.user == new.user;
            let is_surplus = kept == SESSIONS_MAX || is_of_user && of_user == SESSIONS_PER_USER_MAX;
            if is_surplus || session.expires_ms <= now_ms {
                records.push(record(id, None));
            } else {
                kept += 1;
                of_user += usize::from(is_of_user);
            }
        }
        records.push(record(&self.id, Some(new)));
        records
    }
}

fn record(id: &str, session: Option<&Session>) -> Record {
    let json = |session| serde_json::to_string(session).expect("a session contains only JSON's types");
    Record::from(ConfigRecord {
        resource_type: KIND.0,
        resource_name: Str::from(id),
        name: Str::from_static(CONFIG),
        value: session.map(json).map(Str::from),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use metadata::Image;

    use super::*;

    fn log_in(image: &Image, user: &str, now_ms: i64) -> Image {
        let session = Session { user: user.to_owned(), expires_ms: now_ms + 1000, password_digest: None };
        let change = SessionChange { id: format!("{user}-{now_ms}"), session: Some(session) };
        image.with(&change.records(&image.configs, now_ms))
    }

    #[test]
    fn a_log_in_removes_expired_sessions_and_the_oldest_of_the_same_user() {
        let first = log_in(&Image::default(), "bob", 0);
        let image = (1..=40).fold(first, |image, now_ms| log_in(&image, "ann", now_ms));
        let exist =
            ["bob-0", "ann-8", "ann-9", "ann-40"].map(|id| Session::find(&image.configs, id).is_some());
        assert_eq!(exist, [true, false, true, true]);
        assert_eq!(log_in(&image, "eve", 2000).configs.iter().count(), 1);
    }
}
