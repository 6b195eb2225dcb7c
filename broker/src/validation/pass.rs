//! One pass over a batch, which checks its records against the schemas in memory. It never waits.

use std::sync::Arc;

use bytes::Bytes;
use host::{Clock, Instant};
use protocol::batch::{self, AppendError, AppendRules, Batch};
use schemas::Schema;
use schemas::framing::{Framed, KEY_HEADER, SchemaId, VALUE_HEADER};
use settings::validation::{Part, Subject, Validation};

use super::findings::Findings;
use super::source::SchemaSource;

const HEADERS: [&[u8]; 2] = [KEY_HEADER.as_bytes(), VALUE_HEADER.as_bytes()];
/// The ids for which a pass remembers its look-up.
const KNOWN_IDS_MAX: usize = 64;
/// A pass reads the clock after it has checked payloads of this size. Each payload counts `PAYLOAD_BYTES_MIN` more.
const BYTES_PER_CLOCK_READ: usize = 64 << 10;
const PAYLOAD_BYTES_MIN: usize = 1 << 10;

#[derive(Debug, thiserror::Error)]
enum RecordFault {
    #[error(transparent)]
    Framing(#[from] schemas::framing::FramingError),
    #[error("its subject name strategy needs the name of a record type, but schema {0} gives none")]
    NoRecordName(SchemaId),
    #[error("it does not match schema {id}: {error}")]
    Payload { id: SchemaId, error: schemas::PayloadError },
}

/// A schema that was loaded for a batch. The registry's cache may drop it before the next pass.
#[derive(Clone)]
pub(super) struct Loaded {
    pub(super) subject: Option<String>,
    pub(super) id: SchemaId,
    pub(super) schema: Arc<Schema>,
}

/// The input of a pass.
pub(super) struct Pass<'a> {
    pub(super) source: &'a dyn SchemaSource,
    pub(super) loaded: &'a [Loaded],
    /// Payloads are not checked after this time. Without one, the pass ends at the first JSON payload that is invalid,
    /// or whose check takes much longer than reading it.
    pub(super) deadline: Option<(&'a Clock, Instant)>,
}

impl Pass<'_> {
    /// Returns the batch to append if nothing was found.
    pub(super) fn run(
        self,
        validation: &Validation,
        records: &Bytes,
        rules: &AppendRules,
    ) -> Result<(Batch, Findings), AppendError> {
        let revision = self.source.revision();
        let mut progress = Progress { pass: self, findings: Findings::default(), checked_bytes: 0 };
        let mut keys = validation.key.as_ref().map(|part| PartState::new(part, revision));
        let mut values = validation.value.as_ref().map(|part| PartState::new(part, revision));
        let batch = batch::validate_and_inspect(
            records,
            rules,
            HEADERS,
            #[inline(always)]
            |record| {
                progress.visit(&mut keys, record.index, record.key, record.headers[0]);
                progress.visit(&mut values, record.index, record.value, record.headers[1]);
            },
        )?;
        Ok((batch, progress.findings))
    }
}

/// What a pass has learned about keys, or about values.
struct PartState<'a> {
    part: &'a Part,
    /// That of the registry when the pass began.
    revision: u64,
    /// The latest id that needs no further check, as it appears in front of the data and in a header.
    accepted_prefix: Option<[u8; 5]>,
    accepted_header: Option<[u8; 17]>,
    known: Vec<Known>,
}

/// A registered id.
struct Known {
    id: SchemaId,
    /// None if the id alone decides.
    schema: Option<Arc<Schema>>,
    /// The latest record type under whose subject the id was found.
    record_name: Option<String>,
}

impl<'a> PartState<'a> {
    fn new(part: &'a Part, revision: u64) -> PartState<'a> {
        let accepted_prefix =
            part.last_id.get(revision).map(i32::to_be_bytes).map(|[a, b, c, d]| [0, a, b, c, d]);
        PartState { part, revision, accepted_prefix, accepted_header: None, known: Vec::new() }
    }

    /// This comparison is the whole check for most records.
    #[inline(always)]
    fn is_accepted(&self, data: &[u8], header: Option<&[u8]>) -> bool {
        match header {
            None => self.accepted_prefix.as_ref().is_some_and(|id| data.first_chunk() == Some(id)),
            Some(header) => self.accepted_header.as_ref().is_some_and(|id| header.first_chunk() == Some(id)),
        }
    }

    fn accept(&mut self, id: SchemaId, data: &[u8], header: Option<&[u8]>) {
        match (id, header) {
            (SchemaId::Number(id), None) => {
                self.part.last_id.set(self.revision, id);
                self.accepted_prefix = data.first_chunk().copied();
            }
            (SchemaId::Guid(_), Some(header)) => self.accepted_header = header.first_chunk().copied(),
            _ => {}
        }
    }
}

struct Progress<'a> {
    pass: Pass<'a>,
    findings: Findings,
    /// Since the clock was read.
    checked_bytes: usize,
}

impl Progress<'_> {
    /// A null key or value passes.
    #[inline(always)]
    fn visit(
        &mut self,
        state: &mut Option<PartState<'_>>,
        index: i32,
        data: Option<&[u8]>,
        header: Option<&[u8]>,
    ) {
        if let (Some(state), Some(data)) = (state, data)
            && !state.is_accepted(data, header)
            && !self.findings.is_cut_short
            && let Err(why) = self.check(state, index, data, header)
        {
            self.findings.add_fault(index, state.part.name, why.to_string());
        }
    }

    #[inline(never)]
    fn check(
        &mut self,
        state: &mut PartState<'_>,
        index: i32,
        data: &[u8],
        header: Option<&[u8]>,
    ) -> Result<(), RecordFault> {
        let framed = Framed::split(data, header)?;
        let part = state.part;
        let id = framed.id;
        let Some(at) = self.find(state, index, id) else { return Ok(()) };
        let Known { schema: Some(schema), record_name, .. } = &mut state.known[at] else {
            state.accept(id, data, header);
            return Ok(());
        };
        let payload = framed.payload(schema.format());
        if let Subject::Prefix(prefix) = &part.subject {
            let name = schema.record_name(&payload).ok_or(RecordFault::NoRecordName(id))?;
            if record_name.as_deref() != Some(name) {
                let subject = format!("{prefix}{name}");
                if !self.has(Some(&subject), id) {
                    // If the payload is checked, the next pass does that.
                    self.findings.add_doubt((index, part.name), Some(&subject), id, part.checks_payload);
                    return Ok(());
                }
                *record_name = Some(name.to_owned());
            }
        }
        if part.checks_payload
            && self.pass.deadline.is_none()
            && let Schema::Json(schema) = &**schema
        {
            self.findings.is_cut_short |= !schema.accepts_quickly(&payload);
        } else if part.checks_payload {
            self.count(payload.len());
            schema.check(&payload).map_err(|error| RecordFault::Payload { id, error })?;
        }
        Ok(())
    }

    /// Returns the position of the id in `state.known`, or notes a doubt.
    fn find(&mut self, state: &mut PartState<'_>, index: i32, id: SchemaId) -> Option<usize> {
        if let Some(at) = state.known.iter().position(|known| known.id == id) {
            return Some(at);
        }
        let part = state.part;
        let subject = if let Subject::Fixed(subject) = &part.subject { Some(subject.as_str()) } else { None };
        let needs_schema = part.checks_payload || subject.is_none();
        let schema = if needs_schema { self.schema(subject, id) } else { None };
        if schema.is_none() && (needs_schema || !self.has(subject, id)) {
            self.findings.add_doubt((index, part.name), subject, id, needs_schema);
            return None;
        }
        state.known.truncate(KNOWN_IDS_MAX - 1);
        state.known.push(Known { id, schema, record_name: None });
        Some(state.known.len() - 1)
    }

    fn has(&self, subject: Option<&str>, id: SchemaId) -> bool {
        self.findings.find_doubt(subject, id).is_none() && self.pass.source.has(subject, id)
    }

    fn schema(&self, subject: Option<&str>, id: SchemaId) -> Option<Arc<Schema>> {
        match self.pass.loaded.iter().find(|loaded| loaded.id == id && loaded.subject.as_deref() == subject) {
            Some(loaded) => Some(Arc::clone(&loaded.schema)),
            None if self.findings.find_doubt(subject, id).is_some() => None,
            None => self.pass.source.cached(subject, id),
        }
    }

    fn count(&mut self, payload_bytes: usize) {
        self.checked_bytes += payload_bytes + PAYLOAD_BYTES_MIN;
        if self.checked_bytes >= BYTES_PER_CLOCK_READ {
            self.checked_bytes = 0;
            self.findings.is_cut_short |= self.pass.deadline.is_some_and(|(clock, end)| clock.now() >= end);
        }
    }
}
