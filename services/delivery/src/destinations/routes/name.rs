//! A setting whose text has parts from the topic's name or from fields, such as `raw_!{topic:1|lower}`.
//!
//! **Invariant:** such a part has only letters, digits, `_` and `-`, and single dots if the setting permits them.

use metadata::deliveries::Selection;
use rows::{Path, Row, RowError, Value};

use crate::destinations::TemplateError;
use crate::options::SettingError;

/// PostgreSQL's limit for a name.
const FIELD_BYTES_MAX: usize = 63;
/// The tables in which destinations store their progress start with this.
const RESERVED_PREFIX: &str = "weir_";

#[derive(Clone, Copy, Default)]
pub(super) struct Style {
    pub(super) keeps_dots: bool,
    pub(super) is_lower: bool,
}

impl Style {
    /// None if the text cannot be part of a name.
    fn apply(self, text: &str) -> Option<String> {
        let is_word = |word: &str| {
            !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || c == '_' || c == '-')
        };
        let name = text
            .split('.')
            .all(is_word)
            .then(|| text.replace('.', if self.keeps_dots { "." } else { "_" }))?;
        Some(if self.is_lower { name.to_lowercase() } else { name })
    }
}

pub(super) struct Field {
    text: String,
    path: Path,
    style: Style,
}

impl Field {
    /// Empty if the row has no such value.
    pub(super) fn text_in(&self, row: &Row<'_>) -> String {
        match self.path.get(row) {
            None | Some(Value::Null | Value::List(_) | Value::Map(_) | Value::Struct(_)) => String::new(),
            Some(value) => value.text().into_owned(),
        }
    }

    pub(super) fn name_in(&self, row: &Row<'_>) -> Result<String, RowError> {
        let text = self.text_in(row);
        let is_reserved =
            |name: &str| name.to_lowercase().split('.').any(|word| word.starts_with(RESERVED_PREFIX));
        let fault = match self.style.apply(&text).filter(|name| name.len() <= FIELD_BYTES_MAX) {
            Some(name) if !is_reserved(&name) => return Ok(name),
            Some(_) => format!("must not start with {RESERVED_PREFIX}"),
            None if text.is_empty() => "is missing, empty or nested".to_owned(),
            None => format!(
                "must have at most {FIELD_BYTES_MAX} bytes of letters, digits, '_', '-' and single dots"
            ),
        };
        Err(RowError(format!("the field {:?} names the table, and {fault}", self.text)))
    }
}

enum Piece {
    Text(String),
    /// A group of the pattern.
    Topic(usize, Style),
    /// An index in the fields of all settings.
    Field(usize, Style),
}

pub(super) struct Name {
    pub(super) setting: &'static str,
    pieces: Vec<Piece>,
}

impl Name {
    /// Adds its fields to `fields`. `inner` is set if the destination reads the result as a template of its own, which
    /// then gets all expressions that it knows.
    pub(super) fn parse(
        setting: &'static str,
        text: &str,
        inner: Option<Style>,
        groups: usize,
        fields: &mut Vec<Field>,
    ) -> Result<Name, SettingError> {
        let mut texts = text.split("!{");
        let mut pieces = vec![Piece::Text(texts.next().unwrap_or_default().to_owned())];
        for text in texts {
            let (whole, after) = text
                .split_once('}')
                .ok_or(SettingError::Template(setting, TemplateError::UnclosedExpression))?;
            let (expression, style) = split_style(whole, inner.unwrap_or_default());
            let unchanged = inner.map(|_| Piece::Text(format!("!{{{whole}}}")));
            let piece = match expression.split_once(':') {
                None if expression == "topic" => {
                    unchanged.filter(|_| whole == expression).or(Some(Piece::Topic(0, style)))
                }
                Some(("topic", number)) => {
                    number.parse().ok().filter(|it| *it <= groups).map(|it| Piece::Topic(it, style))
                }
                Some(("field", text)) => {
                    let path = Path::parse(text)
                        .map_err(|why| SettingError::Template(setting, TemplateError::Field(why)))?;
                    fields.push(Field { text: text.to_owned(), path, style });
                    unchanged.or(Some(Piece::Field(fields.len() - 1, style)))
                }
                _ => unchanged,
            };
            let rule = || {
                format!(
                    "has the unknown expression {whole:?}: use topic, field:NAME, or topic:N for a group of topic.pattern"
                )
            };
            pieces.push(piece.ok_or_else(|| SettingError::invalid(setting, rule()))?);
            pieces.push(Piece::Text(after.to_owned()));
        }
        Ok(Name { setting, pieces })
    }

    pub(super) fn is_constant(&self) -> bool {
        self.pieces.iter().all(|piece| matches!(piece, Piece::Text(_)))
    }

    pub(super) fn has_fields(&self) -> bool {
        self.pieces.iter().any(|piece| matches!(piece, Piece::Field(..)))
    }

    /// An example stands for an empty topic and for missing values, so that the other settings can be checked.
    pub(super) fn render(
        &self,
        selection: &Selection,
        topic: &str,
        values: &[String],
    ) -> Result<String, SettingError> {
        let example = |style: &Style| if style.keeps_dots { "an.example" } else { "example" };
        let mut name = String::new();
        for piece in &self.pieces {
            match piece {
                Piece::Text(text) => name.push_str(text),
                Piece::Field(index, style) => {
                    name.push_str(values.get(*index).map_or(example(style), String::as_str))
                }
                Piece::Topic(_, style) if topic.is_empty() => name.push_str(example(style)),
                Piece::Topic(group, style) => {
                    let part = selection.group(topic, *group).unwrap_or_default();
                    let invalid = || {
                        SettingError::invalid(
                            self.setting,
                            format!("cannot take {part:?} from the topic's name"),
                        )
                    };
                    name.push_str(&style.apply(part).ok_or_else(invalid)?);
                }
            }
        }
        Ok(name)
    }
}

fn split_style(mut expression: &str, mut style: Style) -> (&str, Style) {
    while let Some((rest, modifier @ ("lower" | "dots"))) = expression.rsplit_once('|') {
        style.is_lower |= modifier == "lower";
        style.keeps_dots |= modifier == "dots";
        expression = rest;
    }
    (expression, style)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(text: &str, inner: Option<Style>, topic: &str, value: &str) -> Option<String> {
        let mut fields = Vec::new();
        let name = Name::parse("table", text, inner, 1, &mut fields).ok()?;
        let row = vec![("t".into(), Value::String(value.into()))];
        let values: Option<Vec<_>> = fields.iter().map(|field| field.name_in(&row).ok()).collect();
        name.render(&Selection::new("d", "", r"db\.(.*)", "").unwrap(), topic, &values?).ok()
    }

    #[test]
    fn parts_come_from_the_topic_and_from_fields() {
        for (text, name) in
            [("a.!{topic}", "a.db_x_Y"), ("!{topic:1|lower|dots}", "x.y"), ("!{field:t}_1", "b_C_1")]
        {
            assert_eq!(render(text, None, "db.x.Y", "b.C").unwrap(), name);
        }
        let prefix = render("!{topic:1}/!{topic}/!{field:t}/!{random}", Some(Style::default()), "db.x", "b");
        assert_eq!(prefix.unwrap(), "x/!{topic}/!{field:t}/!{random}");
        for text in ["!{topic:2}", "!{topic", "!{random}", "!{topic|upper}", "!{field:}"] {
            assert_eq!(render(text, None, "db.x", "b"), None, "{text}");
        }
    }

    #[test]
    fn data_cannot_leave_its_part_of_a_name() {
        for value in [
            "",
            "..",
            "../a",
            "a/b",
            "a\"b",
            "a'b",
            "a b",
            "%2e",
            "!{topic}",
            "a\0",
            "a.WEIR_x",
            &"x".repeat(64),
        ] {
            assert_eq!(render("!{field:t|dots}", None, "db.x", value), None, "{value}");
        }
        assert_eq!(render("!{topic:1|dots}", None, "db...", "b"), None);
    }
}
