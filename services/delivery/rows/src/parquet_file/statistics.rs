//! The counts and bounds of a file's columns, as Iceberg's manifests store them.

use std::collections::BTreeMap;

use parquet::basic::{ConvertedType, LogicalType};
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use parquet::file::statistics::Statistics as Chunk;

use crate::number::from_big_endian;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Includes nulls.
    pub values: u64,
    pub nulls: u64,
    pub nans: u64,
    pub size_bytes: u64,
    /// In Iceberg's single-value encoding. Long strings and bytes are shortened. None for UUIDs, and inside lists
    /// and maps.
    pub lower: Option<Vec<u8>>,
    pub upper: Option<Vec<u8>>,
}

pub(super) fn collect(groups: &[RowGroupMetaData]) -> BTreeMap<i32, Statistics> {
    let mut chunks: BTreeMap<i32, Vec<&ColumnChunkMetaData>> = BTreeMap::new();
    for chunk in groups.iter().flat_map(RowGroupMetaData::columns) {
        let info = chunk.column_descr().get_basic_info();
        if info.has_id() {
            chunks.entry(info.id()).or_default().push(chunk);
        }
    }
    chunks.into_iter().map(|(id, chunks)| (id, combine(&chunks))).collect()
}

fn combine(chunks: &[&ColumnChunkMetaData]) -> Statistics {
    let mut total = Statistics::default();
    // None if a chunk with values has no bounds.
    let mut all_bounds = Some(Vec::new());
    for chunk in chunks {
        let nans = chunk.statistics().and_then(Chunk::nan_count_opt).unwrap_or(0);
        let (values, nulls) = (chunk.num_values() as u64, chunk.statistics().and_then(Chunk::null_count_opt));
        total.values += values;
        total.nulls += nulls.unwrap_or(0);
        total.nans += nans;
        total.size_bytes += chunk.compressed_size() as u64;
        if values > nulls.unwrap_or(0) + nans {
            all_bounds = all_bounds.zip(bounds(chunk)).map(|(all, own)| all.into_iter().chain(own).collect());
        }
    }
    let all_bounds = all_bounds.unwrap_or_default();
    total.lower = all_bounds.iter().min().map(|bound| bound.encoded.clone());
    total.upper = all_bounds.iter().max().map(|bound| bound.encoded.clone());
    total
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Bound {
    /// The order of numbers. It is zero for the types that sort by their bytes.
    rank: i128,
    encoded: Vec<u8>,
}

fn bounds(chunk: &ColumnChunkMetaData) -> Option<[Bound; 2]> {
    let (column, statistics) = (chunk.column_descr(), chunk.statistics()?);
    let is_decimal = column.converted_type() == ConvertedType::DECIMAL;
    // Apart from decimals, Iceberg's encoding is Parquet's plain one.
    let bound = |bytes: &[u8]| {
        let rank = match statistics {
            Chunk::Int32(_) => i32::from_le_bytes(bytes.try_into().ok()?).into(),
            Chunk::Int64(_) => i64::from_le_bytes(bytes.try_into().ok()?).into(),
            Chunk::Float(_) => rank_of_float(f32::from_le_bytes(bytes.try_into().ok()?).into()),
            Chunk::Double(_) => rank_of_float(f64::from_le_bytes(bytes.try_into().ok()?)),
            _ if is_decimal => from_big_endian(bytes)?,
            _ => 0,
        };
        let sign_bits = if rank < 0 { rank.leading_ones() } else { rank.leading_zeros() };
        let shortest = &rank.to_be_bytes()[(sign_bits as usize - 1) / 8..];
        Some(Bound { rank, encoded: if is_decimal { shortest } else { bytes }.to_vec() })
    };
    // Iceberg's Java library compares UUIDs as signed numbers, and would skip files with matching rows.
    if column.max_rep_level() > 0
        || matches!(column.get_basic_info().logical_type_ref(), Some(LogicalType::Uuid))
    {
        return None;
    }
    Some([bound(statistics.min_bytes_opt()?)?, bound(statistics.max_bytes_opt()?)?])
}

/// Negative zero sorts before zero.
fn rank_of_float(value: f64) -> i128 {
    let size = i128::from(value.abs().to_bits());
    if value.is_sign_negative() { -size - 1 } else { size }
}
