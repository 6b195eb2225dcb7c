//! The settings for the rows and the maintenance of an Iceberg table.

use std::collections::BTreeMap;

use iceberg::{Guesses, Maintenance, Metadata, PartitionBy, Schema};
use rows::{Column, Fitting, Growth, Type};

use super::inference::Inference;
use crate::changes::{Changes, Mode};
use crate::destination::Failure;
use crate::options::{Choice, Flag, Number, Options, Pairs, SettingError, Text, settings};

settings! { SETTINGS;
    CREATES: Flag = Flag, "table.create" = "true", Output,
        "Creates a missing table and its namespace, also after the table was dropped.";
    PARTITION_BY: Text = Text, "partition.by", Output,
        "For a new table: columns, `year(C)`, `month(C)`, `day(C)`, `hour(C)`, `bucket(N, C)`, `truncate(N, C)`.";
    PROPERTIES: Pairs = Pairs, "table.properties", Operation, "The properties of a new table.";
    IDENTIFIER_FIELDS: Flag = Flag, "table.identifier.fields" = "true", Operation,
        "Whether the schema of a new table names the key. Unity Catalog needs `false`.";
    EVOLUTION: Choice<Growth> =
        Choice(&[("true", Growth::AddAndWiden), ("false", Growth::None), ("ignore", Growth::Ignore)]),
        "schema.evolution" = "true", Output,
        "Adds columns, and widens int, float and decimal. `ignore` drops the fields that have no column.";
    REWRITES: Flag = Flag, "schema.rewrite", Output,
        "Rewrites a table that Weir has created for [other changes of a type](destinations.md#changed-types-in-iceberg). \
         With `defaults=0.3`, it is on, but for `mode=append` only for the guessed types of new columns.";
    DECODES: Flag = Flag, "types.decode" = "false", Output,
        "A date column takes days, a time or timestamp column milliseconds, and a binary column Base64. \
         A time without an offset is in UTC.";
    COPIES: Choice<bool> = Choice(&[("merge-on-read", false), ("copy-on-write", true)]),
        "write.mode" = "merge-on-read", Operation,
        "Whether a change writes a position delete, or rewrites the file of its row.";
    MAINTENANCE: Flag = Flag, "maintenance" = "true", Operation, "`false` for a catalog that maintains its tables.";
    SNAPSHOT_AGE_MS: Number = Number(0..=u64::MAX), "snapshots.age.ms", Operation,
        "Older snapshots expire. The default is a day in a table that Weir has created, and otherwise no limit.";
    SNAPSHOTS: Number = Number(1..=10_000), "snapshots.max", Operation,
        "Further snapshots expire. The default is 500 in a table that Weir has created, and otherwise no limit.";
}

pub(super) struct Settings {
    pub(super) changes: Changes,
    pub(super) fitting: Fitting,
    pub(super) partition_by: PartitionBy,
    pub(super) properties: BTreeMap<String, String>,
    pub(super) has_identifier_fields: bool,
    pub(super) growth: Growth,
    pub(super) decodes_types: bool,
    pub(super) rewrites: bool,
    /// A new column gets its type from its first record, and not from its first batch.
    pub(super) settles_types: bool,
    /// The same for a new table.
    pub(super) creates_from_one_record: bool,
    may_guess: bool,
    pub(super) copies_on_write: bool,
    pub(super) maintenance: Option<Maintenance>,
    creates_table: bool,
}

impl Settings {
    pub(super) fn new(options: &mut Options) -> Result<Settings, SettingError> {
        let partition_by = PartitionBy::parse(&options.find(&PARTITION_BY)?.unwrap_or_default())
            .map_err(|why| SettingError::invalid(PARTITION_BY.name, format!("is not valid: {why}")))?;
        let mut maintenance = None;
        if options.get(&MAINTENANCE)? {
            maintenance = Some(Maintenance {
                snapshot_age_ms_max: options
                    .find(&SNAPSHOT_AGE_MS)?
                    .map(|it| it.try_into().unwrap_or(i64::MAX)),
                snapshots_max: options.find(&SNAPSHOTS)?.map(|it| it as usize),
            });
        }
        let properties = options.get(&PROPERTIES)?;
        if properties
            .iter()
            .any(|(name, value)| name.starts_with("weir.") || name == "format-version" && value != "2")
        {
            return Err(SettingError::invalid(
                PROPERTIES.name,
                "must not set weir.*, or another format-version than 2",
            ));
        }
        let growth = options.get(&EVOLUTION)?;
        let fitting = crate::fitting::read(options)?;
        let changes = Changes::new(options)?;
        let rewrites = options.find(&REWRITES)?;
        let settles_types = options.has_new_defaults() && growth.adds();
        Ok(Settings {
            settles_types,
            creates_from_one_record: options.has_new_defaults(),
            may_guess: settles_types && rewrites != Some(false),
            rewrites: rewrites.unwrap_or(options.has_new_defaults() && changes.mode() != Mode::Append),
            changes,
            fitting,
            partition_by,
            properties,
            has_identifier_fields: options.get(&IDENTIFIER_FIELDS)?,
            growth,
            decodes_types: options.get(&DECODES)?,
            copies_on_write: options.get(&COPIES)?,
            maintenance,
            creates_table: options.get(&CREATES)?,
        })
    }

    /// For a table that Weir creates or has created.
    pub(super) fn inference(&self, guesses: Guesses, pinned: impl Iterator<Item = String>) -> Inference {
        if !self.may_guess {
            return Inference::default();
        }
        Inference::new(guesses, pinned.chain(self.fitting.overflow.clone()).collect())
    }

    /// Whether a change of a schema may round numbers. Debezium's source has rounded them too.
    pub(super) fn follows_with_rounding(&self) -> bool {
        self.fitting.rounds || self.changes.mode() == Mode::Debezium
    }

    pub(super) fn is_same_name(&self, column: &str, field: &str) -> bool {
        column == field || self.fitting.ignores_case && rows::is_equal_without_case(column, field)
    }

    pub(super) fn check_creation(&self) -> Result<(), Failure> {
        let missing =
            || Failure::Refused("the table does not exist: create it, or set table.create=true".to_owned());
        self.creates_table.then_some(()).ok_or_else(missing)
    }

    /// The columns of `key.fields`, or else the table's own key. Empty for appends.
    pub(super) fn key_columns(&self, base: &Metadata, schema: &Schema) -> Result<Vec<Column>, Failure> {
        if self.changes.mode() == Mode::Append {
            return Ok(Vec::new());
        }
        let of_table = base.key_names();
        let names =
            if self.changes.key_fields().is_empty() { &of_table[..] } else { self.changes.key_fields() };
        let is_key = |column: &&Column| match names {
            [] => column.id.is_some_and(|id| schema.key_ids.contains(&id)),
            _ => names.iter().any(|name| self.is_same_name(&column.name, name)),
        };
        let is_plain =
            |it: &&Column| !matches!(it.kind, Type::Json | Type::List(_) | Type::Map(_) | Type::Struct(_));
        let columns: Vec<_> = schema.columns.iter().filter(is_key).filter(is_plain).cloned().collect();
        if columns.is_empty()
            || columns.len() != if names.is_empty() { schema.key_ids.len() } else { names.len() }
        {
            return Err(Failure::Refused(
                "the table has no usable key: set key.fields to columns of the table that are not nested"
                    .to_owned(),
            ));
        }
        Ok(columns)
    }
}
