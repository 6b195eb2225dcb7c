//! The id of a cluster.

use std::fmt;

use crate::text_file::trim;
use crate::{Str, Uuid};

/// An arbitrary string. `weir storage random-uuid` and Kafka's tools generate 22 characters that encode 128 bits.
///
/// The last character has four unused bits, so several strings encode the same 128 bits. The string is kept unchanged,
/// because clients compare strings. Strings with the same bits identify the same cluster, because a node may have been
/// formatted with one and configured with the other.
#[derive(Clone, Debug, Default)]
pub struct ClusterId(Str);

impl ClusterId {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn text(&self) -> Str {
        self.0.clone()
    }

    /// The 128 bits that the id encodes, if it has that form.
    pub fn uuid(&self) -> Option<Uuid> {
        self.0.parse().ok()
    }

    /// Whether `other` names this cluster.
    pub fn is(&self, other: &str) -> bool {
        *self.0 == *other || self.uuid().is_some_and(|id| other.parse() == Ok(id))
    }
}

impl PartialEq for ClusterId {
    fn eq(&self, other: &ClusterId) -> bool {
        self.is(other.as_str())
    }
}

impl Eq for ClusterId {}

impl From<&str> for ClusterId {
    fn from(text: &str) -> ClusterId {
        ClusterId(Str::from(trim(text)))
    }
}

impl From<Uuid> for ClusterId {
    fn from(id: Uuid) -> ClusterId {
        ClusterId(Str::from(id.to_string()))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_id_keeps_its_text_and_is_compared_by_its_bits() {
        // Kafka's tool encoded this from 16 letters; the last character has unused bits.
        let given = ClusterId::from("MkU3OEVBNTcwNTJENDM2Qk");
        assert_eq!(given.to_string(), "MkU3OEVBNTcwNTJENDM2Qk");
        assert_eq!(given, ClusterId::from("MkU3OEVBNTcwNTJENDM2Qg"));
        assert_ne!(given, ClusterId::from("MkU3OEVBNTcwNTJENDM2Qw"));
        let free = ClusterId::from("my cluster");
        assert!(free.is("my cluster") && !free.is("my Cluster") && free.uuid().is_none());
        assert_eq!(ClusterId::from(Uuid(77)).uuid(), Some(Uuid(77)));
    }
}
