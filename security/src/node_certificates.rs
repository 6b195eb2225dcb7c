//! A node's certificates and their expiry times, for metrics, the log and `weir server --check`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::{Host, Instant, Mutex};
use wire::client::ClientSecurity;
use wire::{CertificateEnd, LiveSecurity};

use crate::audit::in_utc;

/// How long before a certificate expires the warnings start.
const NOTICE_MS: i64 = 30 * DAY_MS;
const DAY_MS: i64 = 24 * 3_600_000;
/// The interval between warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// The certificates that a node currently uses. Clones share the state.
#[derive(Clone, Default)]
pub struct NodeCertificates(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    users: Vec<(String, User)>,
    warned_at: Option<Instant>,
}

/// A component that uses certificates.
enum User {
    Listener(LiveSecurity),
    /// Outgoing connections to the same listener on other nodes.
    Link(ClientSecurity),
}

/// A certificate of a listener, or of outgoing connections to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCertificate {
    pub listener: String,
    pub end: CertificateEnd,
}

impl std::fmt::Debug for NodeCertificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "NodeCertificates({})", self.0.lock().users.len())
    }
}

impl NodeCertificates {
    pub(crate) fn add_listener(&self, name: &str, security: &LiveSecurity) {
        self.0.lock().users.push((name.to_owned(), User::Listener(security.clone())));
    }

    pub(crate) fn add_link(&self, listener: &str, security: &ClientSecurity) {
        self.0.lock().users.push((listener.to_owned(), User::Link(security.clone())));
    }

    /// Lists each listener's certificates, one per subject. Of several trusted certificates, the last to expire is
    /// listed, because it replaces the others. Of the node's own, the first to expire is listed.
    pub fn now(&self) -> Vec<NodeCertificate> {
        let mut found: BTreeMap<(String, bool, String), i64> = BTreeMap::new();
        for (listener, user) in &self.0.lock().users {
            let ends = match user {
                User::Listener(security) => security.certificate_ends(),
                User::Link(security) => security.certificate_ends(),
            };
            for CertificateEnd { is_own, subject, not_after_ms } in ends.iter().cloned() {
                let known = found.entry((listener.clone(), is_own, subject)).or_insert(not_after_ms);
                *known = if is_own { not_after_ms.min(*known) } else { not_after_ms.max(*known) };
            }
        }
        let certificate = |((listener, is_own, subject), not_after_ms)| NodeCertificate {
            listener,
            end: CertificateEnd { is_own, subject, not_after_ms },
        };
        found.into_iter().map(certificate).collect()
    }

    /// Logs the certificates that expire within 30 days, at most once a day.
    pub(crate) fn warn_of_expiry(&self, host: &Host) {
        let now = host.clock().now();
        let is_due = |warned_at: Instant| now.saturating_since(warned_at) >= WARNING_INTERVAL;
        if !self.0.lock().warned_at.is_none_or(is_due) {
            return;
        }
        self.0.lock().warned_at = Some(now);
        for certificate in self.now() {
            certificate
                .notice(host.clock().wall_ms())
                .into_iter()
                .for_each(|notice| tracing::warn!("{notice}"));
        }
    }
}

impl NodeCertificate {
    /// A warning if the certificate expires soon or has expired.
    pub fn notice(&self, now_ms: i64) -> Option<String> {
        let NodeCertificate { listener, end: CertificateEnd { is_own, subject, not_after_ms } } = self;
        let store = if *is_own { "keystore" } else { "truststore" };
        let until = in_utc(*not_after_ms);
        let which = format!("{subject} in the {store} of listener {listener}");
        match not_after_ms - now_ms {
            ..=0 => Some(format!("certificate expired: {which} was valid until {until}")),
            1..=NOTICE_MS => Some(format!("certificate expires soon: {which} is valid until {until}")),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_reported_a_month_before_it_expires() {
        let certificate = NodeCertificate {
            listener: "SSL".to_owned(),
            end: CertificateEnd { is_own: true, subject: "CN=node".to_owned(), not_after_ms: 100 * DAY_MS },
        };
        assert_eq!(certificate.notice(69 * DAY_MS), None);
        let soon = certificate.notice(90 * DAY_MS).expect("ten days are few");
        assert!(soon.starts_with("certificate expires soon: ") && soon.contains("CN=node"), "{soon}");
        assert!(soon.contains("1970-04-11"), "{soon}");
        let late = certificate.notice(100 * DAY_MS).expect("it is over");
        assert!(
            late.starts_with("certificate expired: ") && late.contains("keystore of listener SSL"),
            "{late}"
        );
    }
}
