//! The rules for objects. Like Confluent's registry, they do not compare `propertyNames`, the entries of
//! `patternProperties` with each other, or required names that `properties` does not list.

use super::content::{Content, Remainder};
use super::scalars::Limit;
use super::shape::Facet;
use super::{Progress, Rules};
use crate::json_schema::model::{Graph, Node, NodeId, ObjectRules};

const MIN_PROPERTIES: Limit = ["minProperties", "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"];
const MAX_PROPERTIES: Limit = ["maxProperties", "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"];
const ADDITIONAL: Remainder =
    ["additionalProperties", "ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED"];
const UNEVALUATED: Remainder =
    ["unevaluatedProperties", "UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"];

impl Rules<'_, '_> {
    pub(super) fn compare_objects(&mut self, old: &Node, new: &Node) -> Progress {
        let none = ObjectRules::default();
        let [old, new] = [old, new].map(|node| node.object.as_deref().unwrap_or(&none));
        self.compare_properties(old, new)?;
        self.compare_dependencies(old, new)?;
        self.compare_remainder(ADDITIONAL, old.additional, new.additional, self.is_lenient())?;
        self.compare_remainder(UNEVALUATED, old.unevaluated, new.unevaluated, self.is_lenient())?;
        self.compare_counts(MIN_PROPERTIES, MAX_PROPERTIES, old.length, new.length);
        Ok(())
    }

    fn compare_properties(&mut self, old: &ObjectRules, new: &ObjectRules) -> Progress {
        for (name, property) in &new.properties {
            if self.is_decided() {
                return Ok(());
            }
            self.spend_on(name)?;
            let Some(schema) = property.schema else { continue };
            let before = old.properties.get(name).copied().unwrap_or_default();
            let Some(old_schema) = before.schema else {
                self.compare_added_property(name, schema, property.is_required, old)?;
                continue;
            };
            if property.is_required && !before.is_required && !self.reader_graph().nodes[schema].has_default {
                let reason = "only the reader's schema requires this property, and it has no default";
                self.fail("REQUIRED_ATTRIBUTE_ADDED", &["required", name], reason);
            }
            self.nested(old_schema, schema, &["properties", name])?;
        }
        for (name, property) in &old.properties {
            self.spend_on(name)?;
            if let Some(schema) = property.schema
                && new.properties.get(name).is_none_or(|kept| kept.schema.is_none())
            {
                self.compare_removed_property(name, schema, new)?;
            }
        }
        Ok(())
    }

    /// For Confluent's registry, an object with `patternProperties` is never open, even for other names.
    fn content_for(&mut self, name: &str, graph: &Graph, rules: &ObjectRules) -> Progress<Content> {
        for (pattern, schema) in &rules.patterns {
            self.comparison.spend(pattern.steps(name) / 4 + 1)?;
            // A pattern that cannot run may match, so its schema must be compatible.
            if pattern.is_match(name, &mut self.comparison.steps_left).unwrap_or(true) {
                return Ok(Content::Partial(*schema));
            }
        }
        Ok(match Content::of(graph, rules.additional, rules.unevaluated) {
            Content::Open if !rules.patterns.is_empty() => Content::Closed,
            content => content,
        })
    }

    fn compare_added_property(
        &mut self,
        name: &str,
        schema: NodeId,
        is_required: bool,
        old: &ObjectRules,
    ) -> Progress {
        let path = &["properties", name];
        let lacks_value = is_required && !self.reader_graph().nodes[schema].has_default;
        let missing =
            "the reader's schema requires this property without a default, and the writer's lacks it";
        match self.content_for(name, self.writer_graph(), old)? {
            Content::Open if self.has_facet(self.pair.reader.side, schema, Facet::Anything)? => {}
            Content::Open if lacks_value => {
                self.fail("REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", path, missing)
            }
            Content::Open => {
                let kind = match is_required {
                    true => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                    false => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                };
                let reason = "the reader's schema restricts this property, but the writer's allows any value for it, \
                              because it does not set additionalProperties to false";
                self.fail_if_strict(kind, path, reason);
            }
            content => {
                if let Content::Partial(others) = content
                    && !self.nested(others, schema, path)?
                {
                    let reason = "the reader's schema for this property is stricter than the writer's rule for other properties";
                    self.fail_if_strict(
                        "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                        path,
                        reason,
                    );
                }
                if lacks_value {
                    self.fail("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", path, missing);
                }
            }
        }
        Ok(())
    }

    fn compare_removed_property(&mut self, name: &str, schema: NodeId, new: &ObjectRules) -> Progress {
        let path = &["properties", name];
        match self.content_for(name, self.reader_graph(), new)? {
            Content::Closed if !self.has_facet(self.pair.writer.side, schema, Facet::Nothing)? => {
                let reason = "the reader's schema lacks this property and is not open for other properties";
                self.fail_if_strict("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", path, reason);
            }
            Content::Partial(others) if !self.nested(schema, others, path)? => {
                let reason =
                    "the reader's schema lacks this property, and its rule for other properties rejects it";
                self.fail_if_strict(
                    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    path,
                    reason,
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn compare_dependencies(&mut self, old: &ObjectRules, new: &ObjectRules) -> Progress {
        for (name, needed) in &new.dependent_names {
            let before = old.dependent_names.get(name);
            for text in needed.iter().chain(before.into_iter().flatten()).chain([name]) {
                self.spend_on(text)?;
            }
            let kind = match before {
                Some(before) if needed.is_subset(before) => continue,
                Some(before) if before.is_subset(needed) => "DEPENDENCY_ARRAY_EXTENDED",
                Some(_) => "DEPENDENCY_ARRAY_CHANGED",
                None if needed.is_empty() => continue,
                None => "DEPENDENCY_ARRAY_ADDED",
            };
            self.fail(
                kind,
                &["dependencies", name],
                "the reader's schema requires more properties with this one",
            );
        }
        for (name, schema) in &new.dependent_schemas {
            self.spend_on(name)?;
            let path = &["dependencies", name];
            match old.dependent_schemas.get(name) {
                Some(before) => drop(self.nested(*before, *schema, path)?),
                None => {
                    let reason = "only the reader's schema has constraints that depend on this property";
                    self.fail("DEPENDENCY_SCHEMA_ADDED", path, reason);
                }
            }
        }
        Ok(())
    }
}
