//! Values as parts of URLs, HTML and tables, and strings as code points.

use super::budget::{Machine, Outcome, STEP, error, or_error};
use super::functions::{Function, list, string};
use super::operators::{Class, class, integer};
use crate::Value;

type Escapes = &'static [(char, &'static str)];

/// The first character of each list also occurs in the replacements, so it must come first.
const HTML: Escapes = &[('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('\'', "&apos;"), ('"', "&quot;")];
const TSV: Escapes = &[('\\', "\\\\"), ('\t', "\\t"), ('\r', "\\r"), ('\n', "\\n")];
const CSV: Escapes = &[('"', "\"\"")];

pub(super) fn find(name: &str) -> Option<Function> {
    Some(match name {
        "@uri" => |machine, input, _| machine.percent_encoded(input).map(string),
        "@html" => |machine, input, _| machine.escaped(input, HTML).map(string),
        "@csv" => |machine, input, _| machine.table_line(input, ",", "\"", CSV).map(string),
        "@tsv" => |machine, input, _| machine.table_line(input, "\t", "", TSV).map(string),
        "explode" => |machine, input, _| {
            let text = machine.string(input)?;
            machine.pay(text.chars().count() * STEP)?;
            Ok(Value::List(text.chars().map(|it| Value::Long(u32::from(it).into())).collect()))
        },
        "implode" => |machine, input, _| {
            machine.pay_for(input)?;
            let characters = list(input)?.iter().map(|it| char::from_u32(u32::try_from(integer(it)?).ok()?));
            or_error(characters.collect::<Option<String>>().map(string), "an item is not a code point")
        },
        _ => return None,
    })
}

/// Gives numbers the text that jq 1.6 prints. A number that a double would round stays as it is.
pub(super) fn shorten_numbers(value: &mut Value<'_>) {
    match value {
        Value::List(items) => items.iter_mut().for_each(shorten_numbers),
        Value::Struct(row) => row.iter_mut().for_each(|(_, item)| shorten_numbers(item)),
        Value::Number(_) | Value::Double(_) => {
            if let Some(text) = value.exact_double().and_then(short_text) {
                *value = Value::Number(text.into());
            }
        }
        _ => {}
    }
}

/// None unless the number is finite.
fn short_text(number: f64) -> Option<String> {
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e')?;
    let exponent: i32 = exponent.parse().ok()?;
    let digits = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32;
    let is_plain = (-4..digits + 15).contains(&exponent);
    Some(if is_plain { number.to_string() } else { format!("{mantissa}e{exponent:+03}") })
}

impl Machine<'_> {
    fn percent_encoded(&mut self, input: &Value) -> Outcome<String> {
        let text = self.text(input)?;
        self.pay(3 * text.len())?;
        let unreserved = if self.expression.prints_like_1_6 { "-_.~!*'()" } else { "-_.~" };
        let mut encoded = String::new();
        for byte in text.bytes() {
            if byte.is_ascii_alphanumeric() || unreserved.as_bytes().contains(&byte) {
                encoded.push(char::from(byte));
            } else {
                encoded += &format!("%{byte:02X}");
            }
        }
        Ok(encoded)
    }

    fn escaped(&mut self, input: &Value, escapes: Escapes) -> Outcome<String> {
        let mut text = self.text(input)?.into_owned();
        for &(sign, escape) in escapes {
            self.pay(text.len() + text.matches(sign).count() * escape.len())?;
            text = text.replace(sign, escape);
        }
        Ok(text)
    }

    fn table_line(
        &mut self,
        input: &Value,
        separator: &str,
        quote: &str,
        escapes: Escapes,
    ) -> Outcome<String> {
        self.pay_for(input)?;
        let mut cells = Vec::new();
        for item in list(input)? {
            // It fails for Debezium's placeholder.
            self.condition(item)?;
            cells.push(match class(item) {
                Class::Null => String::new(),
                Class::Boolean | Class::Number => self.text(item)?.into_owned(),
                Class::String => format!("{quote}{}{quote}", self.escaped(item, escapes)?),
                Class::Array | Class::Object => {
                    return error(format!("a cell cannot be {}", item.description()));
                }
            });
        }
        Ok(cells.join(separator))
    }
}
