//! Conditions on JSON documents, such as `$.items[*].price > 10`. They are evaluated in one pass over the tokens.
//!
//! **Invariant:** syntax that this module does not know is an error. It never becomes part of a name or an operand.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use schemas::decimal::Number;

use super::decode::json::{self, Kind, Token, tokens};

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
/// The words between conditions. True starts an alternative.
const CONNECTIVES: [(&str, bool); 4] = [("&&", false), ("and ", false), ("||", true), ("or ", true)];
/// An operand needs quotes to contain one of these.
const RESERVED: [char; 19] =
    ['$', '&', '|', '=', '!', '<', '>', '~', '(', ')', '[', ']', '{', '}', ',', ';', '"', '\'', '*'];
const INVALID: &str = "Invalid JSON path. Examples: $.user.id = 7, $.items[*].price > 10 && $[\"a b\"] != \"x\". \
                       Put a text with special characters in quotes.";

const FIELDS_MAX: usize = 8;
const FIELDS_BYTES_MAX: usize = 1000;

#[derive(Clone, Debug)]
enum Step {
    Name(String),
    Index(usize),
    Any,
}

/// Alternatives, each with conditions that must all hold.
#[derive(Clone, Debug)]
pub(crate) struct JsonPath(Vec<Vec<Condition>>);

/// A path, and optionally a comparison. Without a comparison, the path only has to exist.
#[derive(Clone, Debug)]
struct Condition {
    steps: Vec<Step>,
    comparison: Option<(&'static [Ordering], Operand)>,
}

#[derive(Clone, Debug)]
struct Operand {
    text: String,
    number: Option<Number<'static>>,
    /// Whether it stands for a number, and not for a text that looks like one.
    is_number: bool,
}

impl JsonPath {
    pub(crate) fn parse(text: &str) -> Result<JsonPath, String> {
        let (mut alternatives, mut all, mut rest, mut follows_word) = (Vec::new(), Vec::new(), text, false);
        loop {
            let (condition, after) = Condition::parse(rest.trim_start()).ok_or(INVALID)?;
            // The last word of `team = sales and marketing` is not meant as a path.
            if follows_word && condition.comparison.is_none() && !rest.trim_start().starts_with('$') {
                return Err(INVALID.to_owned());
            }
            all.push(condition);
            let after = after.trim_start();
            if after.is_empty() {
                alternatives.push(all);
                return Ok(JsonPath(alternatives));
            }
            let (word, is_or) = connective(after).ok_or(INVALID)?;
            if is_or {
                alternatives.push(std::mem::take(&mut all));
            }
            (rest, follows_word) = (&after[word.len()..], word.ends_with(' '));
        }
    }

    pub(crate) fn matches(&self, json: &str) -> bool {
        self.0.iter().any(|all| all.iter().all(|condition| condition.matches(json)))
    }
}

/// A path whose value a list shows in a column of its own.
#[derive(Clone, Debug)]
pub(crate) struct PreviewField {
    pub(crate) label: String,
    path: Condition,
}

impl PreviewField {
    /// Parses paths with commas between them.
    pub(crate) fn parse_list(text: &str) -> Result<Vec<PreviewField>, String> {
        let invalid = "Invalid preview fields. Example: op, after.email, items[0].price";
        if text.len() > FIELDS_BYTES_MAX {
            return Err(format!("The preview fields can have at most {FIELDS_BYTES_MAX} bytes."));
        }
        let (mut fields, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            let (path, after) =
                Condition::parse(rest).filter(|(path, _)| path.comparison.is_none()).ok_or(invalid)?;
            fields.push(PreviewField { label: rest[..rest.len() - after.len()].trim_end().to_owned(), path });
            rest =
                if after.is_empty() { after } else { after.strip_prefix(',').ok_or(invalid)?.trim_start() };
        }
        if fields.len() > FIELDS_MAX {
            return Err(format!("A list shows at most {FIELDS_MAX} preview fields."));
        }
        Ok(fields)
    }

    /// The first value at the path.
    pub(crate) fn value<'a>(&self, json: &'a str) -> Option<&'a str> {
        let position = |token: Token<'_>| token.text.as_ptr().addr() - json.as_ptr().addr();
        let (start, mut depth) = (position(self.path.select(json).next()?), 0);
        let last = tokens(&json[start..]).find(|token| {
            depth += i32::from(token.kind == Kind::Open) - i32::from(token.kind == Kind::Close);
            depth == 0
        })?;
        Some(&json[start..position(last) + last.text.len()])
    }
}

fn connective(text: &str) -> Option<(&'static str, bool)> {
    CONNECTIVES
        .into_iter()
        .find(|(word, _)| text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word)))
}

impl Condition {
    /// Also returns the text after the condition.
    fn parse(text: &str) -> Option<(Condition, &str)> {
        let (mut steps, mut rest) = (Vec::new(), text.strip_prefix('$').unwrap_or(text));
        if !text.starts_with(['$', '.', '[']) {
            let (step, after) = parse_name(text)?;
            (steps, rest) = (vec![step], after);
        }
        while rest.starts_with(['.', '[']) {
            let (step, after) = parse_step(rest)?;
            steps.push(step);
            rest = after;
        }
        let rest = rest.trim_start();
        let Some((operator, orderings)) =
            OPERATORS.into_iter().find(|(operator, _)| rest.starts_with(operator))
        else {
            return Some((Condition { steps, comparison: None }, rest));
        };
        let (operand, rest) = Operand::parse(rest[operator.len()..].trim_start())?;
        Some((Condition { steps, comparison: Some((orderings, operand)) }, rest))
    }

    /// Whether any value at the path satisfies the comparison.
    fn matches(&self, json: &str) -> bool {
        self.select(json).any(|value| {
            self.comparison.as_ref().is_none_or(|(orderings, operand)| {
                let is_equality = *orderings == [Equal] || *orderings == [Less, Greater];
                match operand.compare(value, is_equality) {
                    Some(ordering) => orderings.contains(&ordering),
                    None => *orderings == [Less, Greater],
                }
            })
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
        return parse_name(rest);
    }
    let inner = text.strip_prefix('[')?;
    if let Some((name, rest)) = parse_quoted(inner) {
        return Some((Step::Name(name), rest.strip_prefix(']')?));
    }
    let (inner, rest) = inner.split_once(']')?;
    Some((if inner == "*" { Step::Any } else { Step::Index(inner.parse().ok()?) }, rest))
}

fn parse_name(text: &str) -> Option<(Step, &str)> {
    if let Some(rest) = text.strip_prefix('*') {
        return Some((Step::Any, rest));
    }
    let ends = |c: char| c == '.' || c.is_whitespace() || c != '$' && RESERVED.contains(&c);
    let (name, rest) = text.split_at(text.find(ends).unwrap_or(text.len()));
    (!name.is_empty()).then(|| (Step::Name(name.to_owned()), rest))
}

/// Parses a JSON string or a text in single quotes, and returns the text after it.
fn parse_quoted(text: &str) -> Option<(String, &str)> {
    if let Some(rest) = text.strip_prefix('\'') {
        return rest.split_once('\'').map(|(inner, rest)| (inner.to_owned(), rest));
    }
    let token = tokens(text).next().filter(|_| text.starts_with('"'))?;
    Some((serde_json::from_str(token.text).ok()?, &text[token.text.len()..]))
}

impl Operand {
    fn parse(text: &str) -> Option<(Operand, &str)> {
        if let Some((text, rest)) = parse_quoted(text) {
            let number = Number::parse_lenient(&text).map(Number::into_owned);
            return Some((Operand { number, text, is_number: false }, rest));
        }
        let ends = |(at, c): &(usize, char)| {
            RESERVED.contains(c) || c.is_whitespace() && connective(text[*at..].trim_start()).is_some()
        };
        let (bare, rest) = text.split_at(text.char_indices().find(ends).map_or(text.len(), |(at, _)| at));
        let bare = bare.trim_end();
        let number = Number::parse_lenient(bare).map(Number::into_owned);
        // A number followed by words is an unknown operator or unit.
        let has_suffix =
            bare.split_once(' ').is_some_and(|(first, _)| Number::parse_lenient(first).is_some());
        let is_number = number.is_some() && json::is_value(bare);
        (!bare.is_empty() && !has_suffix)
            .then(|| (Operand { text: bare.to_owned(), number, is_number }, rest))
    }

    /// How a value relates to the operand. Strings that contain numbers, such as prices, are compared as numbers.
    fn compare(&self, value: Token<'_>, is_equality: bool) -> Option<Ordering> {
        let text = value.unquoted();
        let as_numbers = || Some(Number::parse_lenient(&text)?.compare(self.number.as_ref()?));
        match value.kind {
            Kind::String if self.is_number => as_numbers(),
            Kind::String => as_numbers().filter(|_| !is_equality).or_else(|| Some((*text).cmp(&self.text))),
            Kind::Literal if text.eq_ignore_ascii_case(&self.text) => Some(Equal),
            _ => as_numbers(),
        }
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
    fn conditions_combine_and_strings_with_numbers_compare_as_numbers() {
        let json = r#"{"n":1,"m":2,"price":"9.50","zip":"01234","city":"New York","day":"2030-01-31","a]&&":"b or c"}"#;
        for (condition, expected) in [
            ("$.n = 1 && $.m = 2", true),
            ("n=1&&m=3", false),
            ("$.n = 1 AND $.m = 2 and $.zip", true),
            ("n = 2 && m = 2 || city = New York", true),
            ("n = 1 or m = 3 and zip = 5", true),
            ("$.price > 10", false),
            ("$.price < '10' && price = 9.5", true),
            ("zip = 01234 && zip != \"1234\"", true),
            ("city > 10", false),
            ("day > 2029-12-31", true),
            ("$[\"a]&&\"] = 'b or c'", true),
        ] {
            assert_eq!(JsonPath::parse(condition).unwrap().matches(json), expected, "{condition}");
        }
    }

    #[test]
    fn preview_fields_select_whole_values() {
        let json = r#"{"op":"u","after":{"a,b":[1,{"c":2}],"n":1.50}}"#;
        let fields = PreviewField::parse_list(r#" op , $.after["a,b"],after.n, absent"#).unwrap();
        let values: Vec<_> = fields.iter().map(|field| field.value(json)).collect();
        assert_eq!(values, [Some(r#""u""#), Some(r#"[1,{"c":2}]"#), Some("1.50"), None]);
        assert_eq!(fields[0].label, "op");
        for text in ["a = 1", "a b", ",", "a,,b", "a,b,c,d,e,f,g,h,i"] {
            assert!(PreviewField::parse_list(text).is_err(), "{text}");
        }
    }

    #[test]
    fn malformed_conditions_are_rejected() {
        let unknown = [
            "a === 1",
            "a <> 1",
            "a =~ x",
            "a = $.b",
            "a = 1, b = 2",
            "a = 1 b",
            "a = [1]",
            "a.length() > 1",
        ];
        let unfinished =
            ["a = \"x", "a = 'x' y", "a = 1 &&", "a = 1 & b = 2", "(a = 1)", "a = b and c", "a = x*"];
        let malformed = ["", "$..a", "$.a[", "$.a[x]", "$.a =", "$.a ~ 1", "$a"];
        for text in malformed.into_iter().chain(unknown).chain(unfinished) {
            assert!(JsonPath::parse(text).is_err(), "{text}");
        }
    }
}
