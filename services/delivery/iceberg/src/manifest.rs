//! Manifests and manifest lists. The numbers are the field ids of the specification.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use bytes::Bytes;
use rows::{ParquetFile, Statistics, Type};
use serde_json::{Value as Json, json};

use crate::avro::{self, Datum, Encoder};
use crate::partition::{Partition, Spec, single_value};

const INCOMPLETE: &str = "a required field is missing";
/// The header of a manifest list that holds `Commit::note`.
const NOTE: &str = "weir.note";
/// Only the first columns have counts and bounds, as by default in Iceberg's Java library.
const STATISTICS_COLUMNS_MAX: usize = 100;

static DETAILS: LazyLock<Encoder> =
    LazyLock::new(|| Encoder::new(&[vec![required(101, "file_format", "string")], detail_fields()].concat()));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Data,
    PositionDeletes,
    EqualityDeletes,
}

/// A file of rows or of deletes.
#[derive(Clone, Debug)]
pub struct DataFile {
    pub(crate) content: Content,
    pub(crate) path: String,
    pub(crate) is_parquet: bool,
    pub(crate) partition: Partition,
    pub(crate) rows: i64,
    pub(crate) size_bytes: i64,
    /// 0 until it is in an entry of a manifest.
    pub(crate) sequence_number: i64,
    /// The columns that a file of equality deletes compares.
    pub(crate) equality_ids: Vec<i32>,
    /// The other fields, such as the bounds of the columns.
    pub(crate) details: Vec<(i32, Datum)>,
}

impl DataFile {
    pub(crate) fn new(content: Content, path: String, partition: Partition, file: &ParquetFile) -> DataFile {
        let map = |key_id: i32, value: fn(&Statistics) -> Option<Datum>| {
            let pair = |(id, it): (&i32, _)| {
                Some(vec![(key_id, Datum::Long(i64::from(*id))), (key_id + 1, value(it)?)])
            };
            Datum::Array(
                file.statistics
                    .iter()
                    .take(STATISTICS_COLUMNS_MAX)
                    .filter_map(pair)
                    .map(Datum::Record)
                    .collect(),
            )
        };
        let details = vec![
            (101, Datum::text("PARQUET")),
            (108, map(117, |it| Some(Datum::Long(it.size_bytes as i64)))),
            (109, map(119, |it| Some(Datum::Long(it.values as i64)))),
            (110, map(121, |it| Some(Datum::Long(it.nulls as i64)))),
            (137, map(138, |it| (it.nans > 0).then_some(Datum::Long(it.nans as i64)))),
            (125, map(126, |it| it.lower.clone().map(Datum::Bytes))),
            (128, map(129, |it| it.upper.clone().map(Datum::Bytes))),
        ];
        let details =
            DETAILS.encode(&Datum::Record(details)).expect("the values have the types of their fields");
        let (rows, size_bytes) = (file.rows as i64, file.bytes.len() as i64);
        DataFile {
            content,
            path,
            is_parquet: true,
            partition,
            rows,
            size_bytes,
            sequence_number: 0,
            equality_ids: Vec::new(),
            details,
        }
    }

    fn parse(mut record: Datum, spec_id: i32, sequence_number: i64, with_details: bool) -> Option<DataFile> {
        let contents = [Content::Data, Content::PositionDeletes, Content::EqualityDeletes];
        let content = *contents.get(usize::try_from(record.long(134).unwrap_or(0)).ok()?)?;
        let (path, is_parquet) =
            (record.string(100)?.to_owned(), record.string(101)?.eq_ignore_ascii_case("parquet"));
        // The limit keeps sums from overflowing.
        let amount = |id| record.long(id).filter(|it| (0..1 << 40).contains(it));
        let (rows, size_bytes) = (amount(103)?, amount(104)?);
        let Datum::Record(mut values) = record.take(102) else { return None };
        values.sort();
        let details = if with_details { DETAILS.encode(&record).ok()? } else { Vec::new() };
        let partition = Partition { spec_id, values: Datum::Record(values) };
        let id = |it: &Datum| if let Datum::Long(id) = it { i32::try_from(*id).ok() } else { None };
        let equality_ids = match record.get(135) {
            Datum::Array(ids) => ids.iter().map(id).collect::<Option<_>>()?,
            _ => Vec::new(),
        };
        Some(DataFile {
            content,
            path,
            is_parquet,
            partition,
            rows,
            size_bytes,
            sequence_number,
            equality_ids,
            details,
        })
    }

    fn to_datum(&self) -> Datum {
        let own = [
            (134, Datum::Long(self.content as i64)),
            (100, Datum::text(&self.path)),
            (102, self.partition.values.clone()),
            (103, Datum::Long(self.rows)),
            (104, Datum::Long(self.size_bytes)),
        ];
        Datum::Record([&own[..], &self.details].concat())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Existing,
    Added,
    Deleted,
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) status: Status,
    pub(crate) snapshot_id: i64,
    pub(crate) file_sequence_number: Option<i64>,
    pub(crate) file: DataFile,
}

/// An entry of a manifest list.
#[derive(Clone, Debug)]
pub(crate) struct Manifest {
    pub(crate) path: String,
    pub(crate) spec_id: i32,
    pub(crate) has_deletes: bool,
    record: Datum,
}

impl Manifest {
    fn parse(mut record: Datum) -> Option<Manifest> {
        // Format version 1 has no content and no sequence numbers.
        let defaults = [517, 515, 516].map(|id| (id, Datum::Long(record.long(id).unwrap_or(0))));
        let Datum::Record(fields) = &mut record else { return None };
        fields.retain(|(id, _)| !(515..=517).contains(id));
        fields.extend(defaults);
        Some(Manifest {
            path: record.string(500)?.to_owned(),
            spec_id: record.long(502)?.try_into().ok()?,
            has_deletes: record.long(517)? != 0,
            record,
        })
    }

    pub(crate) fn live_files(&self) -> Option<i64> {
        self.record.long(504)?.checked_add(self.record.long(505)?)
    }

    /// The entries that are not deleted. Without details, they take a small part of the memory.
    pub(crate) fn read(&self, bytes: &[u8], with_details: bool) -> Result<Vec<Entry>, &'static str> {
        let mut entries = Vec::new();
        avro::read(bytes, |mut record| {
            let status = record.long(0).ok_or(INCOMPLETE)?;
            if status == Status::Deleted as i64 {
                return Ok(());
            }
            let inherited = self.record.long(515).filter(|it| status == Status::Added as i64 || *it == 0);
            let sequence_number = record.long(3).or(inherited).ok_or(INCOMPLETE)?;
            let file = DataFile::parse(record.take(2), self.spec_id, sequence_number, with_details)
                .ok_or(INCOMPLETE)?;
            entries.push(Entry {
                status: Status::Existing,
                snapshot_id: record.long(1).or(self.record.long(503)).ok_or(INCOMPLETE)?,
                file_sequence_number: record.long(4).or(inherited),
                file,
            });
            Ok(())
        })?;
        if self.live_files().is_some_and(|count| count != entries.len() as i64) {
            return Err("it has another number of files than its manifest list says");
        }
        Ok(entries)
    }
}

/// See `Table::columns_beyond_double`.
pub(crate) fn add_columns_beyond_double(bytes: &[u8], ids: &mut BTreeSet<i32>) -> Result<(), &'static str> {
    let wide_id = |bound: &Datum, key: i32| {
        let Datum::Bytes(value) = bound.get(key + 1) else { return None };
        let is_wide = i64::from_le_bytes(value[..].try_into().ok()?).unsigned_abs() > 1 << 53;
        i32::try_from(bound.long(key)?).ok().filter(|_| is_wide)
    };
    let add = |entry: Datum| {
        for (map, key) in [(125, 126), (128, 129)] {
            if let Datum::Array(bounds) = entry.get(2).get(map)
                && entry.long(0) != Some(Status::Deleted as i64)
            {
                ids.extend(bounds.iter().filter_map(|bound| wide_id(bound, key)));
            }
        }
        Ok(())
    };
    avro::read(bytes, add).map(drop)
}

/// The manifests of a list, and its note.
pub(crate) fn read_list(bytes: &[u8]) -> Result<(Vec<Manifest>, Option<&[u8]>), &'static str> {
    let mut manifests = Vec::new();
    let header = avro::read(bytes, |record| {
        manifests.push(Manifest::parse(record).ok_or(INCOMPLETE)?);
        Ok(())
    })?;
    Ok((manifests, header.get(NOTE.as_bytes()).copied()))
}

fn required(id: i32, name: &str, kind: impl Into<Json>) -> Json {
    json!({"field-id": id, "name": name, "type": kind.into()})
}

fn optional(id: i32, name: &str, kind: impl Into<Json>) -> Json {
    json!({"field-id": id, "name": name, "type": ["null", kind.into()], "default": null})
}

fn record(name: &str, fields: &[Json]) -> Json {
    json!({"type": "record", "name": name, "fields": fields})
}

fn list(element_id: i32, items: impl Into<Json>) -> Json {
    json!({"type": "array", "element-id": element_id, "items": items.into()})
}

fn map(key_id: i32, value: &str) -> Json {
    let fields = [required(key_id, "key", "int"), required(key_id + 1, "value", value)];
    json!({"type": "array", "logicalType": "map", "items": record(&format!("k{key_id}_v{}", key_id + 1), &fields)})
}

fn partition_type(id: i32, kind: &Type) -> Json {
    match *kind {
        Type::Boolean => "boolean".into(),
        Type::Int => "int".into(),
        Type::Long => "long".into(),
        Type::Float => "float".into(),
        Type::Double => "double".into(),
        Type::Bytes => "bytes".into(),
        Type::Date => json!({"type": "int", "logicalType": "date"}),
        Type::Time => json!({"type": "long", "logicalType": "time-micros"}),
        Type::Timestamp { has_zone } => {
            json!({"type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": has_zone})
        }
        Type::Uuid => {
            json!({"type": "fixed", "name": format!("fixed_{id}"), "size": 16, "logicalType": "uuid"})
        }
        Type::Decimal { precision, scale } => json!({
            "type": "fixed", "name": format!("fixed_{id}"), "size": 10u128.pow(precision.into()).ilog2().saturating_add(2).div_ceil(8),
            "logicalType": "decimal", "precision": precision, "scale": scale,
        }),
        _ => "string".into(),
    }
}

/// Avro allows only ASCII letters, digits and underscores, and no digit at the start.
fn avro_name(name: &str) -> String {
    let escape = |(at, c): (usize, char)| match c {
        '0'..='9' if at == 0 => format!("_{c}"),
        'a'..='z' | 'A'..='Z' | '0'..='9' | '_' => c.to_string(),
        _ => format!("_x{:X}", u32::from(c)),
    };
    name.char_indices().map(escape).collect()
}

/// The fields at the end of a data file, which this crate writes and copies.
fn detail_fields() -> Vec<Json> {
    vec![
        optional(108, "column_sizes", map(117, "long")),
        optional(109, "value_counts", map(119, "long")),
        optional(110, "null_value_counts", map(121, "long")),
        optional(137, "nan_value_counts", map(138, "long")),
        optional(125, "lower_bounds", map(126, "bytes")),
        optional(128, "upper_bounds", map(129, "bytes")),
        optional(131, "key_metadata", "bytes"),
        optional(132, "split_offsets", list(133, "long")),
        optional(135, "equality_ids", list(136, "int")),
        optional(140, "sort_order_id", "int"),
        optional(143, "referenced_data_file", "string"),
    ]
}

fn entry_schema(spec: &Spec) -> Json {
    let partition =
        spec.fields.iter().map(|it| optional(it.id, &avro_name(&it.name), partition_type(it.id, &it.result)));
    let file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record("r102", &partition.collect::<Vec<_>>())),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
    ];
    let entry = [
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", record("r2", &[&file[..], &detail_fields()].concat())),
    ];
    record("manifest_entry", &entry)
}

fn list_schema() -> Json {
    let summary = [
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let fields = [
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        optional(507, "partitions", list(508, record("r508", &summary))),
        optional(519, "key_metadata", "bytes"),
    ];
    record("manifest_file", &fields)
}

/// The range of each partition field. Readers skip a manifest by it.
fn summaries(spec: &Spec, entries: &[Entry]) -> Datum {
    // The order of `Datum` is not that of floating-point numbers, and readers differ in the order of UUIDs.
    if spec.fields.iter().any(|it| matches!(it.result, Type::Float | Type::Double | Type::Uuid)) {
        return Datum::Null;
    }
    let summaries = spec.fields.iter().map(|field| {
        let values = || entries.iter().map(|entry| entry.file.partition.values.get(field.id));
        let present = || values().filter(|value| **value != Datum::Null);
        let bound =
            |it: Option<&Datum>| it.map_or(Datum::Null, |it| Datum::Bytes(single_value(it, &field.result)));
        Datum::Record(vec![
            (509, Datum::Boolean(values().any(|value| *value == Datum::Null))),
            (518, Datum::Boolean(false)),
            (510, bound(present().min())),
            (511, bound(present().max())),
        ])
    });
    Datum::Array(summaries.collect())
}

/// The snapshot that manifests are written for.
pub(crate) struct NewSnapshot {
    pub(crate) id: i64,
    pub(crate) parent_id: Option<i64>,
    pub(crate) sequence_number: i64,
    pub(crate) schema: Json,
    /// Separates the blocks of its Avro files.
    pub(crate) marker: u128,
}

impl NewSnapshot {
    /// The entries have this spec, and are all data or all deletes.
    pub(crate) fn manifest(
        &self,
        path: String,
        spec: &Spec,
        entries: &[Entry],
    ) -> Result<(Manifest, Bytes), &'static str> {
        let has_deletes = entries.iter().any(|it| it.file.content != Content::Data);
        let header = [
            ("schema", self.schema.to_string()),
            ("schema-id", self.schema["schema-id"].to_string()),
            ("partition-spec", spec.fields_json.to_string()),
            ("partition-spec-id", spec.id.to_string()),
            ("format-version", "2".to_owned()),
            ("content", if has_deletes { "deletes" } else { "data" }.to_owned()),
        ];
        let records = entries.iter().map(|entry| {
            Datum::Record(vec![
                (0, Datum::Long(entry.status as i64)),
                (1, Datum::Long(entry.snapshot_id)),
                (3, Datum::Long(entry.file.sequence_number)),
                (4, entry.file_sequence_number.map_or(Datum::Null, Datum::Long)),
                (2, entry.file.to_datum()),
            ])
        });
        let bytes = avro::write(&entry_schema(spec), &header, self.marker, records)?;
        let oldest =
            entries.iter().filter(|it| it.status != Status::Deleted).map(|it| it.file.sequence_number).min();
        let mut fields = vec![
            (500, Datum::text(&path)),
            (501, Datum::Long(bytes.len() as i64)),
            (502, Datum::Long(spec.id.into())),
            (517, Datum::Long(has_deletes.into())),
            (515, Datum::Long(self.sequence_number)),
            (516, Datum::Long(oldest.unwrap_or(self.sequence_number))),
            (503, Datum::Long(self.id)),
            (507, summaries(spec, entries)),
        ];
        for (status, files, rows) in
            [(Status::Added, 504, 512), (Status::Existing, 505, 513), (Status::Deleted, 506, 514)]
        {
            let counts = entries.iter().filter(|it| it.status == status).map(|it| it.file.rows);
            fields.extend([
                (files, Datum::Long(counts.clone().count() as i64)),
                (rows, Datum::Long(counts.sum())),
            ]);
        }
        Ok((Manifest::parse(Datum::Record(fields)).ok_or(INCOMPLETE)?, bytes))
    }

    pub(crate) fn list(&self, manifests: &[Manifest], note: Option<&str>) -> Result<Bytes, &'static str> {
        let mut header = vec![
            ("snapshot-id", self.id.to_string()),
            ("parent-snapshot-id", json!(self.parent_id).to_string()),
            ("sequence-number", self.sequence_number.to_string()),
            ("format-version", "2".to_owned()),
        ];
        header.extend(note.map(|note| (NOTE, note.to_owned())));
        avro::write(&list_schema(), &header, self.marker, manifests.iter().map(|it| it.record.clone()))
    }
}
