//! Sequence numbers, in the layout of AWS: 47 hexadecimal digits, printed as 56 decimal digits.
//!
//! ```text
//! 2 | generation (9) | last digit of the shard | position (16) | 00 | tag of the stream (9) | shard (8) | 2
//! ```

use super::{Shard, ShardMap};

/// The largest prime that fits nine digits.
pub(super) const TAG_MODULUS: u64 = (1 << 36) - 5;
/// AWS still accepts the short numbers of its first years, such as 0.
const OLDEST_LAYOUT_END: u128 = 1 << 124;
const DIGITS: usize = 56;
const DIGITS_PER_STEP: usize = 8;
const STEP: u64 = 100_000_000;

/// The most significant part comes first.
type Limbs = [u32; 6];

/// A record, or the gap before it. A reader that starts at a gap or after it gets the same records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position(u64);

impl Position {
    pub fn of_record(offset: i64) -> Position {
        Position(offset.unsigned_abs() << 1 | 1)
    }

    pub fn before(offset: i64) -> Position {
        Position(offset.unsigned_abs() << 1)
    }

    pub fn offset_at(self) -> i64 {
        (self.0 / 2) as i64
    }

    pub fn offset_after(self) -> i64 {
        self.offset_at().saturating_add((self.0 % 2) as i64)
    }
}

fn limbs_of(sequence_number: &str) -> Option<Limbs> {
    let mut limbs = Limbs::default();
    for digit in Some(sequence_number).filter(|it| it.len() == DIGITS)?.chars() {
        let mut carry = u64::from(digit.to_digit(10)?);
        for limb in limbs.iter_mut().rev() {
            carry += u64::from(*limb) * 10;
            (*limb, carry) = (carry as u32, carry >> 32);
        }
    }
    Some(limbs)
}

impl ShardMap {
    fn limbs(&self, shard: i32, generation: i64, Position(position): Position) -> Limbs {
        let (shard, generation) = (u64::from(shard.unsigned_abs()), generation.unsigned_abs() % (1 << 36));
        let high = 2 << 56 | generation << 20 | (shard % 16) << 16 | position >> 48;
        let words = [high, position << 16 | self.tag >> 28, self.tag << 36 | shard << 4 | 2];
        std::array::from_fn(|at| (words[at / 2] >> (32 * (1 - at % 2))) as u32)
    }

    #[inline]
    pub fn sequence_number(&self, shard: &Shard, position: Position) -> String {
        let (mut limbs, mut digits) = (self.limbs(shard.number, shard.generation, position), vec![0; DIGITS]);
        for group in digits.rchunks_mut(DIGITS_PER_STEP) {
            let mut rest = 0;
            for limb in &mut limbs {
                let value = rest << 32 | u64::from(*limb);
                (*limb, rest) = ((value / STEP) as u32, value % STEP);
            }
            for digit in group.iter_mut().rev() {
                (*digit, rest) = (b'0' + (rest % 10) as u8, rest / 10);
            }
        }
        String::from_utf8(digits).expect("they are digits")
    }

    /// Whether this stream, or one on AWS, can have issued the number. AWS has a time in the place of the tag.
    pub fn is_possible_number(&self, sequence_number: &str, now_ms: i64) -> bool {
        let Some(limbs) = limbs_of(sequence_number) else {
            return sequence_number.parse::<u128>().is_ok_and(|it| it < OLDEST_LAYOUT_END);
        };
        let tag = u64::from(limbs[3] & 0xff) << 28 | u64::from(limbs[4]) >> 4;
        let has_version = limbs[0] >> 24 == 2 && matches!(limbs[5] & 0xf, 1 | 2);
        let has_negative_part = limbs[1] & 0x8000 != 0 || limbs[4] & 0x8 != 0;
        has_version && !has_negative_part && (tag == self.tag || tag <= now_ms.unsigned_abs() / 1000)
    }

    /// None for a number of another shard or stream.
    pub fn position_of(&self, shard: &Shard, sequence_number: &str) -> Option<Position> {
        let limbs = limbs_of(sequence_number)?;
        let position =
            Position(u64::from(limbs[1]) << 48 | u64::from(limbs[2]) << 16 | u64::from(limbs[3]) >> 16);
        // A new stream has the generation 0 for a moment, until its map is stored.
        let mut generations = [shard.generation]
            .into_iter()
            .chain((shard.parents.is_empty() && position.offset_at() == 0).then_some(0));
        generations
            .any(|generation| self.limbs(shard.number, generation, position) == limbs)
            .then_some(position)
    }
}
