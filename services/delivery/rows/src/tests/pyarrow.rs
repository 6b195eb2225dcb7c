//! Exchanges Parquet files with PyArrow.

use std::io::Write;
use std::process::{Command, Stdio};

use super::described;
use super::parquet_file::{file_of_every_type, file_of_many_numbers, file_of_many_strings};
use crate::{Compression, ParquetReader, Value};

const PRELUDE: &str = "
import sys, uuid, pyarrow as pa, pyarrow.parquet as pq
from datetime import date, datetime, time, timezone
from decimal import Decimal as D
";

fn python(script: &str, input: &[u8]) -> Vec<u8> {
    let installer = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/software.sh");
    let installed = Command::new(installer).arg("pyarrow").stderr(Stdio::inherit()).output().unwrap();
    assert!(installed.status.success(), "cannot install PyArrow");
    let mut command = Command::new(str::from_utf8(&installed.stdout).unwrap().trim());
    command.args(["-c", &format!("{PRELUDE}{script}")]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success());
    output.stdout
}

#[test]
#[ignore = "installs PyArrow"]
fn pyarrow_reads_every_type() {
    let script = r"
table = pq.ParquetFile(pa.BufferReader(sys.stdin.buffer.read())).read(use_threads=False)
first = dict(yes=True, int=-7, float=0.5, double=1.9, d9=D('-1.28'), d18=D('1.28'), d30=D('-1234567890123456789012.34'),
    date=date(2027, 1, 4), time=time(14, 30, 0, 1), at=datetime(2027, 1, 4, 14, 30, tzinfo=timezone.utc),
    local=datetime(1969, 12, 31, 23, 59, 59), text='\xe9\n', uuid=uuid.UUID('f79c3e09-677c-4bbd-a479-3f349cb785e7'),
    items=[dict(n=1, tags=['a', None]), None, dict(n=None, tags=[]), dict(n=2, tags=None)], map=[('k', [1, 2]), ('l', None)])
second = dict.fromkeys(first) | dict(int=300, double=-2.5, d30=D('0.01'), text='a', items=[])
assert table.to_pylist() == [first, second], table.to_pylist()
assert table.schema.field('items').type.value_field.metadata[b'PARQUET:field_id'] == b'16'
";
    for (compression, group_bytes_max) in [(Compression::Zstd, 1 << 20), (Compression::Snappy, 1)] {
        python(script, &file_of_every_type(compression, group_bytes_max).bytes);
    }
}

#[test]
#[ignore = "installs PyArrow"]
fn files_in_the_style_of_spark_are_read() {
    let script = "
table = pa.table(dict(
    at=pa.array([datetime(1969, 7, 20, 20, 17, 40, 5), None], pa.timestamp('us')),
    big=pa.array([2**64 - 1, 0], pa.uint64()),
    price=pa.array([D('-1.50'), None], pa.decimal128(5, 2)),
    nested=[[dict(a=[1, None]), None], []],
    map=pa.array([[(1, 'x')], None], pa.map_(pa.int32(), pa.string()))))
for version, codec in [('1.0', 'gzip'), ('2.0', 'snappy')]:
    out = pa.BufferOutputStream()
    pq.write_table(table, out, flavor='spark', compression=codec, data_page_version=version,
        use_compliant_nested_type=False)
    sys.stdout.buffer.write(out.getvalue().size.to_bytes(4, 'big') + out.getvalue().to_pybytes())
";
    let mut files = bytes::Bytes::from(python(script, &[]));
    for _ in 0..2 {
        let length = bytes::Buf::get_u32(&mut files) as usize;
        let reader = ParquetReader::all(files.split_to(length)).unwrap();
        let columns =
            "at:timestamptz big:decimal(20, 0) price:decimal(5, 2) nested:[{a:[long]}] map:<int,string>";
        assert_eq!(described(reader.columns()), columns);
        let lines: Vec<_> = reader.map(|row| Value::Struct(row.unwrap()).to_json()).collect();
        let first = concat!(
            r#"{"at":"1969-07-20T20:17:40.000005Z","big":18446744073709551615,"price":-1.50,"#,
            r#""nested":[{"a":[1,null]},null],"map":{"1":"x"}}"#
        );
        assert_eq!(lines, [first, r#"{"at":null,"big":0,"price":null,"nested":[],"map":null}"#]);
    }
}

#[test]
#[ignore = "installs PyArrow"]
fn pyarrow_reads_many_strings() {
    let script = r"
import json
for row in pq.ParquetFile(pa.BufferReader(sys.stdin.buffer.read())).read(use_threads=False).to_pylist():
    present = {name: value for name, value in row.items() if value is not None}
    sys.stdout.buffer.write(json.dumps(present, separators=(',', ':'), ensure_ascii=False).encode())
";
    for compression in [Compression::Zstd, Compression::Snappy] {
        let (file, texts) = file_of_many_strings(compression);
        assert!(python(script, &file.bytes) == texts.concat().as_bytes());
    }
}

#[test]
#[ignore = "installs PyArrow"]
fn pyarrow_reads_many_numbers() {
    let script = r"
table = pq.ParquetFile(pa.BufferReader(sys.stdin.buffer.read())).read(use_threads=False)
for position, column in enumerate(table.columns):
    numbers = [(at if position % 2 else at % 300) - 100 for at in range(21003)]
    if position < 2: numbers = [it % 3 == 0 for it in numbers]
    if position > 15: numbers = [uuid.UUID(int=it % 2**128) for it in numbers]
    assert column.to_pylist() == [None if at % 11 == 5 else it for at, it in enumerate(numbers)], position
";
    python(script, &file_of_many_numbers(Compression::Zstd).0.bytes);
}
