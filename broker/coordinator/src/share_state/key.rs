//! The key of a share-partition, and its text form, which selects the share coordinator.

use std::fmt;

use protocol::{Str, Uuid};

/// One partition as one share group sees it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShareKey {
    pub group_id: Str,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl ShareKey {
    /// Parses `group:topicId:partition`. The group id may contain colons.
    pub fn parse(text: &str) -> Option<ShareKey> {
        let mut parts = text.trim_end_matches(':').rsplitn(3, ':');
        let (partition, topic_id) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let group_id = parts.next().filter(|id| !id.trim().is_empty())?;
        Some(ShareKey { group_id: Str::from(group_id), topic_id, partition })
    }

    /// A copy that does not keep a request or a read buffer in memory.
    pub fn detached(&self) -> ShareKey {
        ShareKey { group_id: self.group_id.detached(), ..*self }
    }
}

impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group_id, self.topic_id, self.partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_needs_a_group_a_topic_id_and_a_partition() {
        let id = "AAAAAAAAAAAAAAAAAAAABw";
        let key = ShareKey::parse(&format!("a:b:{id}:03")).unwrap();
        assert_eq!((&*key.group_id, key.to_string()), ("a:b", format!("a:b:{id}:3")));
        for text in ["", "g:orders:0", &format!("{id}:0"), &format!(" :{id}:0"), &format!("g:{id}:x")] {
            assert_eq!(ShareKey::parse(text), None, "{text}");
        }
    }
}
