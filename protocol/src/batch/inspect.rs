//! Shows the key, the value and two headers of each record to a caller, during the validation of a batch.

use super::record::{Shape, Span, walk_record};
use super::varint::{Malformed, Slice, Source, Window};

/// The longest encoding of a record's length.
const LENGTH_BYTES_MAX: usize = 5;

/// A record as [`validate_and_inspect`](super::validate_and_inspect) shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFields<'a> {
    /// The position in the batch.
    pub index: i32,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// The value of the last header with each requested name. A null value is empty.
    pub headers: [Option<&'a [u8]>; 2],
}

pub(super) struct Inspection<'a, V> {
    pub(super) header_names: [&'a [u8]; 2],
    pub(super) visit: V,
}

impl<V: FnMut(&RecordFields<'_>)> Inspection<'_, V> {
    /// Scans and visits the next record of `source`, which reads `bytes`.
    #[inline(always)]
    pub(super) fn in_slice(
        &mut self,
        source: &mut Slice<'_>,
        bytes: &[u8],
        index: i32,
    ) -> Result<Shape, Malformed> {
        let (names, mut headers) = (self.header_names, [None; 2]);
        let field = |span: Option<Span>| span.map(|span| &bytes[span]);
        let shape = walk_record(source, |name, value| {
            let name = &bytes[name];
            if name == names[0] {
                headers[0] = Some(field(value).unwrap_or_default());
            } else if name == names[1] {
                headers[1] = Some(field(value).unwrap_or_default());
            }
        })?;
        let (key, value) = (field(shape.key.clone()), field(shape.value.clone()));
        (self.visit)(&RecordFields { index, key, value, headers });
        Ok(shape)
    }

    /// Scans and visits the next record of a compressed batch. A record above `bytes_max` is only scanned, because the
    /// caller rejects it.
    #[inline(always)]
    pub(super) fn in_window(
        &mut self,
        window: &mut Window<'_>,
        bytes_max: usize,
        index: i32,
    ) -> Result<Shape, Malformed> {
        let length = Slice::new(window.peek(LENGTH_BYTES_MAX)?, 0).varint()?;
        let Some(length) = usize::try_from(length).ok().filter(|length| *length <= bytes_max) else {
            return walk_record(window, |_, _| {});
        };
        let bytes = window.peek(LENGTH_BYTES_MAX + length)?;
        let mut source = Slice::new(bytes, 0);
        let shape = self.in_slice(&mut source, bytes, index)?;
        let read = source.position();
        window.consume(read);
        Ok(shape)
    }
}
