//! Values that are in the overflow column instead of their own, and how a user repairs that.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Description, is_default};

/// That of PostgreSQL, which is below that of ClickHouse.
const SQL_NAME_BYTES_MAX: usize = 63;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OverflowedField {
    /// Empty for dead letters that were sent again.
    #[serde(skip_serializing_if = "is_default")]
    pub topic: String,
    /// Empty if the delivery has only one.
    #[serde(skip_serializing_if = "is_default")]
    pub table: String,
    /// Empty for the fields beyond the limit on their number.
    pub field: String,
    pub rows: u64,
}

impl OverflowedField {
    pub fn add_to(self, all: &mut Vec<OverflowedField>) {
        match all.iter_mut().find(|it| it.table == self.table && it.field == self.field) {
            Some(known) => known.rows += self.rows,
            None => all.push(self),
        }
    }

    fn count_text(&self) -> String {
        match (&*self.field, self.rows) {
            ("", rows) => format!("other fields ({rows} values)"),
            (field, 1) => format!("{field:?} in 1 row"),
            (field, rows) => format!("{field:?} in {rows} rows"),
        }
    }

    /// None if a command cannot show the name as it is.
    fn declaration(&self) -> Option<String> {
        let field = &self.field;
        let is_plain = field.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let name = if is_plain { field.clone() } else { serde_json::json!(field).to_string() };
        (!field.is_empty() && is_quotable(field)).then(|| format!("{name}:json"))
    }
}

fn is_quotable(text: &str) -> bool {
    !text.contains(|c: char| c.is_control() || "'`".contains(c))
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
        .any(|it| !it.is_empty() && it.eq_ignore_ascii_case(word))
}

impl Description {
    /// One sentence for each table.
    pub fn overflow_problems(&self) -> Vec<String> {
        let mut by_table: BTreeMap<&str, Vec<&OverflowedField>> = BTreeMap::new();
        self.overflowed_fields.iter().for_each(|it| by_table.entry(&it.table).or_default().push(it));
        let problem = |(table, fields): (&str, Vec<&OverflowedField>)| {
            let own = ["table", "to"].iter().find_map(|name| self.settings.get(*name));
            let table = if table.is_empty() { own.map_or("", String::as_str) } else { table };
            let counts: Vec<_> = fields.iter().map(|it| it.count_text()).collect();
            format!(
                "values of {table} are in the overflow column: {}; {}",
                counts.join(", "),
                self.repair(&fields)
            )
        };
        by_table.into_iter().map(problem).collect()
    }

    /// The quoted names of the table and its overflow column. None if statements cannot show all names as they are.
    fn sql_names(&self, outer_setting: &str, fields: &[&OverflowedField]) -> Option<[String; 2]> {
        // `OverflowedField::table` has only the parts of the name that are not constant.
        let mut computed = fields.first()?.table.split('.');
        let parts = [outer_setting, "table"].into_iter().filter_map(|name| self.settings.get(name));
        let parts = parts.map(|it| if it.contains("!{") { computed.next() } else { Some(it.as_str()) });
        let parts: Vec<_> = parts.collect::<Option<_>>()?;
        let is_ambiguous = [outer_setting, "table"].iter().any(|name| self.setting(name).contains('.'));
        let table = parts.into_iter().map(quoted).collect::<Vec<_>>().join(".");
        let overflow = quoted(self.settings.get("overflow.column").map_or("_overflow", |it| it.trim()));
        let names = || fields.iter().map(|it| it.field.as_str());
        let can_be_column = |name: &str| (1..=SQL_NAME_BYTES_MAX).contains(&name.len());
        let is_shown = names().chain([&*table, &*overflow]).all(|it| is_quotable(it) && !it.contains('\\'));
        (!is_ambiguous && is_shown && names().all(can_be_column)).then_some([table, overflow])
    }

    /// The statements for the fields of one table.
    fn sql_repair(&self, fields: &[&OverflowedField]) -> Option<String> {
        let each = |part: &dyn Fn(&str, &str) -> String| {
            fields.iter().map(|it| part(&it.field, &quoted(&it.field))).collect::<Vec<_>>().join(", ")
        };
        if self.setting("to").starts_with("clickhouse") {
            let [table, overflow] = self.sql_names("database", fields)?;
            let added = each(&|_, column| format!("ADD COLUMN IF NOT EXISTS {column} Nullable(String)"));
            let changed = each(&|_, column| format!("MODIFY COLUMN {column} Nullable(String)"));
            let copied = each(&|name, column| {
                format!(
                    "{column} = if(JSONHas({overflow}, '{name}'), JSONExtractString({overflow}, '{name}'), {column})"
                )
            });
            return Some(format!(
                "as text in their columns, run `ALTER TABLE {table} {added}; ALTER TABLE {table} {changed}; \
                 ALTER TABLE {table} UPDATE {copied} WHERE notEmpty({overflow})`"
            ));
        }
        let [table, overflow] =
            self.sql_names("schema", fields).filter(|_| self.setting("to").starts_with("postgres"))?;
        let added = each(&|_, column| format!("ADD IF NOT EXISTS {column} jsonb"));
        let changed = each(&|name, column| {
            format!(
                "ALTER {column} DROP DEFAULT, \
                 ALTER {column} TYPE jsonb USING coalesce({overflow}::jsonb -> '{name}', to_jsonb({column}))"
            )
        });
        Some(format!(
            "as JSON in their columns, run `ALTER TABLE {table} {added}; ALTER TABLE {table} {changed}`"
        ))
    }

    fn repair(&self, fields: &[&OverflowedField]) -> String {
        let name = &self.name;
        let warning =
            if self.waiting_dead_letters > 0 { ", which also dismisses the dead letters" } else { "" };
        let dismiss = format!("`weir delivery dismiss {name}`{warning}");
        let to = self.setting("to");
        if let Some(action) = self.sql_repair(fields) {
            return format!("to store all values {action}; then run {dismiss}");
        }
        if ["postgres", "redshift", "clickhouse"].iter().any(|kind| to.starts_with(kind)) {
            return format!(
                "change the columns with ALTER TABLE, copy the values into them, and run {dismiss}"
            );
        }
        let is_fixed =
            |field: &str| ["partition.by", "key.fields"].iter().any(|it| has_word(self.setting(it), field));
        let mut known = BTreeSet::new();
        let free = fields.iter().filter(|it| !is_fixed(&it.field) && known.insert(it.field.to_lowercase()));
        let types = free.filter_map(|it| it.declaration()).collect::<Vec<_>>().join(", ");
        if types.is_empty() {
            return format!("rename or convert the fields with jq, or run {dismiss}");
        }
        let is_table = to.starts_with("iceberg");
        let has_own_columns =
            is_table || self.setting("prefix").rsplit_once('/').is_some_and(|it| it.0.contains("!{topic"));
        let topic = fields.iter().map(|it| &it.topic).find(|it| !it.is_empty());
        let setting = match topic.filter(|_| has_own_columns && self.settings.contains_key("topic.pattern")) {
            Some(topic) => format!("column.types.{topic}"),
            None => "column.types".to_owned(),
        };
        let rewrite = if is_table { " --set schema.rewrite=true" } else { "" };
        // The setting of a topic replaces the one for all topics.
        let present = self.settings.get(&setting).map_or(self.setting("column.types"), String::as_str);
        let alter = format!("weir delivery alter {name}{rewrite}");
        let action = if present.is_empty() {
            format!("run `{alter} --set '{setting}={types}'`")
        } else if fields.iter().any(|it| has_word(present, &it.field)) || !is_quotable(present) {
            format!("run `{alter}` and set {setting} to the present declarations, but with `{types}`")
        } else {
            format!("run `{alter} --set '{setting}={present}, {types}'`")
        };
        let has_other_tables = ["to", "table"].iter().any(|it| self.setting(it).contains("!{field"));
        let columns =
            if has_other_tables { "these columns in all tables of the topic" } else { "the columns" };
        // A rewrite ends only the counts of the tasks.
        let is_resent = fields.iter().all(|it| it.topic.is_empty());
        let repair = match is_table {
            true if is_resent => {
                format!("to rewrite {columns} with all values, {action}; then run {dismiss}")
            }
            true => format!("to rewrite {columns} with all values, {action}; to accept it, run {dismiss}"),
            false => format!(
                "to change the columns of later files, {action} together with a new prefix, because one query cannot \
                 read both types; then run {dismiss}"
            ),
        };
        format!("{repair}. A field that cannot have a column, such as E beside e, needs another name from jq")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_names_the_table_the_fields_and_a_command_in_which_names_stay_text() {
        let field = |name: &str, rows| OverflowedField {
            topic: "shop.carts".into(),
            table: "carts".into(),
            field: name.into(),
            rows,
        };
        let settings = [("to", "iceberg+file:///lake"), ("topic.pattern", "shop.*")];
        let description = Description {
            name: "d".into(),
            settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            overflowed_fields: vec![field("a", 1), field("$(b) c", 2), field("'\n", 3), field("", 4)],
            ..Description::default()
        };
        let expected = r#"values of carts are in the overflow column: "a" in 1 row, "$(b) c" in 2 rows, "'\n" in 3 rows, other fields (4 values); to rewrite the columns with all values, run `weir delivery alter d --set schema.rewrite=true --set 'column.types.shop.carts=a:json, "$(b) c":json'`; to accept it, run `weir delivery dismiss d`. A field that cannot have a column, such as E beside e, needs another name from jq"#;
        assert_eq!(description.overflow_problems(), [expected]);
        assert!(description.findings().iter().any(|it| it.kind.row().name == "DeliveryOverflows"));
    }

    #[test]
    fn a_repair_keeps_the_declarations_and_has_only_fields_whose_type_can_change() {
        let field =
            |name: &str| OverflowedField { field: name.into(), rows: 1, ..OverflowedField::default() };
        let settings =
            [("to", "iceberg+file:///lake"), ("column.types", "at:date"), ("partition.by", "day(k)")];
        let description = Description {
            settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            overflowed_fields: ["p", "P", "k"].map(field).into(),
            ..Description::default()
        };
        let problem = description.overflow_problems().remove(0);
        assert!(problem.contains("--set 'column.types=at:date, p:json'`"), "{problem}");
    }
}
