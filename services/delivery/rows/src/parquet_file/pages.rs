//! Encodes the pages of a column.
//!
//! The library's writer takes longer: it handles each level by itself, and needs a reference-counted object for each
//! string. It still writes the headers of the pages and shortens the bounds.

use std::cmp::{Ordering, max_by, min_by};
use std::hash::Hash;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use flate2::write::GzEncoder;
use parquet::basic::{Compression as Codec, ConvertedType, Encoding, Type as Physical};
use parquet::column::page::{CompressedPage, Page, PageWriter};
use parquet::column::writer::{ColumnCloseResult, ColumnWriterImpl};
use parquet::data_type::{ByteArray, ByteArrayType, FixedLenByteArray};
use parquet::errors::Result as Written;
use parquet::file::metadata::{ColumnChunkMetaData, PageEncodingStats};
use parquet::file::properties::WriterPropertiesPtr;
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;

use super::levels::Levels;

/// A column gives up its dictionary when that has this size.
const DICTIONARY_BYTES_MAX: usize = 512 << 10;
/// The first values of a row group decide whether a column gets a dictionary.
const SAMPLE_VALUES: usize = 2048;
/// A page ends with the row that reaches one of these sizes.
const PAGE_BYTES: usize = 1 << 20;
const PAGE_LEVELS: usize = 20_000;
/// The most numbers of a bit-packed run whose header has one byte.
const RUN_LENGTH: usize = 63 * 8;

/// Values that follow each other in one buffer, in Parquet's plain encoding. However, a boolean takes a byte, and a
/// string has no length in front.
#[derive(Clone, Copy)]
pub(super) struct Values<'a> {
    pub(super) bytes: &'a [u8],
    /// Only if `width` is 0.
    pub(super) ends: &'a [u32],
    pub(super) width: usize,
}

struct Dictionary<'a> {
    entries: Vec<&'a [u8]>,
    /// The entry of each value.
    indexes: Vec<u32>,
}

impl<'a> Dictionary<'a> {
    /// None if the first values rarely repeat, or if it would be too large.
    fn of<T: AsRef<[u8]> + Eq + Hash + ?Sized + 'a>(
        values: impl ExactSizeIterator<Item = &'a T>,
    ) -> Option<Dictionary<'a>> {
        let count = values.len();
        let (mut entries, mut indexes, mut size_bytes) = (Vec::new(), Vec::with_capacity(count), 0);
        let mut known = Index::default();
        for value in values {
            indexes.push(*known.entry(value).or_insert_with(|| {
                size_bytes += size_of::<u32>() + value.as_ref().len();
                entries.push(value.as_ref());
                entries.len() as u32 - 1
            }));
            let is_sampled = indexes.len() == count.min(SAMPLE_VALUES);
            if size_bytes > DICTIONARY_BYTES_MAX
                || (is_sampled && (indexes.len() - entries.len()) * 16 <= indexes.len())
            {
                return None;
            }
        }
        (count > 0).then_some(Dictionary { entries, indexes })
    }
}

impl<'a> Values<'a> {
    fn len(self) -> usize {
        self.bytes.len().checked_div(self.width).unwrap_or(self.ends.len())
    }

    pub(super) fn start(self, index: usize) -> usize {
        if self.width > 0 || index == 0 { index * self.width } else { self.ends[index - 1] as usize }
    }

    pub(super) fn get(self, index: usize) -> &'a [u8] {
        &self.bytes[self.start(index)..self.start(index + 1)]
    }

    fn iter(self, range: Range<usize>) -> impl ExactSizeIterator<Item = &'a [u8]> {
        range.map(move |index| self.get(index))
    }

    fn numbers<const N: usize, T>(self, read: impl Fn([u8; N]) -> T) -> impl Iterator<Item = T> {
        self.bytes.as_chunks().0.iter().copied().map(read)
    }

    /// Arrays are compared faster than slices. Booleans cannot have a dictionary.
    fn dictionary(self) -> Option<Dictionary<'a>> {
        match self.width {
            1 => None,
            4 => Dictionary::of(self.bytes.as_chunks::<4>().0.iter()),
            8 => Dictionary::of(self.bytes.as_chunks::<8>().0.iter()),
            _ => Dictionary::of(self.iter(0..self.len())),
        }
    }

    /// The levels and the values of each page.
    fn pages(self, levels: &Levels) -> Vec<(Range<usize>, Range<usize>)> {
        let (mut pages, mut level, mut value) = (Vec::new(), 0, 0);
        let Levels { definitions, defined, .. } = levels;
        while level < definitions.len() {
            let (first_level, first_value, bytes_end) = (level, value, self.start(value) + PAGE_BYTES);
            // Only strings can fill a page before its levels do.
            let fitting = self.ends.partition_point(|end| (*end as usize) < bytes_end);
            let value_end = if fitting < self.ends.len() { fitting + 1 } else { usize::MAX };
            level = definitions.len().min(level + PAGE_LEVELS.min(value_end - value));
            value += definitions[first_level..level].iter().filter(|it| *it == defined).count();
            while level < definitions.len()
                && !((level - first_level >= PAGE_LEVELS || value >= value_end) && levels.starts_row(level))
            {
                value += usize::from(definitions[level] == *defined);
                level += 1;
            }
            pages.push((first_level..level, first_value..value));
        }
        pages
    }

    fn write_plain(self, range: Range<usize>, page: &mut Vec<u8>) {
        let bytes = &self.bytes[self.start(range.start)..self.start(range.end)];
        match self.width {
            0 => write_with_lengths(self.iter(range), page),
            1 => {
                page.extend(bytes.chunks(8).map(|flags| flags.iter().rfold(0, |bits, flag| bits << 1 | flag)))
            }
            _ => page.extend_from_slice(bytes),
        }
    }

    fn statistics(
        self,
        dictionary: Option<Dictionary<'a>>,
        nulls: u64,
        column: &ColumnDescPtr,
        properties: &WriterPropertiesPtr,
    ) -> Written<Statistics> {
        let summary = Summary { nulls, is_signed: column.sort_order().is_signed() };
        Ok(match column.physical_type() {
            Physical::BOOLEAN => summary.of(bounds(self.numbers(|[flag]| flag == 1), Ord::cmp)).into(),
            Physical::INT32 => summary.of(bounds(self.numbers(i32::from_le_bytes), Ord::cmp)).into(),
            Physical::INT64 => summary.of(bounds(self.numbers(i64::from_le_bytes), Ord::cmp)).into(),
            Physical::FLOAT => {
                summary.of_floats(self.numbers(f32::from_le_bytes), f32::is_nan, f32::total_cmp).into()
            }
            Physical::DOUBLE => {
                summary.of_floats(self.numbers(f64::from_le_bytes), f64::is_nan, f64::total_cmp).into()
            }
            Physical::BYTE_ARRAY => {
                let whole = match dictionary {
                    Some(dictionary) => bounds(dictionary.entries.into_iter(), Ord::cmp),
                    None => bounds(self.iter(0..self.len()), Ord::cmp),
                };
                summary.of_strings(whole, column, properties)?.into()
            }
            _ => {
                let sign = if column.converted_type() == ConvertedType::DECIMAL { 0x80 } else { 0 };
                let found = bounds(self.iter(0..self.len()).map(|it| (it[0] ^ sign, it)), Ord::cmp);
                summary.of(found.map(|both| both.map(|it| FixedLenByteArray::from(it.1.to_vec())))).into()
            }
        })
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
            match self.width {
                0 => write_with_lengths(entries.iter().copied(), &mut page),
                _ => page = entries.concat(),
            }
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
                self.write_plain(values, &mut page);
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
        let nulls = (levels.definitions.len() - self.len()) as u64;
        let statistics = self.statistics(dictionary, nulls, &column, properties)?;
        chunk.close(levels, column, statistics)
    }
}

#[allow(clippy::disallowed_types)] // Its order is never used.
type Index<K> = std::collections::HashMap<K, u32, ahash::RandomState>;

fn bounds<T: Copy>(values: impl Iterator<Item = T>, order: impl Fn(&T, &T) -> Ordering) -> Option<[T; 2]> {
    let widen = |[lower, upper]: [T; 2], [value, _]: [T; 2]| {
        [min_by(lower, value, &order), max_by(upper, value, &order)]
    };
    values.map(|value| [value; 2]).reduce(widen)
}

/// What the statistics of a chunk have in addition to its bounds.
struct Summary {
    nulls: u64,
    /// Older readers then find the bounds in their own fields too.
    is_signed: bool,
}

impl Summary {
    fn of<T>(&self, bounds: Option<[T; 2]>) -> ValueStatistics<T> {
        let [lower, upper] = bounds.map_or([None, None], |both| both.map(Some));
        ValueStatistics::new(lower, upper, None, Some(self.nulls), false)
            .with_backwards_compatible_min_max(self.is_signed)
    }

    fn of_floats<T: Copy>(
        &self,
        values: impl Iterator<Item = T>,
        is_nan: impl Fn(T) -> bool,
        order: impl Fn(&T, &T) -> Ordering,
    ) -> ValueStatistics<T> {
        let mut nans = 0;
        let numbers = values.inspect(|it| nans += u64::from(is_nan(*it))).filter(|it| !is_nan(*it));
        self.of(bounds(numbers, order)).with_nan_count(Some(nans))
    }

    /// The library shortens the bounds when it closes a column, which need not have any values.
    fn of_strings(
        &self,
        bounds: Option<[&[u8]; 2]>,
        column: &ColumnDescPtr,
        properties: &WriterPropertiesPtr,
    ) -> Written<ValueStatistics<ByteArray>> {
        let Some([lower, upper]) = bounds.map(|both| both.map(ByteArray::from)) else {
            return Ok(self.of(None));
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
        let all = self
            .of(short.min_opt().zip(short.max_opt()).map(|(lower, upper)| [lower.clone(), upper.clone()]));
        Ok(all.with_min_is_exact(short.min_is_exact()).with_max_is_exact(short.max_is_exact()))
    }
}

fn write_with_lengths<'a>(values: impl Iterator<Item = &'a [u8]>, page: &mut Vec<u8>) {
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
        write_with_lengths([&runs[..]].into_iter(), page);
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
