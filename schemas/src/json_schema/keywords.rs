//! Reads the keywords of one subschema into a node. Unknown keywords and annotations are skipped, and so is
//! `format`.

use std::collections::BTreeSet;

use super::compiler::Compiler;
use super::document::{Document, Purpose};
use super::model::{ArrayRules, GeneralRules, Node, NodeId, NumberRules, ObjectRules, Type, Types, Values};
use super::resources::Draft;
use crate::SchemaError;
use crate::decimal::{DIVISOR_DIGITS_MAX, Number};
use crate::json::Value;

/// Jackson's limit, and so that of Confluent's registry.
const NUMBER_BYTES_MAX: usize = 1000;
const SUMMARY_BYTES_MAX: usize = 200;
const SAMPLES_MAX: usize = 16;
/// A branch is compared with this many earlier ones to find a repetition.
const BRANCHES_COMPARED_MAX: usize = 16;

type Read<T = ()> = Result<T, SchemaError>;

pub(super) fn read<'a>(compiler: &mut Compiler<'a>, schema: &'a Value) -> Read<Node> {
    let mut node = Node {
        constant: schema.as_bool(),
        has_default: schema.get("default").is_some(),
        example: super::sample::example(schema).map(Box::new),
        is_connect_bytes: schema.get("connect.type").and_then(Value::as_str) == Some("bytes"),
        ..Node::default()
    };
    let draft = compiler.draft();
    let only_reference = draft < Draft::V2019 && schema.get("$ref").is_some();
    let mut reader = Reader { compiler, schema, draft };
    for (keyword, value) in schema.as_object().unwrap_or_default() {
        if draft >= first_draft(keyword) && (!only_reference || keyword == "$ref") {
            reader.keyword(&mut node, keyword, value)?;
        }
    }
    if let Some(object) = &mut node.object {
        object.required_count = object.properties.values().filter(|property| property.is_required).count();
        if object.properties.len() <= 16 {
            object.few_properties = object.properties.clone().into_iter().collect();
        }
    }
    Ok(node)
}

fn first_draft(keyword: &str) -> Draft {
    match keyword {
        "const" | "contains" | "propertyNames" => Draft::V6,
        "if" | "then" | "else" => Draft::V7,
        "$recursiveRef" | "dependentRequired" | "dependentSchemas" => Draft::V2019,
        "minContains" | "maxContains" | "unevaluatedItems" | "unevaluatedProperties" => Draft::V2019,
        "$dynamicRef" | "prefixItems" => Draft::V2020,
        _ => Draft::V4,
    }
}

struct Reader<'a, 'c> {
    compiler: &'c mut Compiler<'a>,
    schema: &'a Value,
    draft: Draft,
}

impl<'a> Reader<'a, '_> {
    fn keyword(&mut self, node: &mut Node, keyword: &str, value: &'a Value) -> Read {
        match keyword {
            "$ref" | "$dynamicRef" | "$recursiveRef" => self.compiler.reference(node, keyword, value)?,
            "type" => node.types = self.types(value)?,
            "title" | "description" => drop(self.compiler.require(value, value.as_str(), "a string")?),
            "minLength" => node.string.get_or_insert_default().length.min = self.count(value)?,
            "maxLength" => node.string.get_or_insert_default().length.max = self.count(value)?,
            "pattern" => {
                if let Some(source) = self.compiler.require(value, value.as_str(), "a string")? {
                    node.string.get_or_insert_default().pattern = Some(self.compiler.pattern(source, value)?);
                }
            }
            "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" => {
                self.number_keyword(node.number.get_or_insert_default(), keyword, value)?;
            }
            "items" | "prefixItems" | "additionalItems" | "unevaluatedItems" | "minItems" | "maxItems"
            | "uniqueItems" | "contains" | "minContains" | "maxContains" => {
                self.array_keyword(node.array.get_or_insert_default(), keyword, value)?;
            }
            "required"
            | "additionalProperties"
            | "unevaluatedProperties"
            | "propertyNames"
            | "minProperties"
            | "maxProperties" => {
                self.object_keyword(node.object.get_or_insert_default(), keyword, value)?;
            }
            "properties" | "patternProperties" | "dependencies" | "dependentRequired"
            | "dependentSchemas" => {
                let rules = node.object.get_or_insert_default();
                let members = self.compiler.require(value, value.as_object(), "an object")?;
                for (name, member) in members.unwrap_or_default() {
                    self.object_entry(rules, keyword, name, member)?;
                }
            }
            "enum" | "const" | "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" => {
                self.general_keyword(node.general.get_or_insert_default(), keyword, value)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn number_keyword(&self, rules: &mut NumberRules, keyword: &str, value: &Value) -> Read {
        let is_flag =
            if self.compiler.is_strict() { self.draft == Draft::V4 } else { value.as_bool().is_some() };
        match keyword {
            "minimum" => rules.minimum = self.number(value)?,
            "maximum" => rules.maximum = self.number(value)?,
            "exclusiveMinimum" if is_flag => rules.excludes_minimum = self.flag(value)?,
            "exclusiveMaximum" if is_flag => rules.excludes_maximum = self.flag(value)?,
            "exclusiveMinimum" => rules.exclusive_minimum = self.number(value)?,
            "exclusiveMaximum" => rules.exclusive_maximum = self.number(value)?,
            _ => {
                let is_valid = |text: &str| !text.starts_with('-') && Number::new(text).is_divisor();
                let divisor = self.number(value)?.filter(|text| is_valid(text));
                let expected = format!("a positive number with at most {DIVISOR_DIGITS_MAX} digits");
                rules.multiple_of = self.compiler.require(value, divisor, &expected)?;
            }
        }
        Ok(())
    }

    fn array_keyword(&mut self, rules: &mut ArrayRules, keyword: &str, value: &'a Value) -> Read {
        let is_2020 = self.draft == Draft::V2020;
        match keyword {
            "items" if value.as_array().is_some() && !(is_2020 && self.compiler.is_strict()) => {
                rules.tuple = self.subschemas(value)?;
            }
            "items" if is_2020 && self.schema.get("prefixItems").is_some() => {
                rules.additional = self.compiler.subschema(value)?;
            }
            // In 2020-12, a boolean opens or closes a tuple, even an empty one.
            "items" if is_2020 && value.as_bool().is_some() => {
                (rules.tuple, rules.additional) = (Some(Vec::new()), self.compiler.subschema(value)?);
            }
            "items" => rules.items = self.compiler.subschema(value)?,
            "prefixItems" => rules.tuple = self.subschemas(value)?,
            "additionalItems" if !is_2020 => rules.additional = self.compiler.subschema(value)?,
            "unevaluatedItems" => rules.unevaluated = self.compiler.subschema(value)?,
            "minItems" => rules.length.min = self.count(value)?,
            "maxItems" => rules.length.max = self.count(value)?,
            "uniqueItems" => rules.is_unique = self.flag(value)?,
            "contains" => {
                (rules.contains, rules.contains_evaluates) = (self.compiler.subschema(value)?, is_2020);
                rules.contained.min = rules.contained.min.or((self.draft >= Draft::V2019).then_some(1));
            }
            "minContains" => rules.contained.min = self.count(value)?,
            "maxContains" => rules.contained.max = self.count(value)?,
            _ => {}
        }
        Ok(())
    }

    fn object_keyword(&mut self, rules: &mut ObjectRules, keyword: &str, value: &'a Value) -> Read {
        match keyword {
            "required" => {
                for name in self.names(value)? {
                    rules.properties.entry(name).or_default().is_required = true;
                }
            }
            "additionalProperties" => rules.additional = self.compiler.subschema(value)?,
            "unevaluatedProperties" => rules.unevaluated = self.compiler.subschema(value)?,
            "propertyNames" => rules.names = self.compiler.subschema(value)?,
            "minProperties" => rules.length.min = self.count(value)?,
            _ => rules.length.max = self.count(value)?,
        }
        Ok(())
    }

    fn object_entry(
        &mut self,
        rules: &mut ObjectRules,
        keyword: &str,
        name: &'a str,
        value: &'a Value,
    ) -> Read {
        if keyword == "dependentRequired" || (keyword == "dependencies" && value.as_array().is_some()) {
            rules.dependent_names.entry(name.into()).or_default().extend(self.names(value)?);
        } else if let Some(schema) = self.compiler.subschema(value)? {
            match keyword {
                "properties" => rules.properties.entry(name.into()).or_default().schema = Some(schema),
                "patternProperties" => rules.patterns.push((self.compiler.pattern(name, value)?, schema)),
                _ => drop(rules.dependent_schemas.insert(name.into(), schema)),
            }
        }
        Ok(())
    }

    fn general_keyword(&mut self, rules: &mut GeneralRules, keyword: &str, value: &'a Value) -> Read {
        match keyword {
            "enum" => {
                let list = self.compiler.require(value, value.as_array(), "an array")?;
                rules.enumeration = list.map(|list| self.values(list)).transpose()?;
            }
            "const" => rules.constant = Some(self.values(std::slice::from_ref(value))?),
            "allOf" => rules.all_of = self.subschemas(value)?,
            "anyOf" => rules.any_of = self.subschemas(value)?,
            "oneOf" => rules.one_of = self.subschemas(value)?,
            "not" => rules.not = self.compiler.subschema(value)?,
            "if" => rules.condition = self.compiler.subschema(value)?,
            "then" => rules.then = self.compiler.subschema(value)?,
            _ => rules.otherwise = self.compiler.subschema(value)?,
        }
        Ok(())
    }

    /// Equal branches share a node, so that comparisons count them once.
    fn subschemas(&mut self, value: &'a Value) -> Read<Option<Vec<NodeId>>> {
        let Some(items) = self.compiler.require(value, value.as_array(), "an array")? else {
            return Ok(None);
        };
        let mut ids = Vec::with_capacity(items.len());
        for (index, item) in items.iter().enumerate() {
            let first = items[..index.min(BRANCHES_COMPARED_MAX)].iter().find(|earlier| *earlier == item);
            ids.push(self.compiler.subschema(first.unwrap_or(item))?);
        }
        Ok(ids.into_iter().collect())
    }

    fn types(&self, value: &Value) -> Read<Option<Types>> {
        let (names, none) = match value.as_array() {
            Some(names) => (names, Types::list()),
            None => (std::slice::from_ref(value), Types::default()),
        };
        let named = |name: &Value| Type::ALL.into_iter().find(|known| name.as_str() == Some(known.name()));
        let types = names.iter().try_fold(none, |types, name| Some(types.with(named(name)?)));
        let expected = "null, boolean, integer, number, string, array or object, or a list of these";
        self.compiler.require(value, types.filter(|_| !names.is_empty()), expected)
    }

    fn names(&self, value: &Value) -> Read<BTreeSet<Box<str>>> {
        let names = value
            .as_array()
            .and_then(|items| items.iter().map(|item| item.as_str().map(Box::from)).collect());
        Ok(self.compiler.require(value, names, "an array of strings")?.unwrap_or_default())
    }

    fn number(&self, value: &Value) -> Read<Option<Box<str>>> {
        let text = value.as_number().filter(|text| text.len() <= NUMBER_BYTES_MAX);
        self.compiler.require(value, text.map(Box::from), "a number of at most 1000 characters")
    }

    fn count(&self, value: &Value) -> Read<Option<u64>> {
        let count = value.as_number().and_then(|text| Number::new(text).as_count());
        self.compiler.require(value, count, "an integer of at least 0")
    }

    fn flag(&self, value: &Value) -> Read<bool> {
        Ok(self.compiler.require(value, value.as_bool(), "true or false")?.unwrap_or(false))
    }

    fn values(&mut self, list: &[Value]) -> Read<Values> {
        let mut values = Values::default();
        for (index, value) in list.iter().enumerate() {
            let json = self.compiler.print(value)?;
            if let Some(text) = value.as_str() {
                values.strings.insert(text.into());
            } else if let Ok(document) = Document::parse(json.as_bytes(), Purpose::Check) {
                // A value that is too deep for a payload can never match.
                values.others.insert(document.root().equality_key().into());
            }
            if !values.summary.ends_with("...") {
                let fits = values.summary.len() + json.len() <= SUMMARY_BYTES_MAX;
                values.summary.extend([if index == 0 { "" } else { ", " }, if fits { &json } else { "..." }]);
            }
            if index == 0 || value.as_str().is_none() && values.samples.len() < SAMPLES_MAX {
                values.samples.push(json);
            }
        }
        Ok(values)
    }
}
