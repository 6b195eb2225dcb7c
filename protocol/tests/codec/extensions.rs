//! Tests of Weir's own fields: their released encoding, their documentation, and the merge with Kafka's schema.

use std::collections::BTreeSet;

use protocol::schema::{Field, Kind, Message, Struct, Versions, merge};
use protocol::value;

const PINNED: &str = include_str!("../golden/weir-fields.txt");
const PAGE: &str = include_str!("../../../docs/reference/protocol-extensions.md");

/// A field of `schema/weir.schema`.
struct WeirField {
    message: &'static Message,
    owner: &'static Struct,
    field: &'static Field,
    /// The name, after those of the Weir fields that contain it: `Mirrors.Refused.Topic`.
    path: String,
    /// Like `path`, with tags, and with positions for untagged fields: `10000.#4.#0`.
    address: String,
}

fn weir_fields() -> Vec<WeirField> {
    let mut found = Vec::new();
    for message in value::messages() {
        collect_in_kafka_struct(message, message.root(), &mut found);
    }
    found
}

fn collect_in_kafka_struct(message: &'static Message, owner: &'static Struct, found: &mut Vec<WeirField>) {
    for field in &owner.fields {
        if field.is_extension() {
            let address = field.tag.unwrap().0.to_string();
            collect(WeirField { message, owner, field, path: field.name.clone(), address }, found);
        } else if let Some(inner) = struct_of(message, &field.kind) {
            collect_in_kafka_struct(message, inner, found);
        }
    }
}

fn collect(outer: WeirField, found: &mut Vec<WeirField>) {
    if let Some(inner) = struct_of(outer.message, &outer.field.kind) {
        for (position, field) in inner.fields.iter().enumerate() {
            let step = field.tag.map_or(format!("#{position}"), |(tag, _)| tag.to_string());
            let path = format!("{}.{}", outer.path, field.name);
            let address = format!("{}.{step}", outer.address);
            collect(WeirField { field, path, address, ..outer }, found);
        }
    }
    found.push(outer);
}

fn struct_of(message: &'static Message, kind: &Kind) -> Option<&'static Struct> {
    match kind {
        Kind::Struct(name) => Some(message.find(name)),
        Kind::Array(element) => struct_of(message, element),
        _ => None,
    }
}

/// Struct names are left out, because they are not encoded.
fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Struct(_) => "struct".to_owned(),
        Kind::Array(element) => format!("[]{}", type_name(element)),
        simple => format!("{simple:?}").to_lowercase(),
    }
}

fn nullable_type_name(field: &Field) -> String {
    let suffix = if field.nullable == Versions::NONE { "" } else { "?" };
    format!("{}{suffix}", type_name(&field.kind))
}

fn assert_same_lines(file: &str, in_file: &BTreeSet<String>, in_schema: &BTreeSet<String>) {
    let stale: Vec<_> = in_file.difference(in_schema).collect();
    let missing: Vec<_> = in_schema.difference(in_file).collect();
    assert!(
        stale.is_empty() && missing.is_empty(),
        "only in {file}: {stale:#?}\nonly in the schema: {missing:#?}"
    );
}

#[test]
fn released_fields_keep_their_tags_types_and_defaults() {
    let mut in_schema = BTreeSet::new();
    for WeirField { message, owner, field, path, address } in weir_fields() {
        in_schema.insert(format!(
            "{} {} {address} {path} {} {}+ {}",
            message.name,
            owner.name,
            nullable_type_name(field),
            field.versions.first,
            field.default.as_deref().unwrap_or("-"),
        ));
    }
    let pinned = PINNED.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    assert_same_lines("weir-fields.txt", &pinned.map(str::to_owned).collect(), &in_schema);
}

#[test]
fn the_reference_page_lists_exactly_the_fields_of_the_schema() {
    let mut in_schema = BTreeSet::new();
    for WeirField { message, owner, field, path, .. } in weir_fields() {
        let mut heading = message.name.clone();
        if owner.name != message.name {
            heading += &format!(": {}", owner.name);
        }
        in_schema.insert(format!(
            "{heading} | `{path}` | {} | {} | {}+ | {}",
            field.tag.map(|(tag, _)| tag.to_string()).unwrap_or_default(),
            nullable_type_name(field),
            field.versions.first,
            field.default.as_deref().unwrap_or_default(),
        ));
    }
    let mut on_page = BTreeSet::new();
    let mut heading = "";
    for line in PAGE.lines() {
        if let Some(title) = line.strip_prefix("### ") {
            heading = title;
        } else if line.starts_with("| `") {
            let cells: Vec<&str> = line.split('|').skip(1).map(str::trim).collect();
            assert!(!cells[5].is_empty(), "no description: {line}");
            on_page.insert(format!("{heading} | {}", cells[..5].join(" | ")));
        }
    }
    assert_same_lines("protocol-extensions.md", &on_page, &in_schema);
}

const KAFKA: &str = "\
message M request key=1 versions=0-2 flexible=1+
  Shared []Common 0+
  Items []Item 0+
    Id int32 0+
    Late int32 1+ tag=10005:1+
  struct Common 0+
    Name string 0+
message N request key=2 versions=0 flexible=0+
  Others []Other 0+
    Id int32 0+
";

#[test]
fn fields_are_appended_to_messages_nested_structs_and_common_structs() {
    let weir = "\
extend M
  A []Own 1+ tag=10000:1+ ignorable
    Inner bool 1+
extend M Item
  # A comment.
  B bool 1+ tag=10000:1+ ignorable
extend M Common
  C bool 1+ tag=10000:1+ ignorable
";
    let messages = merge(KAFKA, weir).unwrap();
    let names = |name: &str| -> Vec<&str> {
        messages[0].find(name).fields.iter().map(|field| field.name.as_str()).collect()
    };
    assert_eq!(names("M"), ["Shared", "Items", "A"]);
    assert_eq!(names("Own"), ["Inner"]);
    assert_eq!(names("Item"), ["Id", "Late", "B"]);
    assert_eq!(names("Common"), ["Name", "C"]);
}

#[test]
fn colliding_and_malformed_fields_are_rejected() {
    let cases = [
        (
            "extend M\n  A bool 1+ tag=10000:1+ ignorable\nextend M\n  B bool 1+ tag=10000:1+ ignorable",
            "M of M: A and B both have tag 10000",
        ),
        ("extend M Item\n  A bool 1+ tag=10005:1+ ignorable", "Item of M: Late and A both have tag 10005"),
        (
            "extend M\n  A []Own 1+ tag=10000:1+ ignorable\n    B bool 1+ tag=0:1+\n    C bool 1+ tag=0:1+",
            "Own of M: B and C both have tag 0",
        ),
        ("extend M Item\n  Id bool 1+ tag=10000:1+ ignorable", "Item of M: two fields are named Id"),
        ("extend M\n  A []Item 1+ tag=10000:1+ ignorable\n    B bool 1+", "M has two structs Item"),
        ("extend M\n  A bool 1+ ignorable", "M: A needs a tag of at least 10000"),
        ("extend M\n  A bool 1+ tag=9999:1+ ignorable", "M: A needs a tag of at least 10000"),
        ("extend M\n  A bool 1+ tag=10000:2+ ignorable", "M: A must be tagged in all of its versions"),
        ("extend M\n  A bool 1+ tag=10000:1+", "M: A must be ignorable"),
        ("extend M\n  A bool 0+ tag=10000:0+ ignorable", "M of M: version 0 cannot carry the tagged field A"),
        ("extend M\n  A bool", "expected `FIELD TYPE VERSIONS`, found `A bool`"),
        ("extend X", "there is no message X"),
        ("extend M Other", "M has no struct Other"),
        ("message X", "expected `extend MESSAGE [STRUCT]`, found `message X`"),
        ("  A bool 1+", "field A is outside of an `extend` block"),
    ];
    for (weir, error) in cases {
        assert_eq!(merge(KAFKA, weir).err().as_deref(), Some(error));
    }
}
