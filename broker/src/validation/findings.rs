//! The result of one pass over a batch: invalid records, and ids that the schemas in memory cannot decide.

use protocol::batch::{RecordError, RecordFault};
use protocol::bounds::RECORD_ERRORS_MAX;
use schemas::framing::SchemaId;

/// A pass ends at the next doubt after so many.
const DOUBTS_MAX: usize = 32;
/// Names in a message come from schemas and payloads.
const MESSAGE_BYTES_MAX: usize = 600;

/// An id that is not in memory under its subject, or whose schema is not parsed.
#[derive(Debug)]
pub(super) struct Doubt {
    /// None if the subject depends on the schema.
    pub(super) subject: Option<String>,
    pub(super) id: SchemaId,
    /// Whether its records need another pass with the parsed schema.
    pub(super) needs_schema: bool,
    /// Why its records are invalid, once that is certain.
    pub(super) fault: Option<String>,
}

#[derive(Debug)]
enum Cause {
    Fault(String),
    /// An index into `doubts`.
    Doubt(usize),
}

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The index of each suspect record, with `key` or `value`. Every doubt has its first record here.
    records: Vec<(i32, &'static str, Cause)>,
    pub(super) doubts: Vec<Doubt>,
    /// The remaining records were not checked.
    pub(super) is_cut_short: bool,
}

impl Findings {
    pub(super) fn add_fault(&mut self, index: i32, part: &'static str, mut why: String) {
        why.truncate(why.floor_char_boundary(MESSAGE_BYTES_MAX));
        self.records.push((index, part, Cause::Fault(why)));
        self.is_cut_short |= self.records.len() >= RECORD_ERRORS_MAX;
    }

    pub(super) fn find_doubt(&self, subject: Option<&str>, id: SchemaId) -> Option<usize> {
        self.doubts.iter().position(|doubt| doubt.id == id && doubt.subject.as_deref() == subject)
    }

    pub(super) fn add_doubt(
        &mut self,
        (index, part): (i32, &'static str),
        subject: Option<&str>,
        id: SchemaId,
        needs_schema: bool,
    ) {
        match self.find_doubt(subject, id) {
            Some(at) => {
                self.doubts[at].needs_schema |= needs_schema;
                if self.records.len() < RECORD_ERRORS_MAX {
                    self.records.push((index, part, Cause::Doubt(at)));
                }
            }
            None if self.doubts.len() == DOUBTS_MAX => self.is_cut_short = true,
            None => {
                self.records.push((index, part, Cause::Doubt(self.doubts.len())));
                self.doubts.push(Doubt {
                    subject: subject.map(str::to_owned),
                    id,
                    needs_schema,
                    fault: None,
                });
            }
        }
    }

    /// Whether every record was checked and is valid.
    pub(super) fn is_clean(&self) -> bool {
        !self.is_cut_short && self.records.is_empty()
    }

    /// Whether every record was checked, provided that all doubted ids are registered.
    pub(super) fn is_complete(&self) -> bool {
        !self.is_cut_short && !self.doubts.iter().any(|doubt| doubt.needs_schema)
    }

    /// The records that are certainly invalid, in their order.
    pub(super) fn errors(&self) -> Vec<RecordError> {
        let error = |(index, part, cause): &(i32, &str, Cause)| {
            let why = match cause {
                Cause::Fault(why) => why,
                Cause::Doubt(at) => self.doubts[*at].fault.as_ref()?,
            };
            let why = &why[..why.floor_char_boundary(MESSAGE_BYTES_MAX)];
            let fault = RecordFault::Schema(format!("the {part} of record {index} is invalid: {why}"));
            Some(RecordError { index: *index, fault })
        };
        let mut errors: Vec<RecordError> = self.records.iter().filter_map(error).collect();
        errors.dedup_by_key(|error| error.index);
        errors.truncate(RECORD_ERRORS_MAX);
        errors
    }
}
