//! Writing and reading Parquet.

use parquet::file::reader::{FileReader, SerializedFileReader};
use proptest::prelude::*;

use super::{Growing, any_value, config, described, every_type, row};
use crate::number::compare_texts;
use crate::{
    Column, Compression, ParquetFile, ParquetFooter, ParquetReader, ParquetWriter, Row, Type, Value,
    assign_ids, field,
};

fn lines(reader: ParquetReader) -> Vec<String> {
    reader.map(|row| Value::Struct(row.unwrap()).to_json()).collect()
}

pub(super) fn file_of_every_type(compression: Compression, group_bytes_max: usize) -> ParquetFile {
    let (columns, texts) = every_type();
    let mut writer = ParquetWriter::new(&columns, compression);
    writer.group_bytes_max = group_bytes_max;
    texts.iter().for_each(|text| writer.push(&row(text)).unwrap());
    writer.finish().unwrap()
}

#[test]
fn every_type_is_read_as_it_was_written() {
    for compression in [Compression::None, Compression::Snappy, Compression::Zstd] {
        let reader = ParquetReader::all(file_of_every_type(compression, 1 << 20).bytes).unwrap();
        assert_eq!((reader.columns(), reader.rows()), (&every_type().0[..], 2));
        assert_eq!(lines(reader), every_type().1);
    }
}

#[test]
fn bounds_cover_all_row_groups_in_the_encoding_of_iceberg() {
    let file = file_of_every_type(Compression::None, 1);
    let bounds =
        |id: i32| [&file.statistics[&id].lower, &file.statistics[&id].upper].map(|own| own.clone().unwrap());
    assert_eq!(bounds(1), [[1], [1]]);
    assert_eq!(bounds(2), [-7, 300].map(i32::to_le_bytes));
    assert_eq!(bounds(4), [-2.5, 1.9].map(f64::to_le_bytes));
    assert_eq!((bounds(5), bounds(6)), ([vec![0x80], vec![0x80]], [vec![0, 0x80], vec![0, 0x80]]));
    assert_eq!((bounds(7)[0].len(), &bounds(7)[1][..]), (10, &[1][..]));
    assert_eq!(bounds(11)[0], (-1_000_000_i64).to_le_bytes());
    assert_eq!(bounds(12), ["a".as_bytes(), "é\n".as_bytes()]);
    assert_eq!((file.statistics[&1].values, file.statistics[&1].nulls), (2, 1));
    assert_eq!([&file.statistics[&13].lower, &file.statistics[&17].lower], [&None, &None]);
}

#[test]
fn bounds_leave_out_nan_and_enclose_long_strings() {
    let mut columns =
        [Column::new("x", Type::Double), Column::new("s", Type::String), Column::new("b", Type::Bytes)];
    assign_ids(&mut columns, &mut 0);
    let (mut writer, long) = (ParquetWriter::new(&columns, Compression::None), "é".repeat(500));
    for x in [f64::NAN, 2.0, -f64::NAN] {
        writer
            .push(&vec![("x".into(), Value::Double(x)), ("s".into(), Value::String((*long).into()))])
            .unwrap();
    }
    let all = writer.finish().unwrap().statistics;
    let two = Some(2_f64.to_le_bytes().to_vec());
    assert_eq!((all[&1].nans, &all[&1].lower, &all[&1].upper), (2, &two, &two));
    let [lower, upper] =
        [&all[&2].lower, &all[&2].upper].map(|own| String::from_utf8(own.clone().unwrap()).unwrap());
    assert!(lower < long && long < upper && upper.len() <= 64);
    assert_eq!((all[&3].nulls, &all[&3].lower), (3, &None));
}

#[test]
fn the_paths_of_position_deletes_have_whole_bounds() {
    let column = Column { id: Some(2_147_483_546), ..Column::new("file_path", Type::String) };
    let (mut writer, path) = (ParquetWriter::new(&[column], Compression::None), "a".repeat(500));
    writer.push(&Value::String((*path).into()).into_row("file_path")).unwrap();
    let found = writer.finish().unwrap().statistics.into_values().next().unwrap();
    assert_eq!([found.lower.unwrap(), found.upper.unwrap()], [path.as_bytes(); 2]);
}

#[test]
fn a_rejected_row_leaves_no_trace() {
    let (columns, texts) = every_type();
    let write = |rejected: &[&str]| {
        let mut writer = ParquetWriter::new(&columns, Compression::None).require(&[2]);
        for text in texts {
            writer.push(&row(text)).unwrap();
            rejected.iter().for_each(|text| drop(writer.push(&row(text)).unwrap_err()));
        }
        writer.finish().unwrap().bytes
    };
    let rejected = [
        r#"{"int":1,"text":"lost","items":[{"n":5,"tags":["x"]},{"tags":["y",3]}]}"#,
        r#"{"int":1,"map":{"a":[1],"b":[2,"x"]}}"#,
        r#"{"int":1,"d30":1,"unknown":1}"#,
        r#"{"text":"the required column is missing"}"#,
    ];
    assert_eq!(write(&rejected), write(&[]));
    assert_eq!(lines(ParquetReader::all(write(&[])).unwrap()), texts);
}

#[test]
fn the_reader_projects_by_id_or_name_and_widens() {
    let file = file_of_every_type(Compression::Zstd, 1).bytes;
    let with_id = |id, name, kind| Column { id: Some(id), ..Column::new(name, kind) };
    let columns = [
        with_id(2, "renamed", Type::Long),
        with_id(99, "text", Type::String),
        Column::new("d9", Type::Decimal { precision: 20, scale: 2 }),
        with_id(14, "items", Type::list(Type::Struct(vec![with_id(98, "n", Type::Long)]))),
    ];
    let expected = [
        r#"{"renamed":-7,"text":null,"d9":-1.28,"items":[{"n":null},null,{"n":null},{"n":null}]}"#,
        r#"{"renamed":300,"text":null,"d9":null,"items":[]}"#,
    ];
    assert_eq!(lines(ParquetReader::new(file.clone(), &columns).unwrap()), expected);
    let mut misfit = ParquetReader::new(file.clone(), &[Column::new("double", Type::Long)]).unwrap();
    assert!(misfit.next().unwrap().is_err() && misfit.next().is_none());
    assert!(ParquetReader::new(file.clone(), &[Column::new("items", Type::Long)]).is_err());
    assert!(ParquetReader::all(file.slice(..file.len() - 1)).is_err());
}

#[test]
fn single_columns_are_read_from_their_ranges() {
    let file = file_of_every_type(Compression::Zstd, 1).bytes;
    let length = ParquetFooter::length(&file[file.len() - 8..]).unwrap() as usize;
    assert!(ParquetFooter::parse(&file.slice(file.len() - length + 1..)).is_err());
    let footer = ParquetFooter::parse(&file.slice(file.len() - length..)).unwrap();
    let columns = [11, 1, 2].map(|at| every_type().0[at].clone());
    let ranges = footer.ranges(1, &columns).unwrap();
    assert_eq!((footer.groups(), ranges.len()), (2, 2));
    let pieces: Vec<_> =
        ranges.iter().map(|it| (it.start, file.slice(it.start as usize..it.end as usize))).collect();
    let read = |group| ParquetReader::of_group(&footer, group, &columns, pieces.clone()).unwrap();
    assert_eq!(lines(read(1)), [r#"{"text":"a","int":300,"float":null}"#]);
    assert!(read(0).next().unwrap().is_err());
}

#[test]
fn long_lists_and_many_rows_cross_the_batches_of_writer_and_reader() {
    let list = |length: i64| Value::List((0..length).map(Value::Long).collect());
    let rows: Vec<_> =
        (0..1500).map(|at| list(if at == 700 { 3000 } else { at % 4 }).into_row("a")).collect();
    let mut writer = Growing::new(Compression::Snappy);
    writer.1.group_bytes_max = 60_000;
    rows.iter().for_each(|row| writer.push(row.clone()));
    let read: Result<Vec<_>, _> = ParquetReader::all(writer.1.finish().unwrap().bytes).unwrap().collect();
    assert_eq!(read.unwrap(), rows);
}

#[test]
fn only_columns_with_repeated_values_get_a_dictionary() {
    let mut writer = Growing::new(Compression::None);
    for at in 0..100 {
        let text = format!(r#"{{"s":{{"id":{at},"l":["x{}"]}},"text":"x{at}","n":{}}}"#, at % 9, at % 9);
        writer.push(row(&text));
    }
    let file = SerializedFileReader::new(writer.1.finish().unwrap().bytes).unwrap();
    let chunks = file.metadata().row_group(0).columns().iter();
    let has_dictionary: Vec<_> = chunks.map(|chunk| chunk.dictionary_page_offset().is_some()).collect();
    assert_eq!(has_dictionary, [false, true, false, true]);
}

/// Columns of strings over several pages: `nN` has N distinct values, and `late` outgrows its dictionary.
pub(super) fn file_of_many_strings(compression: Compression) -> (ParquetFile, Vec<String>) {
    let mut writer = Growing::new(compression);
    let mut texts = Vec::new();
    for at in 0..21_003 {
        let cycles = [1, 2, 3, 256, 257].map(|count| format!(r#""n{count}":"{}""#, at % count)).join(",");
        let (late, runs) = (if at < 3000 { 0 } else { at }, if at < 600 { at / 2 } else { at / 1100 + 280 });
        let list = [r#""a",null,"""#, "", r#""é""#][at % 3];
        let rare = if at % 20_999 == 0 { r#","rare":"r""# } else { "" };
        texts.push(format!(r#"{{{cycles},"late":"{late:070}","runs":"{runs}","list":[{list}]{rare}}}"#));
        writer.push(row(&texts[at]));
    }
    (writer.1.finish().unwrap(), texts)
}

#[test]
fn strings_cross_pages_and_the_limits_of_dictionaries() {
    let (file, texts) = file_of_many_strings(Compression::None);
    let read = ParquetReader::all(file.bytes.clone()).unwrap().map(Result::unwrap);
    let present = read.map(|row| row.into_iter().filter(|(_, value)| !value.is_null()).collect::<Vec<_>>());
    assert!(present.eq(texts.iter().map(|text| row(text))));
    let file = SerializedFileReader::new(file.bytes).unwrap();
    let [.., late, runs, _, rare] = file.metadata().row_group(0).columns() else { panic!("too few columns") };
    assert!(late.dictionary_page_offset().is_none() && runs.dictionary_page_offset().is_some());
    assert_eq!(rare.statistics().unwrap().null_count_opt(), Some(21_001));
    let bounds = runs.statistics().map(|it| [it.min_bytes_opt().unwrap(), it.max_bytes_opt().unwrap()]);
    assert_eq!(bounds, Some(["0", "99"].map(str::as_bytes)));
}

/// Each type of a fixed width over several pages, with nulls. The values of the first column of a pair repeat.
pub(super) fn file_of_many_numbers(compression: Compression) -> (ParquetFile, Vec<Row<'static>>) {
    let decimal = |precision| Type::Decimal { precision, scale: 0 };
    let kinds = [
        Type::Boolean,
        Type::Int,
        Type::Long,
        Type::Float,
        Type::Double,
        decimal(9),
        decimal(18),
        decimal(30),
        Type::Uuid,
    ];
    let pairs = kinds.iter().flat_map(|kind| [kind; 2]).enumerate();
    let mut columns = Vec::from_iter(pairs.map(|(at, kind)| Column::new(format!("c{at}"), kind.clone())));
    assign_ids(&mut columns, &mut 0);
    let field = |at: i64, position: usize| {
        let Column { name, kind, .. } = &columns[position];
        let number = if position.is_multiple_of(2) { at % 300 } else { at } - 100;
        let value = match kind {
            _ if at % 11 == 5 => Value::Null,
            Type::Boolean => Value::Boolean(number % 3 == 0),
            Type::Uuid => Value::Uuid(i128::from(number).to_be_bytes()),
            _ => Value::Long(number).fit(kind, name).unwrap().into_owned(),
        };
        (name.clone().into(), value)
    };
    let rows: Vec<Row> = (0..21_003).map(|at| (0..columns.len()).map(|it| field(at, it)).collect()).collect();
    let mut writer = ParquetWriter::new(&columns, compression);
    rows.iter().for_each(|row| writer.push(row).unwrap());
    (writer.finish().unwrap(), rows)
}

#[test]
fn numbers_cross_pages_with_and_without_a_dictionary() {
    let (file, rows) = file_of_many_numbers(Compression::None);
    assert!(ParquetReader::all(file.bytes).unwrap().map(Result::unwrap).eq(rows));
    let bounds =
        |id| [&file.statistics[&id].lower, &file.statistics[&id].upper].map(|it| it.clone().unwrap());
    assert_eq!(bounds(4), [-100, 20_902].map(i32::to_le_bytes));
    assert_eq!(bounds(5), [-100, 199].map(i64::to_le_bytes));
    assert_eq!(bounds(7), [-100.0, 199.0].map(f32::to_le_bytes));
    assert_eq!(bounds(15), [vec![0x9c], vec![0, 199]]);
    assert!(file.statistics.values().all(|it| (it.values, it.nulls, it.nans) == (21_003, 1909, 0)));
}

#[test]
fn names_that_differ_in_any_byte_are_different_columns() {
    for (length, at) in (1..20).flat_map(|length| (0..length).map(move |at| (length, at))) {
        let (name, mut other) = ("a".repeat(length), "a".repeat(length));
        other.replace_range(at..=at, "b");
        let mut writer = ParquetWriter::new(&[Column::new(&name, Type::Long)], Compression::None);
        assert!(writer.push(&Value::Long(1).into_row(&other)).is_err(), "{other}");
        writer.push(&Value::Long(1).into_row(&name)).unwrap();
    }
}

#[test]
fn rows_without_fields_are_counted() {
    fn assert_movable<T: Send>(_: &T) {}
    let mut writer = Growing::new(Compression::None);
    assert_movable(&writer.1);
    writer.push(row("{}"));
    let file = writer.1.finish().unwrap();
    assert_eq!((file.rows, described(&file.columns).as_str()), (1, "value:json"));
    let reader = ParquetReader::all(file.bytes).unwrap();
    assert_movable(&reader);
    assert_eq!(lines(reader), [r#"{"value":null}"#]);
}

/// Equal apart from the spelling of numbers, the order of fields, and fields that are null.
pub(super) fn is_same(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::List(left), Value::List(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(left, right)| is_same(left, right))
        }
        (Value::Struct(left), Value::Struct(right)) => left.iter().chain(right).all(|(name, _)| {
            is_same(field(left, name).unwrap_or(&Value::Null), field(right, name).unwrap_or(&Value::Null))
        }),
        _ => match (left.number_text(), right.number_text()) {
            (Some(left), Some(right)) => compare_texts(&left, &right).unwrap().is_eq(),
            _ => left == right,
        },
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn a_growing_file_keeps_every_value(
        values in prop::collection::vec(any_value(), 1..8),
        group_bytes_max in prop::sample::select(vec![1, 100, 1 << 20]),
    ) {
        let rows: Vec<_> = values.into_iter().map(|value| value.into_row("a")).collect();
        let mut writer = Growing::new(Compression::None);
        writer.1.group_bytes_max = group_bytes_max;
        rows.iter().for_each(|row| writer.push(row.clone()));
        let file = writer.1.finish().unwrap();
        let read: Vec<_> = ParquetReader::all(file.bytes).unwrap().map(Result::unwrap).collect();
        prop_assert_eq!(read.len(), rows.len());
        for (written, read) in rows.into_iter().zip(read) {
            let written = Value::Struct(written);
let read = Value::Struct(read);
            prop_assert!(written.fit(&Type::Struct(file.columns.clone()), "row").is_ok());
            prop_assert!(is_same(&written, &read), "{} became {}", written.to_json(), read.to_json());
        }
    }
}
