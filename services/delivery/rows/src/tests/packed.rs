//! Packed rows.

use super::{every_type, value};
use crate::{Type, Value, pack, unpack};

#[test]
fn a_packed_row_keeps_every_type_and_a_part_of_it_is_an_error() {
    let (columns, texts) = every_type();
    let plain = value(texts[0]);
    let mut values = vec![plain.fit(&Type::Struct(columns), "row").unwrap()];
    values.push(Value::Number("1e400".into()));
    values.extend([254, 255, 256].map(|length| Value::Bytes(vec![255; length].into())));
    let row = Value::Struct(Value::List(values).into_row("all"));
    let mut bytes = Vec::new();
    pack(&row, &mut bytes);
    assert_eq!(unpack(&bytes), Ok(row));
    assert!((0..bytes.len()).all(|end| unpack(&bytes[..end]).is_err()));
}
