//! Tests write JSON with single quotes, which `json` replaces.

mod bad_input;
mod compatibility;
mod parsing;
mod payloads;

use super::Schema;
use crate::{Origin, PayloadError, Reference, SchemaError};

const DRAFT_4: &str = "'$schema':'http://json-schema.org/draft-04/schema#'";
const DRAFT_2019: &str = "'$schema':'https://json-schema.org/draft/2019-09/schema'";
const DRAFT_2020: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";

/// Also expands `V4`, `V2019` and `V2020` to a `$schema` keyword.
fn json(text: &str) -> String {
    text.replace("V4", DRAFT_4).replace("V2019", DRAFT_2019).replace("V2020", DRAFT_2020).replace('\'', "\"")
}

fn parse_with(text: &str, references: &[(&str, &str)], origin: Origin) -> Result<Schema, SchemaError> {
    let reference = |(name, text): &(&str, &str)| Reference { name: (*name).to_owned(), text: json(text) };
    Schema::parse(&json(text), &references.iter().map(reference).collect::<Vec<_>>(), origin)
}

fn parse(text: &str) -> Schema {
    parse_with(text, &[], Origin::New).unwrap_or_else(|error| panic!("{text:.200}: {error}"))
}

fn check(schema: &Schema, payload: &str) -> Result<(), PayloadError> {
    let result = schema.check(json(payload).as_bytes());
    assert!(result.is_ok() || !schema.accepts_quickly(json(payload).as_bytes()), "{payload:.200}");
    result
}

#[test]
fn a_quick_check_accepts_usual_payloads_and_gives_up_at_expensive_ones() {
    let accepts = |schema: &str, payload: &str| {
        assert_eq!(check(&parse(schema), payload), Ok(()));
        parse(schema).accepts_quickly(json(payload).as_bytes())
    };
    assert!(accepts("{'properties':{'a':{'type':'integer'}},'required':['a']}", "{'a':1}"));
    assert!(!accepts("{'pattern':'a'}", "'a'"));
    assert!(!accepts(&format!("{{'allOf':[{}]}}", ["{'minimum':0}"; 100].join(",")), "1"));
}

fn joined(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

/// A schema with the definitions `d0` to `d{count}`. In `link`, NEXT is a `$ref` to the following one.
fn chain(count: usize, link: &str, last: &str) -> String {
    let next = |at: usize| format!("{{'$ref':'#/definitions/d{}'}}", at + 1);
    let links = joined(count, |at| format!("'d{at}':{}", link.replace("NEXT", &next(at))));
    format!("{{'$ref':'#/definitions/d0','definitions':{{{links},'d{count}':{last}}}}}")
}

const ORDER_SCHEMA: &str = "{'title':'Order','type':'object','additionalProperties':false,
    'required':['id','customer','items'],
    'properties':{
      'id':{'type':'string','pattern':'^[0-9a-f-]{36}$'},
      'created':{'type':'integer','minimum':0},
      'status':{'type':'string','enum':['NEW','PAID','SHIPPED']},
      'note':{'type':['null','string'],'maxLength':200},
      'customer':{'oneOf':[{'type':'null'},{'$ref':'#/definitions/Customer'}]},
      'items':{'type':'array','minItems':1,'items':{'$ref':'#/definitions/Item'}}},
    'definitions':{
      'Customer':{'type':'object','required':['name'],
        'properties':{'name':{'type':'string'},'email':{'type':'string'},'vip':{'type':'boolean'}}},
      'Item':{'type':'object','required':['sku','quantity'],
        'properties':{'sku':{'type':'string'},'quantity':{'type':'integer'},'price':{'type':'number','minimum':0}}}}}";

const ORDER: &str = "{'id':'3f2b8c1e-9d4a-4e7b-8a65-0c1d2e3f4a5b','created':1798761600000,'status':'PAID',\
    'note':'Leave it at the back door','customer':{'name':'Ada Müller','email':'ada@example.com','vip':false},\
    'items':[{'sku':'KB-2041-DE','quantity':2,'price':49.90},{'sku':'MS-0007-BK','quantity':1,'price':19.99}]}";
