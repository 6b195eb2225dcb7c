//! The keywords for arrays and objects.

use std::collections::BTreeSet;

use super::{Outcome, Subject, Validator};
use crate::json::Kind;
use crate::json_schema::document::Item;
use crate::json_schema::model::{ArrayRules, Counts, NodeId, ObjectRules, Property, excerpt};

impl Validator<'_> {
    pub(super) fn check_array(&mut self, rules: &ArrayRules, array: Subject<'_>) -> Outcome {
        self.check_count(rules.length, array.value.length(), "items")?;
        for (index, item) in array.value.items().enumerate() {
            let schema = match &rules.tuple {
                Some(tuple) => tuple.get(index).copied().or(rules.additional),
                None => rules.items,
            };
            let Some(schema) = schema else { break };
            self.apply(schema, item.into()).map_err(|stop| self.in_item(stop, index))?;
            self.mark_evaluated(array, index)?;
        }
        if let Some(schema) = rules.contains {
            self.check_contains(rules, schema, array)?;
        }
        if rules.is_unique { self.check_unique(array.value) } else { Ok(()) }
    }

    fn check_contains(&mut self, rules: &ArrayRules, schema: NodeId, array: Subject<'_>) -> Outcome {
        let mut count = 0;
        for (index, item) in array.value.items().enumerate() {
            if self.matches(schema, item.into())? {
                count += 1;
                if rules.contains_evaluates {
                    self.mark_evaluated(array, index)?;
                }
            }
        }
        let limits = Counts { min: rules.contained.min.or(Some(1)), ..rules.contained };
        self.check_count(limits, count, "items that match \"contains\"")
    }

    fn check_unique(&mut self, array: Item<'_>) -> Outcome {
        let mut seen = BTreeSet::new();
        for (index, item) in array.items().enumerate() {
            self.spend(16)?;
            if !seen.insert(self.equality_key(item)?) {
                let outcome = self.mismatch(|| "the item is repeated, but items must be unique".to_owned());
                return outcome.map_err(|stop| self.in_item(stop, index));
            }
        }
        Ok(())
    }

    pub(super) fn check_object(&mut self, rules: &ObjectRules, object: Subject<'_>) -> Outcome {
        self.check_count(rules.length, object.value.length(), "properties")?;
        // Counting is enough, because the document has no repeated names.
        let mut required_count = 0;
        for (position, (name, value)) in object.value.members().enumerate() {
            let text = name.text();
            self.spend_on(text)?;
            let listed = rules.few_properties.iter().find(|(known, _)| **known == *text).map(|(_, it)| it);
            let property = listed.or_else(|| rules.properties.get(text)).copied().unwrap_or_default();
            required_count += usize::from(property.is_required);
            if self
                .check_member(rules, property, name, value)
                .map_err(|stop| self.in_field(stop, name.text()))?
            {
                self.mark_evaluated(object, position)?;
            }
        }
        if required_count < rules.required_count {
            return self.report_missing(rules, object.value);
        }
        if rules.dependent_names.is_empty() && rules.dependent_schemas.is_empty() {
            return Ok(());
        }
        self.check_dependencies(rules, object)
    }

    /// Returns whether a schema applied to the value.
    fn check_member(
        &mut self,
        rules: &ObjectRules,
        property: Property,
        name: Item<'_>,
        value: Item<'_>,
    ) -> Outcome<bool> {
        if let Some(schema) = rules.names
            && !self.matches(schema, name.into())?
        {
            return self.mismatch(|| "the name does not match \"propertyNames\"".to_owned());
        }
        let mut is_known = property.schema.is_some();
        if let Some(schema) = property.schema {
            self.apply(schema, value.into())?;
        }
        for (pattern, schema) in &rules.patterns {
            if self.is_match(pattern, name.text())? {
                is_known = true;
                self.apply(*schema, value.into())?;
            }
        }
        match rules.additional {
            Some(schema) if !is_known => self.check_unlisted(schema, value).map(|()| true),
            _ => Ok(is_known),
        }
    }

    fn check_unlisted(&mut self, schema: NodeId, value: Item<'_>) -> Outcome {
        if self.graph.nodes[schema].constant == Some(false) {
            return self.mismatch(|| "the schema does not allow this property".to_owned());
        }
        self.apply(schema, value.into())
    }

    fn report_missing(&mut self, rules: &ObjectRules, object: Item<'_>) -> Outcome {
        let outcome = self.mismatch(|| "the required property is missing".to_owned());
        if self.is_probing {
            return outcome;
        }
        let present = names(object);
        let mut required = rules.properties.iter().filter(|(_, property)| property.is_required);
        let missing = required.find(|(name, _)| !present.contains(&***name)).map_or("", |(name, _)| name);
        outcome.map_err(|stop| self.in_field(stop, missing))
    }

    fn check_dependencies(&mut self, rules: &ObjectRules, object: Subject<'_>) -> Outcome {
        self.spend(4 * object.value.length() as u64)?;
        let present = names(object.value);
        for name in &present {
            for needed in rules.dependent_names.get(*name).into_iter().flatten() {
                self.spend_on(needed)?;
                if !present.contains(&**needed) {
                    let outcome =
                        self.mismatch(|| format!("the property is required with {}", excerpt(name)));
                    return outcome.map_err(|stop| self.in_field(stop, needed));
                }
            }
            if let Some(schema) = rules.dependent_schemas.get(*name) {
                self.apply(*schema, object)?;
            }
        }
        Ok(())
    }

    /// Applies `schema` to the children that have no mark from `first_mark` on.
    pub(super) fn check_unevaluated(
        &mut self,
        schema: NodeId,
        outer: Subject<'_>,
        first_mark: usize,
    ) -> Outcome {
        let length = outer.value.length();
        self.spend(2 + length as u64)?;
        let mut is_evaluated = vec![false; length];
        for position in self.evaluated.drain(first_mark..) {
            is_evaluated[position as usize] = true;
        }
        if outer.value.kind() == Kind::Array {
            for (index, item) in outer.value.items().enumerate().filter(|(index, _)| !is_evaluated[*index]) {
                self.apply(schema, item.into()).map_err(|stop| self.in_item(stop, index))?;
            }
        } else {
            for ((name, value), _) in outer.value.members().zip(is_evaluated).filter(|(_, is_done)| !is_done)
            {
                self.check_unlisted(schema, value).map_err(|stop| self.in_field(stop, name.text()))?;
            }
        }
        (0..length).try_for_each(|position| self.mark_evaluated(outer, position))
    }
}

fn names(object: Item<'_>) -> BTreeSet<&str> {
    object.members().map(|(name, _)| name.text()).collect()
}
