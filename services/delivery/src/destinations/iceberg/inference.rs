//! Decides for how long a later value may change the type that the first values have given a column.

use iceberg::{GuessedColumn, Guesses};
use rows::{Columns, NAME_BYTES_MAX};

use crate::batch::Record;

/// A type is final after this many bytes of records, which limits the rewrite that one record can cause.
const GUESS_BYTES_MAX: u64 = 128 << 20;
/// What a smaller record counts as.
const RECORD_BYTES_MIN: usize = 128;

/// The default makes each type final at once.
#[derive(Default)]
pub(super) struct Inference {
    pub(super) guesses: Guesses,
    may_guess: bool,
    /// The paths of the columns that cannot be replaced, apart from the key.
    pinned: Vec<String>,
    first_end: Option<u64>,
}

impl Inference {
    pub(super) fn new(guesses: Guesses, pinned: Vec<String>) -> Inference {
        Inference { guesses, may_guess: true, pinned, first_end: None }
    }

    pub(super) fn has_guesses(&self) -> bool {
        self.first_end.is_some()
    }

    /// Marks the guesses in columns that have none.
    pub(super) fn restore(&mut self, drafts: &mut Columns, key: &[String]) {
        if !self.guesses.columns.is_empty() {
            drafts.review_guesses(|path, _| self.guesses.columns.get(path).map(|it| it.guess));
            self.collect(drafts, key);
        }
    }

    /// Keeps the guesses that are permitted, and makes the other types final. Returns whether the guesses have changed.
    pub(super) fn collect(&mut self, drafts: &mut Columns, key: &[String]) -> bool {
        let earlier = std::mem::take(&mut self.guesses.columns);
        let bytes = self.guesses.total_bytes();
        drafts.review_guesses(|path, guess| {
            let guess = guess.filter(|_| self.may_guess && path.len() <= NAME_BYTES_MAX)?;
            let new = GuessedColumn { guess, end: bytes.saturating_add(GUESS_BYTES_MAX), since: None };
            let column = earlier.get(path).map_or(new, |it| GuessedColumn { guess, ..*it });
            if column.end <= bytes
                || self.pinned.iter().chain(key).any(|it| rows::is_equal_without_case(it, path))
            {
                return None;
            }
            self.guesses.columns.insert(path.to_owned(), column);
            Some(guess)
        });
        self.first_end = self.guesses.columns.values().map(|it| it.end).min();
        self.guesses.columns != earlier
    }

    /// Returns whether a guess has reached its end.
    pub(super) fn count(&mut self, record: &Record) -> bool {
        let Some(end) = self.first_end else { return false };
        self.guesses.added_bytes +=
            record.value.as_ref().map_or(0, |it| it.len()).max(RECORD_BYTES_MIN) as u64;
        end <= self.guesses.total_bytes()
    }
}
