//! Expands the abbreviations that `scenarios/macros.txt` defines for frequent steps.
//!
//! `== name a=1 b=$x` begins a macro with two parameters and their defaults. Its steps refer to them as `<a>` and `<b>`.
//! The line `@c name b=2` of a scenario runs these steps on connection c. Arguments contain no spaces.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::differential::scenario::logical_lines;

struct Macro {
    defaults: BTreeMap<String, String>,
    lines: Vec<String>,
}

static MACROS: LazyLock<BTreeMap<String, Macro>> = LazyLock::new(|| {
    let text = std::fs::read_to_string(crate::differential::here().join("scenarios/macros.txt"))
        .expect("the macros exist");
    let definition = |text: &str| {
        let mut lines = logical_lines(text).into_iter().map(|(_, line)| line);
        let title = lines.next().expect("a macro has a title");
        let (name, defaults) = title.split_once(' ').unwrap_or((&title, ""));
        let defaults = arguments(defaults).expect("every parameter has a default");
        (name.to_owned(), Macro { defaults, lines: lines.collect() })
    };
    text.split("\n== ").skip(1).map(definition).collect()
});

fn arguments(text: &str) -> Result<BTreeMap<String, String>, String> {
    let argument = |word: &str| {
        let (name, value) = word.split_once('=').ok_or_else(|| format!("{word} is not name=value"))?;
        Ok((name.to_owned(), value.to_owned()))
    };
    text.split_whitespace().map(argument).collect()
}

/// Returns the lines of the macro that `line` calls, or else the line itself.
pub fn expand(line: &str) -> Result<Vec<String>, String> {
    let call_at = line.find(' ').filter(|_| line.starts_with('@')).map_or(0, |at| at + 1);
    let (connection, call) = line.split_at(call_at);
    let (name, given) = call.split_once(' ').unwrap_or((call, ""));
    let Some(called) = MACROS.get(name) else { return Ok(vec![line.to_owned()]) };
    let mut values = called.defaults.clone();
    for (parameter, value) in arguments(given)? {
        *values.get_mut(&parameter).ok_or_else(|| format!("{name} has no parameter {parameter}"))? = value;
    }
    let mut lines = Vec::new();
    for line in &called.lines {
        let line =
            values.iter().fold(line.clone(), |line, (name, value)| line.replace(&format!("<{name}>"), value));
        let connection = if line.starts_with(' ') { "" } else { connection };
        lines.extend(expand(&format!("{connection}{line}"))?);
    }
    Ok(lines)
}
