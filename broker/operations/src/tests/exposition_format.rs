//! A strict validator of the Prometheus text format 0.0.4. One error makes Prometheus reject the whole scrape.

use std::collections::BTreeSet;

/// # Panics
/// With the first line that breaks a rule.
pub(super) fn check(text: &str) {
    assert!(text.is_empty() || text.ends_with('\n'), "the last line has its end");
    let (mut families, mut series) = (BTreeSet::new(), BTreeSet::new());
    let (mut family, mut helped) = ("", "");
    for line in text.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            helped = help.split(' ').next().expect("split gives one");
        } else if let Some(announced) = line.strip_prefix("# TYPE ") {
            let (name, kind) = announced.split_once(' ').expect("a name and a type");
            assert!(is_name(name, true) && ["counter", "gauge"].contains(&kind), "{line}");
            assert_eq!(helped, name, "a family's help stands before its type");
            assert!(families.insert(name), "a family is announced once: {line}");
            family = name;
        } else {
            let (name, labels, value) = sample(line);
            assert_eq!(name, family, "a series stands in its family: {line}");
            assert!(value.parse::<f64>().is_ok(), "no number: {line}");
            let mut sorted = labels.clone();
            sorted.sort_unstable();
            let names: BTreeSet<&str> = sorted.iter().map(|(label, _)| *label).collect();
            assert_eq!(names.len(), sorted.len(), "a label stands once: {line}");
            assert!(names.iter().all(|label| is_name(label, false)), "{line}");
            assert!(series.insert((name, sorted)), "a series stands once: {line}");
        }
    }
}

fn is_name(name: &str, may_have_colons: bool) -> bool {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || c == '_' || (c == ':' && may_have_colons);
    !name.is_empty() && !name.starts_with(|c: char| c.is_ascii_digit()) && name.chars().all(is_legal)
}

/// Name, labels with their escaped values, and value of a series.
fn sample(line: &str) -> (&str, Vec<(&str, &str)>, &str) {
    let Some((name, mut rest)) = line.split_once('{') else {
        let (name, value) = line.split_once(' ').expect("a name and a value");
        return (name, Vec::new(), value);
    };
    let mut labels = Vec::new();
    loop {
        let (label, behind) = rest.split_once("=\"").expect("a label and its value");
        let mut is_escaped = false;
        let end = behind.find(|c| {
            let ends = c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            ends
        });
        let end = end.expect("a value ends");
        labels.push((label, &behind[..end]));
        match behind[end + 1..].strip_prefix(',') {
            Some(next) => rest = next,
            None => return (name, labels, behind[end + 1..].strip_prefix("} ").expect("the labels end")),
        }
    }
}

#[test]
#[should_panic(expected = "a label stands once")]
fn a_duplicate_label_is_an_error() {
    check("# HELP f x\n# TYPE f gauge\nf{a=\"1\\\"\",b=\"\"} 1\nf{a=\"1\",a=\"2\"} 1\n");
}

#[test]
#[should_panic(expected = "a series stands once")]
fn a_duplicate_series_is_an_error() {
    check("# HELP f x\n# TYPE f gauge\nf{a=\"1\",b=\"2\"} 1\nf{b=\"2\",a=\"1\"} +Inf\n");
}
