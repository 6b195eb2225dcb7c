//! Conditions on JSON documents, such as `$.items[*].price > 10`. They are evaluated in one pass over the tokens.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use super::decode::json::{Kind, Token, tokens};

/// Each operator with the orderings that satisfy it. Longer operators come first.
const OPERATORS: [(&str, &[Ordering]); 7] = [
    ("==", &[Equal]),
    ("!=", &[Less, Greater]),
    ("<=", &[Less, Equal]),
    (">=", &[Greater, Equal]),
    ("=", &[Equal]),
    ("<", &[Less]),
    (">", &[Greater]),
];

#[derive(Clone, Debug)]
enum Step {
    Name(String),
    Index(usize),
    Any,
}

/// A path, and optionally a comparison. Without a comparison, the path only has to exist.
#[derive(Clone, Debug)]
pub(crate) struct JsonPath {
    steps: Vec<Step>,
    comparison: Option<(&'static [Ordering], String)>,
}

impl JsonPath {
    pub(crate) fn parse(text: &str) -> Result<JsonPath, String> {
        let text = text.trim();
        let rooted = match text.strip_prefix('$') {
            Some(rest) => rest.to_owned(),
            None if text.starts_with(['.', '[']) => text.to_owned(),
            None => format!(".{text}"),
        };
        let examples =
            "Invalid JSON path. Examples: $.user.id = 7, $.items[*].price > 10, $[\"a b\"] != \"x\".";
        JsonPath::parse_steps(&rooted).ok_or_else(|| examples.to_owned())
    }

    fn parse_steps(mut rest: &str) -> Option<JsonPath> {
        let mut steps = Vec::new();
        while rest.starts_with(['.', '[']) {
            let (step, after) = parse_step(rest)?;
            steps.push(step);
            rest = after;
        }
        if rest.is_empty() {
            return Some(JsonPath { steps, comparison: None });
        }
        let rest = rest.trim_start();
        let (operator, orderings) = OPERATORS.into_iter().find(|(operator, _)| rest.starts_with(operator))?;
        let operand = rest[operator.len()..].trim();
        (!operand.is_empty()).then(|| JsonPath { steps, comparison: Some((orderings, unquoted(operand))) })
    }

    /// Whether any value at the path satisfies the comparison.
    pub(crate) fn matches(&self, json: &str) -> bool {
        self.select(json).any(|value| match &self.comparison {
            None => true,
            Some((orderings, operand)) => match compare(value, operand) {
                Some(ordering) => orderings.contains(&ordering),
                None => *orderings == [Less, Greater],
            },
        })
    }

    /// The first token of each value at the path.
    fn select<'a>(&self, json: &'a str) -> impl Iterator<Item = Token<'a>> {
        // For each open object or array: the name and the index of its current item.
        let mut position: Vec<(Option<Token<'a>>, usize)> = Vec::new();
        tokens(json).filter(move |token| {
            let is_selected = matches!(token.kind, Kind::Open | Kind::String | Kind::Literal)
                && position.len() == self.steps.len()
                && self.steps.iter().zip(&position).all(|(step, (name, index))| step.selects(*name, *index));
            match (token.kind, position.last_mut()) {
                (Kind::Name, Some((name, _))) => *name = Some(*token),
                (Kind::Comma, Some((_, index))) => *index += 1,
                (Kind::Open, _) => position.push((None, 0)),
                (Kind::Close, _) => position.truncate(position.len().saturating_sub(1)),
                _ => {}
            }
            is_selected
        })
    }
}

impl Step {
    fn selects(&self, name: Option<Token<'_>>, index: usize) -> bool {
        match (self, name) {
            (Step::Any, _) => true,
            // An escape has at most six bytes for each byte. A longer name need not be read for each value under it.
            (Step::Name(wanted), Some(name)) => {
                name.text.len() <= wanted.len() * 6 + 2 && name.unquoted() == *wanted
            }
            (Step::Index(wanted), None) => *wanted == index,
            _ => false,
        }
    }
}

/// Parses `.name`, `.*`, `[0]`, `[*]` or `["name"]`, and returns the text after it.
fn parse_step(text: &str) -> Option<(Step, &str)> {
    if let Some(rest) = text.strip_prefix('.') {
        let (name, rest) =
            rest.split_at(rest.find(['.', '[', ' ', '=', '!', '<', '>']).unwrap_or(rest.len()));
        let step = if name == "*" { Step::Any } else { Step::Name(name.to_owned()) };
        return (!name.is_empty()).then_some((step, rest));
    }
    let (inner, rest) = text.strip_prefix('[')?.split_once(']')?;
    let step = match inner {
        "*" => Step::Any,
        name if name.starts_with(['"', '\'']) => Step::Name(unquoted(name)),
        index => Step::Index(index.parse().ok()?),
    };
    Some((step, rest))
}

fn unquoted(text: &str) -> String {
    let in_single_quotes = text.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
    in_single_quotes.map_or_else(|| Token { kind: Kind::String, text }.unquoted().into_owned(), str::to_owned)
}

/// Compares strings as text, integers exactly, and other numbers as floating-point numbers.
fn compare(value: Token<'_>, operand: &str) -> Option<Ordering> {
    match value.kind {
        Kind::String => Some((*value.unquoted()).cmp(operand)),
        Kind::Literal if value.text == operand => Some(Equal),
        _ => match (value.text.parse::<i128>(), operand.parse::<i128>()) {
            (Ok(value), Ok(operand)) => Some(value.cmp(&operand)),
            _ => value.text.parse::<f64>().ok()?.partial_cmp(&operand.parse().ok()?),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_select_and_compare_values() {
        let json = r#"{"id":9223372036854775807,"a b":"\u00e9","items":[{"n":1.5},{"n":20}],"gone":null}"#;
        for (condition, expected) in [
            ("$.id = 9223372036854775807", true),
            ("$.id = 9223372036854775806", false),
            ("id>9223372036854775806", true),
            ("$['a b'] == \"é\"", true),
            ("$.items[*].n >= 20", true),
            ("$.items[0].n >= 20", false),
            ("$.*[0].n = 1.50", true),
            ("$.items[1]", true),
            ("$.items[2]", false),
            ("$.n", false),
            ("$[0]", false),
            ("gone = null", true),
            ("gone > 1", false),
            ("items != null", true),
            ("absent != 1", false),
        ] {
            assert_eq!(JsonPath::parse(condition).unwrap().matches(json), expected, "{condition}");
        }
    }

    #[test]
    fn malformed_conditions_are_rejected() {
        for text in ["", "$..a", "$.a[", "$.a[x]", "$.a =", "$.a ~ 1", "$a"] {
            assert!(JsonPath::parse(text).is_err(), "{text}");
        }
    }
}
