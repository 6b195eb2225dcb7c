//! Reads YAML or JSON as a tree of texts with their lines, and writes YAML.
//!
//! **Invariant:** quotes make no difference to a value, and no error repeats a value, which may be a secret.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError};
use serde_json::Value;

use super::Fault;

const DEPTH_MAX: usize = 32;
/// What all aliases together may add. Each value counts 1, and so does each 32 bytes of its text.
const ALIASED_VALUES_MAX: usize = 1_000_000;
const MERGE_KEY: &str = "<<";

#[derive(Clone)]
pub(super) struct Node {
    pub(super) line: usize,
    content: Arc<Content>,
    values: usize,
    depth: usize,
}

enum Content {
    /// Nothing follows the key.
    Missing,
    Null,
    Text(String),
    List(Vec<Node>),
    Map(Vec<Entry>),
}

#[derive(Clone)]
pub(super) struct Entry {
    pub(super) key: String,
    /// It has the line of the key.
    pub(super) value: Node,
}

struct Reader<'a> {
    events: Box<dyn Iterator<Item = Result<(Event<'a>, saphyr_parser::Span), ScanError>> + 'a>,
    anchors: BTreeMap<usize, Node>,
    aliased_values: usize,
}

/// None if the text has only comments and white space.
pub(super) fn read(text: &str) -> Result<Option<Node>, Fault> {
    let events = Box::new(Parser::new_from_str(text));
    let mut reader = Reader { events, anchors: BTreeMap::new(), aliased_values: 0 };
    let mut document = None;
    loop {
        match reader.next()? {
            (Event::StreamEnd, _) => return Ok(document),
            (Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd, _) => {}
            event => match reader.node(event, 0)? {
                node if node.is_empty() => {}
                node if document.is_some() => {
                    return Err(node.fault("a file can have only one YAML document"));
                }
                node => document = Some(node),
            },
        }
    }
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<(Event<'a>, usize), Fault> {
        let Some(result) = self.events.next() else { return Ok((Event::StreamEnd, 0)) };
        let (event, span) = result
            .map_err(|error| Fault::at(error.marker().line(), format!("invalid YAML: {}", error.info())))?;
        Ok((event, span.start.line()))
    }

    fn node(&mut self, (event, line): (Event<'a>, usize), depth: usize) -> Result<Node, Fault> {
        let too_deep = || Fault::at(line, format!("lists and maps are nested more than {DEPTH_MAX} deep"));
        if depth > DEPTH_MAX {
            return Err(too_deep());
        }
        let (content, anchor, tag) = match event {
            Event::Alias(anchor) => return self.alias(anchor, line),
            Event::Scalar(text, ScalarStyle::Plain, anchor, tag) if ["", "~"].contains(&&*text) => {
                (Content::Missing, anchor, tag)
            }
            Event::Scalar(text, ScalarStyle::Plain, anchor, None) if text == "null" => {
                (Content::Null, anchor, None)
            }
            Event::Scalar(text, _, anchor, tag) => (Content::Text(text.into_owned()), anchor, tag),
            Event::SequenceStart(anchor, tag) => (Content::List(self.children(depth)?), anchor, tag),
            Event::MappingStart(anchor, tag) => (Content::Map(entries(&self.children(depth)?)?), anchor, tag),
            _ => return Err(Fault::at(line, "invalid YAML")),
        };
        if tag.is_some_and(|tag| !tag.is_yaml_core_schema()) {
            return Err(Fault::at(line, "tags are not supported; put a value that begins with ! in quotes"));
        }
        let node = Node::new(line, content);
        if node.depth > DEPTH_MAX {
            return Err(too_deep());
        }
        if anchor != 0 {
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn alias(&mut self, anchor: usize, line: usize) -> Result<Node, Fault> {
        let node = self.anchors.get(&anchor).ok_or_else(|| Fault::at(line, "an alias refers to itself"))?;
        self.aliased_values += node.values;
        if self.aliased_values > ALIASED_VALUES_MAX {
            return Err(Fault::at(line, format!("aliases add more than {ALIASED_VALUES_MAX} values")));
        }
        Ok(Node { line, ..node.clone() })
    }

    fn children(&mut self, depth: usize) -> Result<Vec<Node>, Fault> {
        let mut children = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd | Event::MappingEnd, _) => return Ok(children),
                event => children.push(self.node(event, depth + 1)?),
            }
        }
    }
}

/// `children` are keys and values in turn. A map's own keys take precedence over merged ones.
fn entries(children: &[Node]) -> Result<Vec<Entry>, Fault> {
    let (mut own, mut merged, mut lines) = (Vec::new(), Vec::new(), BTreeMap::new());
    for [key, value] in children.as_chunks::<2>().0 {
        let name = key.text("a key")?;
        if let Some(first) = lines.insert(name, key.line) {
            return Err(key.fault(format!("{name} is given twice, also in line {first}")));
        }
        if name == MERGE_KEY {
            for map in value.items() {
                merged.extend_from_slice(map.entries(MERGE_KEY)?);
            }
        } else {
            own.push(Entry { key: name.to_owned(), value: Node { line: key.line, ..value.clone() } });
        }
    }
    let mut seen = BTreeSet::new();
    own.extend(
        merged.into_iter().filter(|it| !lines.contains_key(it.key.as_str()) && seen.insert(it.key.clone())),
    );
    Ok(own)
}

impl Node {
    fn new(line: usize, content: Content) -> Node {
        let (children, text_bytes): (Vec<&Node>, usize) = match &content {
            Content::Missing | Content::Null => (Vec::new(), 0),
            Content::Text(text) => (Vec::new(), text.len()),
            Content::List(items) => (items.iter().collect(), 0),
            Content::Map(all) => {
                (all.iter().map(|it| &it.value).collect(), all.iter().map(|it| it.key.len()).sum())
            }
        };
        let values = 1 + text_bytes / 32 + children.iter().map(|it| it.values).sum::<usize>();
        let depth = children.iter().map(|it| it.depth + 1).max().unwrap_or(0);
        Node { line, content: Arc::new(content), values, depth }
    }

    pub(super) fn fault(&self, why: impl Into<String>) -> Fault {
        Fault::at(self.line, why)
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(*self.content, Content::Missing | Content::Null)
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(*self.content, Content::Null)
    }

    pub(super) fn is_map(&self) -> bool {
        matches!(*self.content, Content::Map(_))
    }

    /// `what` names the node in an error.
    pub(super) fn text(&self, what: &str) -> Result<&str, Fault> {
        match &*self.content {
            Content::Text(text) => Ok(text),
            Content::Missing | Content::Null => Err(self.fault(format!("{what} has no value"))),
            _ => Err(self.fault(format!("{what} must be a single value, not a list or a map"))),
        }
    }

    /// Anything but a list counts as its only item.
    pub(super) fn items(&self) -> &[Node] {
        if let Content::List(items) = &*self.content { items } else { std::slice::from_ref(self) }
    }

    pub(super) fn texts(&self, what: &str) -> Result<Vec<&str>, Fault> {
        self.items().iter().map(|item| item.text(what)).collect()
    }

    pub(super) fn boolean(&self, what: &str) -> Result<bool, Fault> {
        let parsed = self.text(what)?.to_ascii_lowercase().parse();
        parsed.map_err(|_| self.fault(format!("{what} must be true or false")))
    }

    pub(super) fn entries(&self, what: &str) -> Result<&[Entry], Fault> {
        match &*self.content {
            Content::Map(entries) => Ok(entries),
            Content::Missing | Content::Null => Ok(&[]),
            _ => Err(self.fault(format!("{what} must be a map, such as {{name: value}}"))),
        }
    }

    /// The values of a map that has no other keys.
    pub(super) fn fields<const N: usize>(
        &self,
        what: &str,
        keys: [&str; N],
    ) -> Result<[Option<&Node>; N], Fault> {
        let mut found = [None; N];
        for Entry { key, value } in self.entries(what)? {
            let unknown = || value.fault(format!("{what} has no key {key}; expected {}", keys.join(", ")));
            found[keys.iter().position(|known| known == key).ok_or_else(unknown)?] = Some(value);
        }
        Ok(found)
    }
}

/// YAML that Helm, which reads version 1.1, understands in the same way.
pub(crate) fn write(value: &Value) -> String {
    let mut text = String::new();
    write_block(&mut text, value, "", "");
    text
}

/// The first line begins with `first`, and the others with `indent`.
fn write_block(out: &mut String, value: &Value, first: &str, indent: &str) {
    let deeper = format!("{indent}  ");
    if let Value::Array(items) = value {
        return items.iter().for_each(|item| write_block(out, item, &format!("{indent}- "), &deeper));
    }
    for (at, (key, value)) in value.as_object().into_iter().flatten().enumerate() {
        let key = if key.starts_with(char::is_alphabetic) { scalar(key) } else { quoted(key) };
        let _ = write!(out, "{}{key}:", if at == 0 { first } else { indent });
        match inline(value) {
            Some(text) => _ = writeln!(out, " {text}"),
            None => {
                out.push('\n');
                write_block(out, value, &deeper, &deeper);
            }
        }
    }
}

/// None for a map with keys, and for a list of them.
fn inline(value: &Value) -> Option<String> {
    match value {
        Value::Object(map) => map.is_empty().then(|| "{}".to_owned()),
        Value::Array(items) => {
            Some(format!("[{}]", items.iter().map(inline).collect::<Option<Vec<_>>>()?.join(", ")))
        }
        Value::String(text) => Some(scalar(text)),
        other => Some(other.to_string()),
    }
}

fn scalar(text: &str) -> String {
    const RESERVED: [&str; 9] = ["null", "true", "false", "yes", "no", "on", "off", "y", "n"];
    let is_word = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && !text.ends_with(':')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_./@:-".contains(c))
        && !RESERVED.contains(&text.to_ascii_lowercase().as_str());
    let is_number = text.len() < 16 && text.parse::<i64>().is_ok_and(|number| number.to_string() == text);
    if is_word || is_number { text.to_owned() } else { quoted(text) }
}

fn quoted(text: &str) -> String {
    let is_unprintable = |c: char| c.is_control() || "\u{2028}\u{2029}\u{feff}\u{fffe}\u{ffff}".contains(c);
    let escaped =
        |c: char| if is_unprintable(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
    Value::from(text).to_string().chars().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn as_json(node: &Node) -> Value {
        match &*node.content {
            Content::Missing | Content::Null => Value::Null,
            Content::Text(text) => text.as_str().into(),
            Content::List(items) => items.iter().map(as_json).collect(),
            Content::Map(entries) => entries.iter().map(|it| (it.key.clone(), as_json(&it.value))).collect(),
        }
    }

    fn parsed(text: &str) -> Result<Value, (usize, String)> {
        read(text).map(|node| node.as_ref().map_or(Value::Null, as_json)).map_err(|it| (it.line, it.why))
    }

    #[test]
    fn quotes_aliases_and_json_give_the_same_tree() {
        let expected = Ok(json!({"a": {"n": "010", "b": "true"}, "c": {"n": "2", "b": "true"}}));
        for text in [
            "a: {n: 010, b: true}\nc: {n: 2, b: true}",
            "---\na: &base\n  n: '010'\n  b: \"true\"\nc:\n  <<: *base\n  n: 2\n---\n",
            "{\n\t\"a\": {\"n\": \"010\", \"b\": true},\n\t\"c\":{\"n\":2,\"b\":true}\n}",
        ] {
            assert_eq!(parsed(text), expected, "{text}");
        }
        assert_eq!([parsed(""), parsed("# nothing\n---\n")], [Ok(Value::Null), Ok(Value::Null)]);
    }

    #[test]
    fn a_fault_has_its_line() {
        let bomb: String = (1..30).map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}]\n", n - 1)).collect();
        let chain: String = (1..40).map(|n| format!("a{n}: &a{n} [*a{}]\n", n - 1)).collect();
        for (text, line, why) in [
            ("a: 1\nb: 2\na: 3".to_owned(), 3, "a is given twice, also in line 1"),
            ("a: 1\n---\nb: 2".to_owned(), 3, "only one YAML document"),
            ("a: 1\nb: [\n".to_owned(), 3, "invalid YAML"),
            ("a: !secret x".to_owned(), 1, "tags are not supported"),
            ("a: &a [*a]".to_owned(), 1, "refers to itself"),
            (format!("{}{}", "[".repeat(40), "]".repeat(40)), 1, "nested more than 32"),
            (format!("a0: &a0 x\n{chain}"), 34, "nested more than 32"),
            (format!("a0: &a0 x\n{bomb}"), 19, "aliases add more than"),
        ] {
            let (found, message) = parsed(&text).unwrap_err();
            assert!(found == line && message.contains(why), "{why}: line {found}: {message}");
        }
    }

    #[test]
    fn what_is_written_is_read_again() {
        let odd =
            ["", "null", "~", "no", "*", " a: b #c", "a:", "007", "-1", "1e3", "a\n\"b\"\\\u{85}\u{feff}é😀"];
        let keys: Value = odd.iter().map(|text| (*text, *text)).collect();
        let value = json!({"list": [{"a": odd, "b": {}}, {"c": {"d": "User:x"}}], "keys": keys, "none": []});
        assert_eq!(parsed(&write(&value)), Ok(value));
    }
}
