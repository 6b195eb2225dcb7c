//! The position of a reader in each partition, in a form that fits into a URL.

use std::collections::BTreeMap;
use std::fmt;

/// Offsets by partition. Its text lists them in hex, with one dot after each partition: `1f..0.` omits partition 1.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cursor(pub(crate) BTreeMap<i32, i64>);

impl Cursor {
    pub(crate) fn parse(text: &str, partition_count: usize) -> Result<Cursor, String> {
        let parts = (0..).zip(text.split('.')).take(partition_count).filter(|(_, part)| !part.is_empty());
        let offset = |part| i64::from_str_radix(part, 16).ok().filter(|offset| *offset >= 0);
        let offsets: Option<_> = parts.map(|(partition, part)| Some((partition, offset(part)?))).collect();
        offsets.map(Cursor).ok_or_else(|| "The position in this link is invalid.".to_owned())
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let last = self.0.keys().next_back().copied().unwrap_or(-1);
        (0..=last).try_for_each(|partition| match self.0.get(&partition) {
            Some(offset) => write!(f, "{offset:x}."),
            None => f.write_str("."),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_restored_from_its_text() {
        for cursor in [Cursor::default(), Cursor([(1, 0), (3, i64::MAX)].into())] {
            assert_eq!(Cursor::parse(&cursor.to_string(), 4), Ok(cursor));
        }
        assert!(Cursor::parse("1.-1", 4).is_err() && Cursor::parse("x", 4).is_err());
    }
}
