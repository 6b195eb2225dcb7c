//! Tests of the public functions, and the values that they share.

mod columns;
mod declarations;
mod fitting;
mod jq;
mod json;
mod packed;
mod parquet_file;
mod pyarrow;
mod speed;
mod typed;

use proptest::prelude::*;

use crate::{Column, Columns, Compression, ParquetWriter, Row, RowError, Rules, Type, Value, parse_json};

impl Columns {
    /// Without rules.
    fn add(&mut self, row: &Row<'_>, schema: Option<&[Column]>) -> Result<bool, RowError> {
        self.fit(&mut row.clone(), schema, &Rules::default())
    }

    /// Writes a row to a file whose columns follow these.
    fn write(&mut self, writer: &mut ParquetWriter, mut row: Row<'_>, rules: &Rules<'_>) {
        if self.fit(&mut row, None, rules).unwrap() {
            writer.grow(self.to_vec());
        }
        writer.push(&row).unwrap();
    }
}

/// A file that gets the columns of its rows.
struct Growing(Columns, ParquetWriter);

impl Growing {
    fn new(compression: Compression) -> Growing {
        Growing(Columns::default(), ParquetWriter::new(&[], compression))
    }

    fn push(&mut self, row: Row<'_>) {
        self.0.write(&mut self.1, row, &Rules::default());
    }
}

fn value(text: &str) -> Value<'_> {
    parse_json(text.as_bytes()).unwrap()
}

fn row(text: &str) -> Row<'_> {
    value(text).into_row("value")
}

/// Such as `a:long b:[string] c:{d:json}`.
fn described(columns: &[Column]) -> String {
    fn kind(of: &Type) -> String {
        match of {
            Type::List(element) => format!("[{}]", kind(&element.kind)),
            Type::Map(entry) => format!("<{},{}>", kind(&entry[0].kind), kind(&entry[1].kind)),
            Type::Struct(fields) => format!("{{{}}}", described(fields)),
            _ => of.to_string(),
        }
    }
    columns
        .iter()
        .map(|column| format!("{}:{}", column.name, kind(&column.kind)))
        .collect::<Vec<_>>()
        .join(" ")
}

fn config() -> ProptestConfig {
    ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() }
}

/// JSON values with few names, so that the types of a field collide.
fn any_value() -> impl Strategy<Value = Value<'static>> {
    let numbers = vec!["1.9", "-0.25", "1e3", "1e400", "18446744073709551616", "0.1234567890123456789012"];
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::Boolean),
        prop_oneof![-9..9_i64, any::<i64>()].prop_map(Value::Long),
        prop::sample::select(numbers).prop_map(|text| Value::Number(text.into())),
        prop::collection::vec(any::<char>(), 0..12)
            .prop_map(|text| Value::String(String::from_iter(text).into())),
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        let fields =
            prop::collection::btree_map(prop::sample::select(vec!["a", "b", "c"]), inner.clone(), 0..4);
        prop_oneof![
            prop::collection::vec(inner, 0..4).prop_map(Value::List),
            fields.prop_map(|fields| Value::Struct(
                fields.into_iter().map(|(name, of)| (name.into(), of)).collect()
            )),
        ]
    })
}

/// Columns of every type, and two rows for them as JSON.
fn every_type() -> (Vec<Column>, [&'static str; 2]) {
    let decimal = |precision| Type::Decimal { precision, scale: 2 };
    let item =
        Type::Struct(vec![Column::new("n", Type::Long), Column::new("tags", Type::list(Type::String))]);
    let kinds = [
        ("yes", Type::Boolean),
        ("int", Type::Int),
        ("float", Type::Float),
        ("double", Type::Double),
        ("d9", decimal(9)),
        ("d18", decimal(18)),
        ("d30", decimal(30)),
        ("date", Type::Date),
        ("time", Type::Time),
        ("at", Type::Timestamp { has_zone: true }),
        ("local", Type::Timestamp { has_zone: false }),
        ("text", Type::String),
        ("uuid", Type::Uuid),
        ("items", Type::list(item)),
        ("map", Type::map(Type::String, Type::list(Type::Int))),
    ];
    let mut columns = kinds.map(|(name, kind)| Column::new(name, kind)).to_vec();
    crate::assign_ids(&mut columns, &mut 0);
    let first = concat!(
        r#"{"yes":true,"int":-7,"float":0.5,"double":1.9,"d9":-1.28,"d18":1.28,"d30":-1234567890123456789012.34,"#,
        r#""date":"2027-01-04","time":"14:30:00.000001","at":"2027-01-04T14:30:00Z","local":"1969-12-31T23:59:59","#,
        r#""text":"é\n","uuid":"f79c3e09-677c-4bbd-a479-3f349cb785e7","#,
        r#""items":[{"n":1,"tags":["a",null]},null,{"n":null,"tags":[]},{"n":2,"tags":null}],"map":{"k":[1,2],"l":null}}"#,
    );
    let second = concat!(
        r#"{"yes":null,"int":300,"float":null,"double":-2.5,"d9":null,"d18":null,"d30":0.01,"date":null,"time":null,"#,
        r#""at":null,"local":null,"text":"a","uuid":null,"items":[],"map":null}"#,
    );
    (columns, [first, second])
}
