//! Limits how often one request describes a group. Without a limit, a small request could copy a large group until the
//! broker runs out of memory.

use std::collections::BTreeMap;

use protocol::{ErrorCode, Str};

/// More than one, because Kafka describes a repeated group again.
const DESCRIPTIONS_MAX: usize = 2;

/// How often a request has named each group.
#[derive(Default)]
pub(super) struct RepeatedGroups(BTreeMap<Str, usize>);

impl RepeatedGroups {
    pub(super) fn check(&mut self, group: &Str) -> Result<(), ErrorCode> {
        let count = self.0.entry(group.clone()).or_default();
        *count += 1;
        if *count > DESCRIPTIONS_MAX { Err(ErrorCode::InvalidRequest) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_described_at_most_twice() {
        let mut repeated = RepeatedGroups::default();
        let results = ["a", "a", "b", "a"].map(|group| repeated.check(&Str::from(group)));
        assert_eq!(results, [Ok(()), Ok(()), Ok(()), Err(ErrorCode::InvalidRequest)]);
    }
}
