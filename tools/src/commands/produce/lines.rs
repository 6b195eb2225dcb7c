//! Splits standard input into lines incrementally.
//!
//! A line ends with `\n`, `\r\n` or `\r`, as in Kafka's console producer. A byte-order mark is removed, UTF-16 is
//! converted to UTF-8, and all other bytes are unchanged. In raw mode nothing is converted and only `\n` ends a line.

use encoding_rs::{Decoder, Encoding};

/// Byte-order marks: UTF-8, UTF-16 of either order.
const MARKS: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];

/// Complete lines in one buffer, without their line endings.
#[derive(Default)]
pub(super) struct Chunk {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Chunk {
    /// Adds the line that consists of these parts.
    pub(super) fn push(&mut self, start: &[u8], rest: &[u8]) {
        self.bytes.extend_from_slice(start);
        self.bytes.extend_from_slice(rest);
        self.ends.push(self.bytes.len());
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = 0;
        self.ends.iter().map(move |end| &self.bytes[std::mem::replace(&mut start, *end)..*end])
    }
}

pub(super) struct Lines {
    is_raw: bool,
    /// Buffers the first bytes while they could be the start of a byte-order mark.
    head: Option<Vec<u8>>,
    utf16: Option<Decoder>,
    line: Vec<u8>,
    /// The last line ended with `\r`, so a following `\n` is part of that line ending.
    after_return: bool,
}

impl Lines {
    pub(super) fn new(is_raw: bool) -> Lines {
        let head = (!is_raw).then(Vec::new);
        Lines { is_raw, head, utf16: None, line: Vec::new(), after_return: false }
    }

    /// The lines that end in these bytes.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Chunk {
        let Some(mut head) = self.head.take() else { return self.decoded(bytes, false) };
        head.extend_from_slice(bytes);
        if let Some(mark) = MARKS.iter().find(|mark| head.starts_with(mark)) {
            self.utf16 = (mark.len() == 2).then(|| {
                Encoding::for_bom(mark)
                    .expect("the bytes are a byte-order mark")
                    .0
                    .new_decoder_without_bom_handling()
            });
            return self.decoded(&head[mark.len()..], false);
        }
        if MARKS.iter().any(|mark| mark.starts_with(&head)) {
            self.head = Some(head);
            return Chunk::default();
        }
        self.decoded(&head, false)
    }

    /// The lines that are left at the end of the input.
    pub(super) fn finish(&mut self) -> Chunk {
        let head = self.head.take().unwrap_or_default();
        let mut lines = self.decoded(&head, true);
        if !self.line.is_empty() {
            lines.push(&std::mem::take(&mut self.line), &[]);
        }
        lines
    }

    fn decoded(&mut self, bytes: &[u8], is_last: bool) -> Chunk {
        let Some(utf16) = &mut self.utf16 else { return self.cut(bytes) };
        let room = utf16.max_utf8_buffer_length(bytes.len()).expect("a part of the input is small");
        let mut text = String::with_capacity(room);
        let _ = utf16.decode_to_string(bytes, &mut text, is_last);
        self.cut(text.as_bytes())
    }

    fn cut(&mut self, mut bytes: &[u8]) -> Chunk {
        let mut lines = Chunk { bytes: Vec::with_capacity(bytes.len()), ends: Vec::new() };
        while let Some(first) = bytes.first() {
            if std::mem::take(&mut self.after_return) && *first == b'\n' {
                bytes = &bytes[1..];
                continue;
            }
            let other_end = if self.is_raw { b'\n' } else { b'\r' };
            let Some(end) = memchr::memchr2(b'\n', other_end, bytes) else {
                self.line.extend_from_slice(bytes);
                break;
            };
            lines.push(&self.line, &bytes[..end]);
            self.line.clear();
            self.after_return = bytes[end] == b'\r';
            bytes = &bytes[end + 1..];
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owned(chunk: Chunk) -> Vec<Vec<u8>> {
        chunk.lines().map(<[u8]>::to_vec).collect()
    }

    fn read(parts: &[&[u8]], is_raw: bool) -> Vec<String> {
        let mut lines = Lines::new(is_raw);
        let mut found: Vec<Vec<u8>> = parts.iter().flat_map(|part| owned(lines.push(part))).collect();
        found.extend(owned(lines.finish()));
        found.into_iter().map(|line| String::from_utf8(line).expect("text")).collect()
    }

    #[test]
    fn every_encoding_and_chunking_of_a_text_gives_the_same_lines() {
        let clean = "1\n\nz\u{fc}rich\n\u{1f600} 3";
        let utf16 = |text: &str, order: fn(u16) -> [u8; 2]| {
            "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(order).collect::<Vec<u8>>()
        };
        for end in ["\n", "\r\n", "\r"] {
            for last in ["", end] {
                let text = clean.replace('\n', end) + last;
                let marked = format!("\u{feff}{text}").into_bytes();
                let forms = [
                    text.clone().into_bytes(),
                    marked,
                    utf16(&text, u16::to_le_bytes),
                    utf16(&text, u16::to_be_bytes),
                ];
                for bytes in forms {
                    let expected = ["1", "", "z\u{fc}rich", "\u{1f600} 3"];
                    assert_eq!(read(&[&bytes], false), expected, "{bytes:x?}");
                    let bytes_alone: Vec<&[u8]> = bytes.chunks(1).collect();
                    assert_eq!(read(&bytes_alone, false), expected, "{bytes:x?}, byte by byte");
                }
            }
        }
    }

    #[test]
    fn binary_input_is_unchanged() {
        let mut lines = Lines::new(false);
        assert_eq!(owned(lines.push(b"\xe9\x00\xff\n\xef")), [b"\xe9\x00\xff"]);
        assert_eq!(owned(lines.finish()), [b"\xef"]);
        let mut short = Lines::new(false);
        assert_eq!(
            (owned(short.push(b"\xef\xbb")), owned(short.finish())),
            (vec![], vec![b"\xef\xbb".to_vec()])
        );
    }

    #[test]
    fn raw_lines_keep_carriage_returns_and_marks() {
        assert_eq!(read(&[b"\xef\xbb\xbf1\r\n2\r3"], true), ["\u{feff}1\r", "2\r3"]);
    }
}
