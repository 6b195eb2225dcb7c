//! Counts the members of a group that have each topic or protocol.

use std::collections::BTreeMap;

use protocol::Str;

pub(super) fn add<'a>(
    counts: &mut BTreeMap<Str, usize>,
    names: impl IntoIterator<Item = &'a Str>,
    by: isize,
) {
    for name in names {
        let count = counts.entry(name.clone()).or_default();
        *count = count.checked_add_signed(by).expect("a removed member was counted when it was added");
        if *count == 0 {
            counts.remove(name);
        }
    }
}
