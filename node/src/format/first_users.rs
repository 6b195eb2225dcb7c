//! Parses `--add-scram` in Kafka's syntax. Nodes that authenticate with SCRAM need a user before the cluster is
//! running.
//!
//!     SCRAM-SHA-512=[name=admin,password=s3cret]     also iterations=, salt=, saltedpassword= (both in base64)

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use controller::decide::scram_record;
use host::Host;
use metadata::Record;
use protocol::Str;
use protocol::scram::ScramMechanism;
use wire::{new_salt, salted_password, scram_credential};

use crate::format::FormatError;

/// Parses one `--add-scram` value into a metadata record.
pub(super) fn record(host: &Host, text: &str) -> Result<Record, FormatError> {
    let wrong = FormatError::ScramUser;
    let (mechanism, rest) = text.trim().split_once('=').ok_or_else(|| wrong("the mechanism is missing"))?;
    let mechanism = ScramMechanism::from_name(mechanism);
    let mechanism = mechanism.ok_or_else(|| wrong("the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512"))?;
    let inner = rest.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let inner = inner.ok_or_else(|| wrong("the fields must be in square brackets"))?;
    let mut fields = BTreeMap::new();
    for field in inner.split(',') {
        let (name, value) = field.split_once('=').ok_or_else(|| wrong("each field must be name=value"))?;
        fields.insert(name.trim(), value.trim_matches('"'));
    }
    let user =
        *fields.get("name").filter(|name| !name.is_empty()).ok_or_else(|| wrong("the user has no name"))?;
    let bytes = |name: &str| {
        let decoded = fields.get(name).map(|text| STANDARD.decode(text));
        decoded.transpose().map_err(|_| wrong("salt and saltedpassword must be base64"))
    };
    let iterations = fields.get("iterations").map_or(Ok(ScramMechanism::ITERATIONS_MIN), |text| text.parse());
    let iterations = iterations.ok().filter(|count| *count >= ScramMechanism::ITERATIONS_MIN);
    let iterations = iterations.ok_or_else(|| wrong("iterations must be 4096 or more"))?;
    let count = NonZeroU32::new(iterations.cast_unsigned()).expect("it is not 0");
    let salt = bytes("salt")?.map_or_else(|| new_salt(host), Bytes::from);
    let salted = match (fields.get("password"), bytes("saltedpassword")?) {
        (Some(password), None) => salted_password(mechanism, password, &salt, count),
        (None, Some(salted)) => salted,
        _ => return Err(wrong("exactly one of password and saltedpassword is required")),
    };
    let credential = scram_credential(mechanism, &salted, salt, iterations);
    Ok(Record::from(scram_record(&Str::from(user), mechanism, &credential)))
}

/// The record of a user with a new salt. None for a mechanism other than SCRAM.
pub(super) fn of_password(host: &Host, mechanism: &str, user: &str, password: &str) -> Option<Record> {
    let (mechanism, iterations) = (ScramMechanism::from_name(mechanism)?, ScramMechanism::ITERATIONS_MIN);
    let salt = new_salt(host);
    let salted = salted_password(mechanism, password, &salt, NonZeroU32::new(iterations.cast_unsigned())?);
    let credential = scram_credential(mechanism, &salted, salt, iterations);
    Some(Record::from(scram_record(&Str::from(user), mechanism, &credential)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_read_as_kafkas_tool_reads_them() {
        let host = host::sim::World::new(1).host();
        let read = record(&host, "SCRAM-SHA-256=[name=alice,password=\"a=b\"]").expect("read");
        let Record::UserScramCredential(user) = read else { panic!("{read:?}") };
        assert_eq!((user.name.as_str(), user.mechanism, user.iterations), ("alice", 1, 4096));
        let salted =
            salted_password(ScramMechanism::Sha256, "a=b", &user.salt, NonZeroU32::new(4096).expect("not 0"));
        let expected = scram_credential(ScramMechanism::Sha256, &salted, user.salt.clone(), 4096);
        assert_eq!(user.stored_key, expected.stored_key);
        for bad in [
            "PLAIN=[name=a,password=b]",
            "SCRAM-SHA-256=name=a",
            "SCRAM-SHA-256=[name=a]",
            "SCRAM-SHA-256=[password=s3cret]",
        ] {
            let why = record(&host, bad).expect_err(bad);
            assert!(!why.to_string().contains("s3cret"), "{why}");
        }
    }
}
