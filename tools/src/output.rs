//! Command output: aligned columns for people, JSON for programs.
//!
//! A command builds one `Output`, and `-o` selects the format. JSON field names are stable, so scripts need not parse
//! columns. The JSON is an array of rows, or an object with summary fields and that array.

use std::io::Write;

use admin::Remarks;
use serde_json::{Map, Value};

/// Fails if a write to standard output has failed. A closed pipe is no error, because `head` closes it on purpose.
pub fn check_write(error: Option<&std::io::Error>) -> Result<(), String> {
    match error {
        Some(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(format!("cannot write to standard output: {error}"))
        }
        _ => Ok(()),
    }
}

/// `-o`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Aligned columns.
    #[default]
    Table,
    /// JSON.
    Json,
    /// Values for the Helm chart. Only `weir cluster size` offers it, and supplies the text.
    #[value(skip)]
    Helm,
}

/// Rows with named columns, plus summary fields, notes and failures.
#[derive(Debug)]
pub struct Output {
    /// Summary fields, shown above the rows.
    facts: Vec<(&'static str, Value)>,
    /// The JSON field name of the rows if there are summary fields.
    rows_name: &'static str,
    columns: Vec<&'static str>,
    /// The number of trailing columns that tables omit because they are too wide.
    only_json: usize,
    /// The number of trailing columns that a row may lack.
    optional: usize,
    has_heads: bool,
    rows: Vec<Vec<Value>>,
    /// Replaces the table.
    text: Option<String>,
    pub remarks: Remarks,
}

impl Output {
    pub fn new(columns: &[&'static str]) -> Output {
        Output {
            facts: Vec::new(),
            rows_name: "rows",
            columns: columns.to_vec(),
            only_json: 0,
            optional: 0,
            has_heads: true,
            rows: Vec::new(),
            text: None,
            remarks: Remarks::default(),
        }
    }

    /// An output with one row, from the name and the value of each column.
    pub fn single(cells: &[(&'static str, Value)]) -> Output {
        let (columns, row): (Vec<_>, _) = cells.iter().cloned().unzip();
        Output { rows: vec![row], ..Output::new(&columns) }
    }

    /// An output with summary fields. In JSON, the rows are in the field `rows_name`.
    pub fn about(
        rows_name: &'static str,
        facts: Vec<(&'static str, Value)>,
        columns: &[&'static str],
    ) -> Output {
        Output { facts, rows_name, ..Output::new(columns) }
    }

    /// Keeps the last `count` columns out of tables.
    pub fn only_in_json(mut self, count: usize) -> Output {
        self.only_json = count;
        self
    }

    /// Adds columns that only some rows have. The other rows lack these JSON fields, and a table shows the columns only
    /// if a row has them.
    pub fn with_optional(mut self, columns: &[&'static str]) -> Output {
        self.columns.extend(columns);
        self.optional = columns.len();
        self
    }

    /// Omits the table header, so that shell scripts can use the output directly.
    pub fn bare(mut self) -> Output {
        self.has_heads = false;
        self
    }

    /// Shows these lines instead of a table. JSON is unchanged.
    pub fn with_text(self, text: String) -> Output {
        Output { text: Some(text), ..self }
    }

    /// Adds a row; it has one value per column.
    pub fn row(&mut self, values: Vec<Value>) {
        let lengths = [self.columns.len(), self.columns.len() - self.optional];
        assert!(lengths.contains(&values.len()), "a row has a value per column");
        self.rows.push(values);
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Adds a note for standard error.
    pub fn note(&mut self, text: impl Into<String>) {
        self.remarks.note(text);
    }

    pub fn note_dry_run(&mut self) {
        self.note("this was a dry run; nothing was changed");
    }

    pub fn notes(&self) -> &[String] {
        &self.remarks.notes
    }

    /// Records the failure of one item. The other items are still shown, and the command fails.
    pub fn failure(&mut self, text: impl Into<String>) {
        self.remarks.failure(text);
    }

    /// All failures, if there are any.
    pub fn failed(&self) -> Result<(), String> {
        let failures = &self.remarks.failures;
        if failures.is_empty() { Ok(()) } else { Err(failures.join("\nweir: ")) }
    }

    pub fn write(&self, format: Format, out: &mut dyn Write) -> std::io::Result<()> {
        match format {
            Format::Table | Format::Helm => self.write_table(out),
            Format::Json => self.write_json(out),
        }
    }

    fn write_json(&self, out: &mut dyn Write) -> std::io::Result<()> {
        let object = |row: &Vec<Value>| -> Value {
            let fields = self.columns.iter().zip(row).map(|(c, v)| (c.to_string(), v.clone()));
            Value::Object(fields.collect::<Map<_, _>>())
        };
        let mut all = Value::Array(self.rows.iter().map(object).collect());
        if !self.facts.is_empty() {
            let facts = self.facts.iter().map(|(name, value)| (name.to_string(), value.clone()));
            let rows = [(self.rows_name.to_owned(), all)];
            all = Value::Object(facts.chain(rows).collect());
        }
        serde_json::to_writer_pretty(&mut *out, &all)?;
        writeln!(out)
    }

    fn write_table(&self, out: &mut dyn Write) -> std::io::Result<()> {
        if let Some(text) = &self.text {
            return text.lines().try_for_each(|line| writeln!(out, "{}", printable(line)));
        }
        let facts = self.facts.iter().map(|(name, value)| vec![heading(name), text(value)]);
        write_aligned(&facts.collect::<Vec<_>>(), out)?;
        if !self.facts.is_empty() && !self.rows.is_empty() {
            writeln!(out)?;
        }
        // Omit an empty table below a summary.
        if !self.facts.is_empty() && self.rows.is_empty() {
            return Ok(());
        }
        let filled = self.rows.iter().map(Vec::len).max().unwrap_or(self.columns.len() - self.optional);
        let shown = filled - self.only_json;
        let head = self.has_heads.then(|| self.columns[..shown].iter().map(|c| heading(c)).collect());
        let cells =
            |row: &Vec<Value>| (0..shown).map(|at| text(row.get(at).unwrap_or(&Value::Null))).collect();
        let body = self.rows.iter().map(cells);
        write_aligned(&head.into_iter().chain(body).collect::<Vec<_>>(), out)
    }
}

/// Several tables as one text. Omits those of the `others` that have no rows.
pub(crate) fn tables(first: &Output, others: &[Output]) -> String {
    let table = |output: &Output| {
        let mut text = Vec::new();
        output.write(Format::Table, &mut text).expect("a vector accepts all bytes");
        String::from_utf8_lossy(&text).into_owned()
    };
    let shown = [first].into_iter().chain(others.iter().filter(|it| !it.is_empty()));
    shown.map(table).collect::<Vec<_>>().join("\n")
}

fn heading(name: &str) -> String {
    name.replace('_', "-").to_uppercase()
}

/// Lines of cells, each column as wide as its widest cell.
fn write_aligned(lines: &[Vec<String>], out: &mut dyn Write) -> std::io::Result<()> {
    let columns = lines.first().map_or(0, Vec::len);
    let width = |i: usize| lines.iter().map(|line| line[i].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns).map(width).collect();
    for cells in lines {
        let mut line = String::new();
        for (cell, width) in cells.iter().zip(&widths) {
            line.push_str(cell);
            line.extend(std::iter::repeat_n(' ', width + 2 - cell.chars().count()));
        }
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(s) => printable(s),
        Value::Array(items) if items.is_empty() => "-".to_owned(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// Escapes control characters. Clients choose names such as transactional ids, which must neither break the table nor
/// control the terminal.
pub(crate) fn printable(text: &str) -> String {
    let mut printed = String::with_capacity(text.len());
    for c in text.chars() {
        match c.is_control() && c != '\t' {
            true => printed.extend(c.escape_default()),
            false => printed.push(c),
        }
    }
    printed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Output {
        let mut o = Output::new(&["topic", "partition_count"]);
        o.row(vec!["a".into(), 3.into()]);
        o.row(vec!["longer".into(), Value::Null]);
        o
    }

    fn written(output: &Output, format: Format) -> String {
        let mut out = Vec::new();
        output.write(format, &mut out).expect("written");
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn columns_are_aligned() {
        assert_eq!(written(&sample(), Format::Table), "TOPIC   PARTITION-COUNT\na       3\nlonger  -\n");
    }

    #[test]
    fn json_has_the_names_of_the_columns() {
        let value: Value = serde_json::from_str(&written(&sample(), Format::Json)).expect("JSON");
        assert_eq!(value[0]["partition_count"], 3);
        assert_eq!(value[1]["partition_count"], Value::Null);
    }

    #[test]
    fn facts_precede_the_rows_and_wide_columns_appear_only_in_json() {
        let facts = vec![("cluster_id", "x".into()), ("leader", 1.into())];
        let mut output = Output::about("nodes", facts, &["id", "wide"]).only_in_json(1);
        output.row(vec![1.into(), "very".into()]);
        assert_eq!(written(&output, Format::Table), "CLUSTER-ID  x\nLEADER      1\n\nID\n1\n");
        let value: Value = serde_json::from_str(&written(&output, Format::Json)).expect("JSON");
        assert_eq!((&value["leader"], &value["nodes"][0]["wide"]), (&1.into(), &"very".into()));
    }

    #[test]
    fn optional_columns_appear_only_with_the_rows_that_have_them() {
        let mut output = Output::new(&["id"]).with_optional(&["more"]);
        output.row(vec![1.into()]);
        assert_eq!(written(&output, Format::Table), "ID\n1\n");
        output.row(vec![2.into(), 3.into()]);
        assert_eq!(written(&output, Format::Table), "ID  MORE\n1   -\n2   3\n");
        let value: Value = serde_json::from_str(&written(&output, Format::Json)).expect("JSON");
        assert_eq!(value, serde_json::json!([{ "id": 1 }, { "id": 2, "more": 3 }]));
    }

    #[test]
    fn failures_are_reported_together() {
        let mut output = sample();
        assert_eq!(output.failed(), Ok(()));
        output.failure("one");
        output.failure("two");
        output.failure("one");
        assert_eq!(output.failed(), Err("one\nweir: two".to_owned()));
    }
}
