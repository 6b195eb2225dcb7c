//! Encodes the pages of a column of strings or bytes.
//!
//! The library's writer needs a reference-counted object for each value, which takes most of its time. It still writes
//! the headers of the pages and shortens the bounds.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use flate2::write::GzEncoder;
use parquet::basic::{Compression as Codec, Encoding};
use parquet::column::page::{CompressedPage, Page, PageWriter};
use parquet::column::writer::{ColumnCloseResult, ColumnWriterImpl};
use parquet::data_type::{ByteArray, ByteArrayType};
use parquet::errors::Result as Written;
use parquet::file::metadata::{ColumnChunkMetaData, PageEncodingStats};
use parquet::file::properties::WriterPropertiesPtr;
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;

use super::levels::Levels;
use super::{DICTIONARY_BYTES_MAX, SAMPLE_VALUES, is_worth_a_dictionary};

/// A page ends with the row that reaches one of these sizes.
const PAGE_BYTES: usize = 1 << 20;
const PAGE_LEVELS: usize = 20_000;
/// The most numbers of a bit-packed run whose header has one byte.
const RUN_LENGTH: usize = 63 * 8;

/// Values that follow each other in one buffer.
#[derive(Clone, Copy)]
pub(super) struct Strings<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) ends: &'a [u32],
}

struct Dictionary<'a> {
    entries: Vec<&'a [u8]>,
    /// The entry of each value.
    indexes: Vec<u32>,
}

impl<'a> Strings<'a> {
    fn start(self, index: usize) -> usize {
        index.checked_sub(1).map_or(0, |before| self.ends[before] as usize)
    }

    fn values(self, range: Range<usize>) -> impl Iterator<Item = &'a [u8]> {
        range.map(move |index| &self.bytes[self.start(index)..self.ends[index] as usize])
    }

    /// None if the first values rarely repeat, or if it would be too large.
    fn dictionary(self) -> Option<Dictionary<'a>> {
        let count = self.ends.len();
        let (mut entries, mut indexes, mut size_bytes) = (Vec::new(), Vec::with_capacity(count), 0);
        let mut known = Index::default();
        for value in self.values(0..count) {
            indexes.push(*known.entry(value).or_insert_with(|| {
                size_bytes += size_of::<u32>() + value.len();
                entries.push(value);
                entries.len() as u32 - 1
            }));
            let is_sampled = indexes.len() == count.min(SAMPLE_VALUES);
            if size_bytes > DICTIONARY_BYTES_MAX
                || (is_sampled && !is_worth_a_dictionary(entries.len(), indexes.len()))
            {
                return None;
            }
        }
        (count > 0).then_some(Dictionary { entries, indexes })
    }

    /// The levels and the values of each page.
    fn pages(self, levels: &Levels) -> Vec<(Range<usize>, Range<usize>)> {
        let (mut pages, mut first_level, mut first_value, mut value) = (Vec::new(), 0, 0, 0);
        for (at, level) in levels.definitions.iter().enumerate() {
            let is_full =
                at - first_level >= PAGE_LEVELS || self.start(value) >= self.start(first_value) + PAGE_BYTES;
            if is_full && levels.starts_row(at) {
                pages.push((first_level..at, first_value..value));
                (first_level, first_value) = (at, value);
            }
            value += usize::from(*level == levels.defined);
        }
        pages.push((first_level..levels.definitions.len(), first_value..value));
        pages
    }

    /// The chunk of a row group, and its description.
    pub(super) fn encode(
        self,
        levels: &Levels,
        column: ColumnDescPtr,
        properties: &WriterPropertiesPtr,
    ) -> Written<(Bytes, ColumnCloseResult)> {
        let (dictionary, mut chunk) = (self.dictionary(), Chunk::new(properties.compression(column.path())));
        let mut page = Vec::new();
        if let Some(Dictionary { entries, .. }) = &dictionary {
            write_plain(entries.iter().copied(), &mut page);
            let num_values = entries.len() as u32;
            chunk.add(&mut page, |buf| Page::DictionaryPage {
                buf,
                num_values,
                encoding: Encoding::PLAIN,
                is_sorted: false,
            })?;
            chunk.dictionary_bytes = chunk.out.bytes_written();
        }
        for (range, values) in self.pages(levels) {
            write_levels(&levels.repetitions, range.clone(), levels.repeated, &mut page);
            write_levels(&levels.definitions, range.clone(), levels.defined, &mut page);
            let encoding = if let Some(Dictionary { entries, indexes }) = &dictionary {
                let width = bits_of(entries.len() as u32 - 1);
                page.push(width as u8);
                write_runs(&indexes[values], width, &mut page);
                Encoding::RLE_DICTIONARY
            } else {
                write_plain(self.values(values), &mut page);
                Encoding::PLAIN
            };
            chunk.add(&mut page, |buf| Page::DataPage {
                buf,
                num_values: range.len() as u32,
                encoding,
                def_level_encoding: Encoding::RLE,
                rep_level_encoding: Encoding::RLE,
                statistics: None,
            })?;
        }
        let bounds = match dictionary {
            Some(dictionary) => bounds(dictionary.entries.into_iter()),
            None => bounds(self.values(0..self.ends.len())),
        };
        let nulls = (levels.definitions.len() - self.ends.len()) as u64;
        let statistics = statistics(bounds, nulls, &column, properties)?;
        chunk.close(levels, column, statistics)
    }
}

#[allow(clippy::disallowed_types)] // Its order is never used.
type Index<'a> = std::collections::HashMap<&'a [u8], u32, ahash::RandomState>;

fn bounds<'a>(values: impl Iterator<Item = &'a [u8]>) -> Option<[&'a [u8]; 2]> {
    values.map(|value| [value; 2]).reduce(|[lower, upper], [value, _]| [lower.min(value), upper.max(value)])
}

/// The library shortens the bounds when it closes a column, which need not have any values.
fn statistics(
    bounds: Option<[&[u8]; 2]>,
    nulls: u64,
    column: &ColumnDescPtr,
    properties: &WriterPropertiesPtr,
) -> Written<Statistics> {
    let Some([lower, upper]) = bounds.map(|both| both.map(ByteArray::from)) else {
        return Ok(Statistics::byte_array(None, None, None, Some(nulls), false));
    };
    let mut sink = TrackedWrite::new(Vec::new());
    let pages = Box::new(SerializedPageWriter::new(&mut sink));
    let mut writer =
        ColumnWriterImpl::<ByteArrayType>::new(Arc::clone(column), Arc::clone(properties), pages);
    writer.write_batch_with_statistics(&[], None, None, Some(&lower), Some(&upper), None)?;
    let metadata = writer.close()?.metadata;
    let Some(Statistics::ByteArray(short)) = metadata.statistics() else {
        unreachable!("statistics are enabled")
    };
    let all =
        ValueStatistics::new(short.min_opt().cloned(), short.max_opt().cloned(), None, Some(nulls), false);
    Ok(all.with_min_is_exact(short.min_is_exact()).with_max_is_exact(short.max_is_exact()).into())
}

fn write_plain<'a>(values: impl Iterator<Item = &'a [u8]>, page: &mut Vec<u8>) {
    for value in values {
        page.extend((value.len() as u32).to_le_bytes());
        page.extend_from_slice(value);
    }
}

fn bits_of(largest: u32) -> u32 {
    largest.max(1).ilog2() + 1
}

fn write_levels(levels: &[i16], range: Range<usize>, largest: i16, page: &mut Vec<u8>) {
    if largest > 0 {
        let mut runs = Vec::new();
        write_runs(&levels[range], bits_of(largest as u32), &mut runs);
        write_plain([&runs[..]].into_iter(), page);
    }
}

/// Parquet's hybrid of run lengths and bit-packing, for numbers of `width` bits.
fn write_runs<T: Copy + Eq + Into<i64>>(numbers: &[T], width: u32, page: &mut Vec<u8>) {
    for run in numbers.chunks(RUN_LENGTH) {
        if run[1..] == run[..run.len() - 1] {
            match run.len() << 1 {
                header @ ..0x80 => page.push(header as u8),
                header => page.extend([header as u8 | 0x80, (header >> 7) as u8]),
            }
            page.extend(&run[0].into().to_le_bytes()[..width.div_ceil(8) as usize]);
            continue;
        }
        let groups = run.len().div_ceil(8);
        page.push((groups << 1 | 1) as u8);
        let (end, mut waiting, mut bits) = (page.len() + groups * width as usize, 0_i64, 0);
        for number in run {
            waiting |= (*number).into() << bits;
            bits += width;
            if bits >= 32 {
                page.extend((waiting as u32).to_le_bytes());
                (waiting, bits) = (waiting >> 32, bits - 32);
            }
        }
        page.extend(waiting.to_le_bytes());
        page.resize(end, 0);
    }
}

/// The compressed pages of a column.
struct Chunk {
    codec: Codec,
    out: TrackedWrite<Vec<u8>>,
    dictionary_bytes: usize,
    uncompressed_bytes: usize,
    encodings: Vec<PageEncodingStats>,
}

impl Chunk {
    fn new(codec: Codec) -> Chunk {
        let out = TrackedWrite::new(Vec::new());
        Chunk { codec, out, dictionary_bytes: 0, uncompressed_bytes: 0, encodings: Vec::new() }
    }

    /// Empties `content`.
    fn add(&mut self, content: &mut Vec<u8>, page: impl FnOnce(Bytes) -> Page) -> Written<()> {
        let page = page(Bytes::from(match self.codec {
            Codec::ZSTD(level) => zstd::bulk::compress(content, level.compression_level())?,
            Codec::GZIP(level) => {
                let mut encoder =
                    GzEncoder::new(Vec::new(), flate2::Compression::new(level.compression_level()));
                std::io::Write::write_all(&mut encoder, content)?;
                encoder.finish()?
            }
            Codec::SNAPPY => snap::raw::Encoder::new().compress_vec(content)?,
            Codec::UNCOMPRESSED => content.clone(),
            _ => unreachable!("the writer has no other compression"),
        }));
        let (page_type, encoding) = (page.page_type(), page.encoding());
        match self.encodings.last_mut().filter(|last| last.page_type == page_type) {
            Some(last) => last.count += 1,
            None => self.encodings.push(PageEncodingStats { page_type, encoding, count: 1 }),
        }
        let written =
            SerializedPageWriter::new(&mut self.out).write_page(CompressedPage::new(page, content.len()))?;
        self.uncompressed_bytes += written.uncompressed_size;
        content.clear();
        Ok(())
    }

    fn close(
        self,
        levels: &Levels,
        column: ColumnDescPtr,
        statistics: Statistics,
    ) -> Written<(Bytes, ColumnCloseResult)> {
        let bytes = self.out.into_inner()?;
        let metadata = ColumnChunkMetaData::builder(column)
            .set_compression(self.codec)
            .set_encodings(self.encodings.iter().map(|it| it.encoding).chain([Encoding::RLE]).collect())
            .set_page_encoding_stats(self.encodings)
            .set_total_compressed_size(bytes.len() as i64)
            .set_total_uncompressed_size(self.uncompressed_bytes as i64)
            .set_num_values(levels.definitions.len() as i64)
            .set_dictionary_page_offset((self.dictionary_bytes > 0).then_some(0))
            .set_data_page_offset(self.dictionary_bytes as i64)
            .set_statistics(statistics)
            .build()?;
        let closed = ColumnCloseResult {
            bytes_written: bytes.len() as u64,
            rows_written: levels.rows() as u64,
            metadata,
            bloom_filter: None,
            column_index: None,
            offset_index: None,
        };
        Ok((bytes.into(), closed))
    }
}
