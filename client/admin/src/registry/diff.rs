//! Prints schemas for people, and compares them line by line. Time and memory are bounded.

use schemas::Format;
use schemas::json::{self, Comments, Quoted, Value};

use super::Definition;

/// An object or array that fits into this width stays on one line.
const LINE_BYTES_MAX: usize = 80;
/// Indentation can multiply the size of a deeply nested schema. Above this size, the text stays as it is.
const PRETTY_BYTES_MAX: usize = 16 << 20;
/// Beyond these limits, all lines from the first difference to the last count as replaced.
const EDITS_MAX: usize = 1500;
const STEPS_MAX: usize = 20_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Same,
    Removed,
    Added,
}

impl Change {
    pub fn sign(self) -> char {
        match self {
            Change::Same => ' ',
            Change::Removed => '-',
            Change::Added => '+',
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line<'a> {
    pub change: Change,
    /// The line numbers, from 1. For the text that lacks this line, it is the number of the next line.
    pub old: usize,
    pub new: usize,
    pub text: &'a str,
}

/// Indents Avro and JSON Schema, and keeps the order of keys. Other text stays as it is.
pub fn pretty(format: Format, text: &str) -> String {
    let mut out = String::new();
    let value = (format != Format::Protobuf).then(|| json::parse(text, Comments::Rejected).ok()).flatten();
    match value.and_then(|value| write(&mut out, &value, Some(0), PRETTY_BYTES_MAX)) {
        Some(()) => out,
        None => text.trim_end().to_owned(),
    }
}

/// The indented schema, followed by the other parts in which two versions can differ.
pub fn listing(schema: &Definition) -> String {
    let mut text = pretty(schema.format, &schema.text);
    for reference in &schema.references {
        let (name, subject) = (Quoted(&reference.name), Quoted(&reference.subject));
        text += &format!("\nreference {name}: subject {subject}, version {}", reference.version);
    }
    for (name, part) in [("metadata", &schema.metadata), ("rules", &schema.rule_set)] {
        if let Some(part) = part {
            text += &format!("\n{name}: {}", pretty(Format::Json, &part.to_string()));
        }
    }
    text
}

/// Writes on one line if `depth` is None. Fails when `out` exceeds `end` bytes.
fn write(out: &mut String, value: &Value, depth: Option<usize>, end: usize) -> Option<()> {
    let (brackets, count) = match value {
        Value::Array(items) => (['[', ']'], items.len()),
        Value::Object(members) => (['{', '}'], members.len()),
        Value::String(text) if out.len() + text.len() > end => return None,
        scalar => {
            out.push_str(&scalar.to_string());
            return (out.len() <= end).then_some(());
        }
    };
    if depth.is_some_and(|depth| depth > 0) && !is_list_of_members(value) {
        let start = out.len();
        if write(out, value, None, start + LINE_BYTES_MAX).is_some() {
            return Some(());
        }
        out.truncate(start);
    }
    out.push(brackets[0]);
    let inner = depth.map(|depth| depth + 1);
    for index in 0..count {
        out.push_str(match (index, depth) {
            (0, _) => "",
            (_, None) => ", ",
            _ => ",",
        });
        break_line(out, inner);
        let item = match value.as_object() {
            Some(members) => {
                out.push_str(&format!("{}: ", Quoted(&members[index].0)));
                &members[index].1
            }
            None => &value.as_array()?[index],
        };
        (out.len() <= end).then(|| write(out, item, inner, end))??;
    }
    break_line(out, depth.filter(|_| count > 0));
    out.push(brackets[1]);
    (out.len() <= end).then_some(())
}

/// Fields and properties get a line each, so that a new one changes no other line.
fn is_list_of_members(value: &Value) -> bool {
    let is_object = |item: &Value| item.as_object().is_some();
    match value {
        Value::Array(items) => items.iter().all(is_object),
        Value::Object(members) => members.iter().all(|(_, item)| is_object(item)),
        _ => false,
    }
}

fn break_line(out: &mut String, depth: Option<usize>) {
    if let Some(depth) = depth {
        out.push('\n');
        out.extend(std::iter::repeat_n("  ", depth));
    }
}

/// All lines of both texts. A comma at the end of a line is no difference, because it only shows what follows.
pub fn compare<'a>(old: &'a str, new: &'a str) -> Vec<Line<'a>> {
    let keys = |text: &'a str| -> Vec<&'a str> {
        text.lines().map(|line| line.strip_suffix(',').unwrap_or(line)).collect()
    };
    let (a, b) = (keys(old), keys(new));
    let head = a.iter().zip(&b).take_while(|(a, b)| a == b).count();
    let tail = a[head..].iter().rev().zip(b[head..].iter().rev()).take_while(|(a, b)| a == b).count();
    let (a, b) = (&a[head..a.len() - tail], &b[head..b.len() - tail]);
    let replaced = || [vec![Change::Removed; a.len()], vec![Change::Added; b.len()]].concat();
    let middle = shortest_edit(a, b).unwrap_or_else(replaced);
    let changes = [vec![Change::Same; head], middle, vec![Change::Same; tail]].concat();
    let (mut old_lines, mut new_lines) = (old.lines(), new.lines());
    let (mut old, mut new) = (1, 1);
    let line = |change| {
        let before = if change == Change::Added { None } else { old_lines.next() };
        let after = if change == Change::Removed { None } else { new_lines.next() };
        let line = Line { change, old, new, text: after.or(before).unwrap_or_default() };
        (old, new) = (old + usize::from(before.is_some()), new + usize::from(after.is_some()));
        line
    };
    changes.into_iter().map(line).collect()
}

/// The changed lines with `context` lines around them. It is empty for equal texts.
pub fn hunks<'l, 'a>(lines: &'l [Line<'a>], context: usize) -> Vec<&'l [Line<'a>]> {
    let mut ranges: Vec<std::ops::Range<usize>> = Vec::new();
    for (index, _) in lines.iter().enumerate().filter(|(_, line)| line.change != Change::Same) {
        let (start, end) =
            (index.saturating_sub(context), index.saturating_add(context).min(lines.len() - 1) + 1);
        match ranges.last_mut() {
            Some(last) if last.end >= start => last.end = end,
            _ => ranges.push(start..end),
        }
    }
    ranges.into_iter().map(|range| &lines[range]).collect()
}

/// Myers' algorithm. `rows[edits][removals]` is the furthest position in `a` after these edits.
fn shortest_edit(a: &[&str], b: &[&str]) -> Option<Vec<Change>> {
    let (mut rows, mut steps) = (Vec::<Vec<usize>>::new(), 0);
    for edits in 0..=EDITS_MAX {
        let mut row = Vec::with_capacity(edits + 1);
        for removals in 0..=edits {
            let start = rows.last().map_or(0, |previous| last_edit(previous, removals).1);
            let (mut x, mut y) = (start, start + edits - 2 * removals);
            while x < a.len() && y < b.len() && a[x] == b[y] {
                (x, y, steps) = (x + 1, y + 1, steps + 1 + a[x].len() / 64);
            }
            if x == a.len() && y == b.len() {
                return Some(trace_back(&rows, removals, x));
            }
            if steps > STEPS_MAX {
                return None;
            }
            row.push(x);
        }
        rows.push(row);
    }
    None
}

/// The edit that leads furthest from the previous row, and the position in `a` after it.
fn last_edit(previous: &[usize], removals: usize) -> (Change, usize) {
    let after_removal = removals.checked_sub(1).map(|index| previous[index] + 1);
    match (after_removal, previous.get(removals)) {
        (Some(x), after_addition) if after_addition.is_none_or(|other| x > *other) => (Change::Removed, x),
        _ => (Change::Added, previous[removals]),
    }
}

fn trace_back(rows: &[Vec<usize>], mut removals: usize, mut x: usize) -> Vec<Change> {
    let mut changes = Vec::new();
    for previous in rows.iter().rev() {
        let (change, start) = last_edit(previous, removals);
        changes.extend(std::iter::repeat_n(Change::Same, x - start));
        changes.push(change);
        removals -= usize::from(change == Change::Removed);
        x = previous[removals];
    }
    changes.extend(std::iter::repeat_n(Change::Same, x));
    changes.reverse();
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(lines: &[Line]) -> Vec<String> {
        lines.iter().map(|line| format!("{}{}", line.change.sign(), line.text)).collect()
    }

    #[test]
    fn a_new_field_is_one_added_line() {
        let old = r#"{"type":"record","name":"U","fields":[{"name":"a","type":["null","int"]}]}"#;
        let new = old.replace("}]}", r#"},{"name":"b","type":"long","default":1.10}]}"#);
        let (old, new) = (pretty(Format::Avro, old), pretty(Format::Avro, &new));
        let lines = compare(&old, &new);
        let expected = [
            r#"     {"name": "a", "type": ["null", "int"]},"#,
            r#"+    {"name": "b", "type": "long", "default": 1.10}"#,
            "   ]",
        ];
        assert_eq!(hunks(&lines, 1).into_iter().map(printed).collect::<Vec<_>>(), [expected]);
        assert_eq!((lines[6].old, lines[6].new), (6, 7));
        assert!(hunks(&compare(&new, &new), 3).is_empty());
    }

    #[test]
    fn every_short_pair_gets_a_shortest_edit() {
        let texts: Vec<Vec<&str>> = (1..128_u32)
            .map(|bits| (0..bits.ilog2()).map(|at| if bits >> at & 1 == 0 { "a" } else { "b" }).collect())
            .collect();
        for (a, b) in texts.iter().flat_map(|a| texts.iter().map(move |b| (a, b))) {
            let (old, new) = (a.join("\n"), b.join("\n"));
            let lines = compare(&old, &new);
            let without =
                |change| lines.iter().filter(move |line| line.change != change).map(|line| line.text);
            assert!(without(Change::Added).eq(old.lines()) && without(Change::Removed).eq(new.lines()));
            let mut common = vec![vec![0; b.len() + 1]; a.len() + 1];
            for (x, y) in (0..a.len()).flat_map(|x| (0..b.len()).map(move |y| (x, y))) {
                let both = common[x][y] + usize::from(a[x] == b[y]);
                common[x + 1][y + 1] = both.max(common[x][y + 1]).max(common[x + 1][y]);
            }
            let same = lines.iter().filter(|line| line.change == Change::Same).count();
            assert_eq!(same, common[a.len()][b.len()], "{a:?} {b:?}");
        }
    }

    #[test]
    fn texts_with_too_many_differences_count_as_replaced() {
        let text = |name: &str| (0..50_000).map(|n| format!("same\n{name}{n}\n")).collect::<String>();
        let (old, new) = (text("a"), text("b"));
        assert_eq!(compare(&old, &new).len(), 199_999);
    }

    #[test]
    fn text_that_is_invalid_or_would_grow_too_much_stays() {
        let deep = format!("{}{}1{}", "[".repeat(250), "1,".repeat(50_000), "]".repeat(250));
        for text in ["{\"a\":", &deep] {
            assert_eq!(pretty(Format::Json, text), text);
        }
    }
}
