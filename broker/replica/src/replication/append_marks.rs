//! Weir's own Fetch field, in which leaders send append times to followers. Each mark is three numbers:
//!
//! ```text
//!   offset, 0, ms     from this offset on, appended this long after the batch's timestamp
//!   offset, 1, ms     appended at this time
//! ```

use protocol::ids::Offset;
use storage::{AppendMark, AppendTime};

const AFTER: i64 = 0;
const AT: i64 = 1;

pub fn write(marks: &[AppendMark]) -> Vec<i64> {
    let numbers = |mark: &AppendMark| match mark.time {
        AppendTime::After { ms } => [mark.from.0, AFTER, ms],
        AppendTime::At { ms } => [mark.from.0, AT, ms],
    };
    marks.iter().flat_map(numbers).collect()
}

/// Ignores kinds of marks that a later release may add.
pub fn read(numbers: &[i64]) -> Vec<AppendMark> {
    let mark = |numbers: &[i64; 3]| {
        let time = match numbers[1] {
            AFTER => AppendTime::After { ms: numbers[2] },
            AT => AppendTime::At { ms: numbers[2] },
            _ => return None,
        };
        Some(AppendMark { from: Offset(numbers[0]), time })
    };
    numbers.as_chunks::<3>().0.iter().filter_map(mark).collect()
}
