//! Prints a schema as Confluent's registry stores it. Ids and GUIDs depend on every byte.

use crate::decimal::Notation;
use crate::json::Value;

pub(super) fn stored(mut schema: Value) -> String {
    visit(&mut schema, |value| {
        if let Value::Number(text) = value
            && let Some(printed) = as_big_decimal(text)
        {
            *text = printed;
        }
    });
    schema.to_string()
}

/// Sorts keys as Java sorts strings. Arrays keep their order, including `required`.
pub(super) fn normalized(mut stored: Value) -> String {
    visit(&mut stored, |value| {
        if let Value::Object(members) = value {
            members.sort_by(|(one, _), (other, _)| one.encode_utf16().cmp(other.encode_utf16()));
        }
    });
    stored.to_string()
}

fn visit(value: &mut Value, change: fn(&mut Value)) {
    change(value);
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| visit(item, change)),
        Value::Object(members) => members.iter_mut().for_each(|(_, member)| visit(member, change)),
        _ => {}
    }
}

/// The result of Java's `new BigDecimal(text).toString()`, or None if the exponent is out of its range.
fn as_big_decimal(text: &str) -> Option<String> {
    let Notation { is_negative, whole, fraction, exponent, .. } = Notation::split(text)?;
    let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
    let all = format!("{whole}{fraction}");
    let (sign, digits) = match all.trim_start_matches('0') {
        "" => ("", "0"),
        digits => (if is_negative { "-" } else { "" }, digits),
    };
    let exponent = digits.len() as i64 - 1 - scale;
    let (whole, fraction, suffix) = if scale < 0 || exponent < -6 {
        (&digits[..1], digits[1..].to_owned(), format!("E{exponent:+}"))
    } else if exponent < 0 {
        ("0", "0".repeat((-exponent - 1) as usize) + digits, String::new())
    } else {
        let (whole, fraction) = digits.split_at(exponent as usize + 1);
        (whole, fraction.to_owned(), String::new())
    };
    let dot = if fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{whole}{dot}{fraction}{suffix}"))
}
