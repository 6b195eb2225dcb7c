//! The compatibility levels, and a passing and a failing pair for each rule of Protobuf and JSON Schema.

use serde_json::json;

use crate::registry::support::{self, Api, avro, avro_record};

/// Each rule has an old schema, a new one that can read its data, and a new one that cannot.
fn check_rules(api: &Api, schema_type: &str, rules: impl IntoIterator<Item = [String; 3]>) {
    for (number, [old, passing, failing]) in rules.into_iter().enumerate() {
        let body = |schema: &str| json!({"schemaType": schema_type, "schema": schema});
        let path = format!("/subjects/{schema_type}{number}/versions");
        api.post(&path, &body(&old)).id();
        let refused = api.post(&format!("/compatibility{path}/latest?verbose=true"), &body(&failing)).ok();
        assert_eq!(refused["is_compatible"], false, "{old} -> {failing}");
        assert_ne!(refused["messages"], json!([]), "{old} -> {failing}");
        api.post(&path, &body(&failing)).error(409);
        api.post(&path, &body(&passing)).id();
    }
}

#[test]
fn a_transitive_level_also_checks_earlier_versions() {
    let (_node, api) = support::start(&[]);
    let amount = |default: &str| avro_record("R", &format!(r#"{{"name":"amount","type":"int"{default}}}"#));
    api.register("s", "AVRO", &avro_record("R", ""));
    api.register("s", "AVRO", &amount(r#","default":0"#));
    let third = avro(&amount(""));
    let is_compatible = |version: &str| {
        api.post(&format!("/compatibility/subjects/s/versions{version}"), &third).ok()["is_compatible"]
            == true
    };
    assert_eq!(api.get("/config").ok()["compatibilityLevel"], "BACKWARD");
    assert_eq!(["", "/latest", "/2", "/1"].map(is_compatible), [true, true, true, false]);
    let level = json!({"compatibility": "BACKWARD_TRANSITIVE"});
    assert_eq!(api.put("/config/s", &level).ok(), level);
    assert_eq!(api.get("/config/s").ok(), json!({"compatibilityLevel": "BACKWARD_TRANSITIVE"}));
    assert!(!is_compatible(""));
    let message = api.post("/subjects/s/versions", &third).error(409);
    assert!(
        message.contains("amount") && message.contains("READER_FIELD_MISSING_DEFAULT_VALUE"),
        "{message}"
    );
    api.delete("/config/s").ok();
    api.post("/subjects/s/versions", &third).id();
}

#[test]
fn each_level_checks_its_direction() {
    let (_node, api) = support::start(&[]);
    api.register("s", "AVRO", r#""long""#);
    let wider_narrower_other = [r#""double""#, r#""int""#, r#""string""#];
    for (level, expected) in [
        ("NONE", [true, true, true]),
        ("BACKWARD", [true, false, false]),
        ("FORWARD", [false, true, false]),
        ("FORWARD_TRANSITIVE", [false, true, false]),
        ("FULL", [false, false, false]),
        ("FULL_TRANSITIVE", [false, false, false]),
    ] {
        api.put("/config", &json!({"compatibility": level})).ok();
        let check = |schema| api.post("/compatibility/subjects/s/versions", &avro(schema)).ok();
        assert_eq!(
            wider_narrower_other.map(|schema| check(schema)["is_compatible"] == true),
            expected,
            "{level}"
        );
    }
    api.post("/subjects/s/versions", &json!({"schemaType": "JSON", "schema": "{}"})).error(409);
}

#[test]
fn protobuf_rules_hold() {
    let (_node, api) = support::start(&[]);
    let files = [
        ["package a; message M {}", "package a; message M {} message N {}", "package b; message M {}"],
        ["message M {} message N {}", "message N {} message M {}", "message M {}"],
        ["message M {}", "message M { optional int32 a = 1; }", "message M { required int32 a = 1; }"],
        [
            "message M { required int32 a = 1; optional int32 b = 2; }",
            "message M { required int32 a = 1; }",
            "message M { optional int32 b = 2; }",
        ],
        [
            "message M { optional int32 a = 1; }",
            "message M { optional int32 b = 1; }",
            "message M { repeated int32 a = 1; }",
        ],
    ];
    let fields = [
        ["bytes a = 1;", "string a = 1;", "A a = 1;"],
        ["map<string, int32> a = 1;", "map<string, int64> a = 1;", "string a = 1;"],
        ["A a = 1;", "A b = 1;", "B a = 1;"],
        ["int32 a = 1;", "E a = 1;", "sint32 a = 1;"],
        ["uint64 a = 1;", "bool a = 1;", "string a = 1;"],
        ["sint32 a = 1;", "sint64 a = 1;", "int64 a = 1;"],
        ["fixed32 a = 1;", "sfixed32 a = 1;", "fixed64 a = 1;"],
        ["fixed64 a = 1;", "sfixed64 a = 1;", "double a = 1;"],
        ["float a = 1;", "float b = 1;", "double a = 1;"],
        ["oneof o { int32 a = 1; int32 b = 2; }", "", "oneof o { int32 a = 1; }"],
        [
            "int32 a = 1; int32 b = 2;",
            "oneof o { int32 a = 1; } int32 b = 2;",
            "oneof o { int32 a = 1; int32 b = 2; }",
        ],
        ["M next = 1; int32 a = 2;", "M next = 1; int64 a = 2;", "M next = 1; string a = 2;"],
    ];
    let proto2 = |text| format!("syntax = \"proto2\"; {text}");
    let proto3 = |fields| {
        format!(
            "syntax = \"proto3\"; message M {{ {fields} }} message A {{}} message B {{}} enum E {{ X = 0; }}"
        )
    };
    let rules = files.map(|rule| rule.map(proto2)).into_iter().chain(fields.map(|rule| rule.map(proto3)));
    check_rules(&api, "PROTOBUF", rules);

    let outer = |version: i32| {
        let schema = "syntax = \"proto3\"; import \"i.proto\"; message Outer { Inner inner = 1; }";
        let references = json!([{"name": "i.proto", "subject": "inner", "version": version}]);
        let body = json!({"schemaType": "PROTOBUF", "schema": schema, "references": references});
        api.post("/subjects/outer/versions", &body)
    };
    api.put("/config/inner", &json!({"compatibility": "NONE"})).ok();
    for field_type in ["int32", "string", "int64"] {
        api.register(
            "inner",
            "PROTOBUF",
            &format!("syntax = \"proto3\"; message Inner {{ {field_type} a = 1; }}"),
        );
    }
    let first = outer(1).id();
    outer(2).error(409);
    assert_ne!(outer(3).id(), first);
}

/// A type, and the other keywords of the three schemas. `'` stands for a double quote.
const JSON_RULES: &[(&str, [&str; 3])] = &[
    ("number", ["'maximum':5", "'maximum':6", "'maximum':4"]),
    ("number", ["'minimum':5", "'minimum':4", "'minimum':6"]),
    ("number", ["'exclusiveMaximum':5", "'title':'free'", "'exclusiveMaximum':4"]),
    ("number", ["'exclusiveMinimum':5", "'exclusiveMinimum':4", "'exclusiveMinimum':6"]),
    ("number", ["'multipleOf':4", "'multipleOf':2", "'multipleOf':8"]),
    ("string", ["'maxLength':5", "'maxLength':6", "'maxLength':4"]),
    ("string", ["'minLength':5", "'minLength':4", "'minLength':6"]),
    ("string", ["'pattern':'a'", "'description':'free'", "'pattern':'a|b'"]),
    ("string", ["'title':'a'", "'title':'b'", "'pattern':'a'"]),
    ("string", ["'enum':['a','b']", "'enum':['a','b','c']", "'enum':['a']"]),
    ("array", ["'maxItems':5", "'maxItems':6", "'maxItems':4"]),
    ("array", ["'minItems':5", "'minItems':4", "'minItems':6"]),
    ("array", ["'uniqueItems':false", "'title':'a'", "'uniqueItems':true"]),
    ("array", ["'items':{'type':'integer'}", "'items':{'type':'number'}", "'items':{'type':'string'}"]),
    (
        "array",
        [
            "'items':[{'type':'null'}]",
            "'items':[{'type':'null'},{}]",
            "'items':[{'type':'null'},{'type':'null'}]",
        ],
    ),
    (
        "array",
        ["'items':[{}]", "'items':[{}],'additionalItems':true", "'items':[{}],'additionalItems':false"],
    ),
    ("object", ["'maxProperties':5", "'maxProperties':6", "'maxProperties':4"]),
    ("object", ["'minProperties':5", "'minProperties':4", "'minProperties':6"]),
    (
        "object",
        [
            "'dependencies':{'a':['b','c']}",
            "'dependencies':{'a':['b']}",
            "'dependencies':{'a':['b','c','d']}",
        ],
    ),
    ("object", ["'title':'open'", "'additionalProperties':true", "'additionalProperties':false"]),
    ("object", ["'properties':{}", "'properties':{'a':{}}", "'properties':{'a':{'type':'null'}}"]),
    (
        "object",
        [
            "'properties':{'a':{'type':'null'}},'additionalProperties':false",
            "'properties':{}",
            "'additionalProperties':false",
        ],
    ),
    (
        "object",
        [
            "'patternProperties':{'^n':{'type':'integer'}},'additionalProperties':false",
            "'patternProperties':{'^n':{'type':'integer'}},'properties':{'n':{'type':'number'}},'additionalProperties':false",
            "'patternProperties':{'^n':{'type':'integer'}},'properties':{'n':{'type':'string'}},'additionalProperties':false",
        ],
    ),
    (
        "object",
        [
            "'properties':{'a':{'type':'string'}}",
            "'properties':{'a':{'type':'string','default':''}},'required':['a']",
            "'properties':{'a':{'type':'string'}},'required':['a']",
        ],
    ),
    (
        "object",
        [
            "'properties':{'next':{'$ref':'#'},'n':{'maximum':5}}",
            "'properties':{'next':{'$ref':'#'},'n':{'maximum':6}}",
            "'properties':{'next':{'$ref':'#'},'n':{'maximum':4}}",
        ],
    ),
    (
        "object",
        [
            "'$schema':'https://json-schema.org/draft/2020-12/schema','unevaluatedProperties':{'type':'integer'}",
            "'$schema':'https://json-schema.org/draft/2020-12/schema','unevaluatedProperties':{'type':'number'}",
            "'$schema':'https://json-schema.org/draft/2020-12/schema','unevaluatedProperties':false",
        ],
    ),
];

/// Whole schemas. `N`, `S` and `B` stand for the types number, string and boolean.
const JSON_COMBINATIONS: &[[&str; 3]] = &[
    ["{'oneOf':[N,S]}", "{'oneOf':[B,S,N]}", "{'oneOf':[N,B]}"],
    ["{'anyOf':[N,S]}", "{'anyOf':[N,S,B]}", "{'anyOf':[N]}"],
    ["{'allOf':[S,{'maxLength':5}]}", "{'allOf':[S]}", "{'allOf':[S,{'maxLength':5},{'minLength':1}]}"],
    ["S", "{'type':['null','string']}", "{'type':['null','number']}"],
    ["{'oneOf':[N,S]}", "{'anyOf':[N,S]}", "{'allOf':[N,S]}"],
    ["{'not':N}", "{'not':{'type':'integer'}}", "{'not':S}"],
];

#[test]
fn json_schema_rules_hold() {
    let (_node, api) = support::start(&[]);
    let typed = JSON_RULES.iter().map(|(name, rule)| rule.map(|rest| format!("{{'type':'{name}',{rest}}}")));
    let expand = |text: &str| {
        let types = [("N", "number"), ("S", "string"), ("B", "boolean")];
        types
            .iter()
            .fold(text.to_owned(), |text, (sign, name)| text.replace(sign, &format!("{{'type':'{name}'}}")))
    };
    let rules = typed.chain(JSON_COMBINATIONS.iter().map(|rule| rule.map(expand)));
    check_rules(&api, "JSON", rules.map(|rule| rule.map(|text| text.replace('\'', "\""))));

    let added =
        json!({"schemaType": "JSON", "schema": r#"{"type":"object","properties":{"a":{"type":"null"}}}"#});
    api.register("open", "JSON", r#"{"type":"object"}"#);
    api.post("/subjects/open/versions", &added).error(409);
    api.put("/config/open", &json!({"compatibilityPolicy": "LENIENT"})).ok();
    api.post("/subjects/open/versions", &added).id();
}
