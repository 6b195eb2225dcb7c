//! The signed request with which a client of Amazon MSK authenticates.

use std::collections::BTreeMap;

use sigv4::{canonical_request, escape};

pub(crate) const IAM_MECHANISM: &str = "AWS_MSK_IAM";
pub(crate) const IAM_VERSION: &str = "2020_10_22";
pub(crate) const IAM_SERVICE: &str = "kafka-cluster";
pub(crate) const IAM_ACTION: &str = "kafka-cluster:Connect";
pub(crate) const IAM_EXPIRY_SECONDS_MAX: i64 = 900;

/// The canonical request of an IAM authentication. The names of `fields` are in lower case.
pub(crate) fn connect_request(fields: &BTreeMap<String, String>) -> String {
    let signed = "Action X-Amz-Algorithm X-Amz-Credential X-Amz-Date X-Amz-Expires X-Amz-Security-Token X-Amz-SignedHeaders";
    let pair = |name: &str| {
        fields
            .get(&name.to_ascii_lowercase())
            .filter(|it| !it.is_empty())
            .map(|value| format!("{name}={}", escape(value)))
    };
    let query: Vec<String> = signed.split(' ').filter_map(pair).collect();
    let host = fields.get("host").cloned().unwrap_or_default();
    canonical_request("GET", "/", &query.join("&"), &[("host", host)], b"")
}
