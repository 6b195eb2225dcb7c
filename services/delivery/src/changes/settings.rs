//! The settings that decide what a record does to a table.

use rows::Path;

use super::keys::{KEY_FIELDS_MAX, Keys};
use super::null_arrays::NullArrays;
use super::position::Order;
use super::{Changes, Decimals, Mode};
use crate::options::{Choice, Flag, Options, SettingError, Table, Text, settings};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Handling {
    Apply,
    Skip,
    Reject,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyCheck {
    Off,
    On,
    Record,
}

settings! { SETTINGS;
    MODE: Choice<Mode> = Choice(&[("append", Mode::Append), ("upsert", Mode::Upsert), ("debezium", Mode::Debezium)]),
        "mode" = "append", Output,
        "`append` adds a row, `upsert` replaces the row with the same key, and `debezium` applies change events.";
    KEY_FIELDS: Text = Text, "key.fields", Output,
        "The columns of the [key](../guides/delivery-changes.md#keys), with commas. Default: the fields of the \
         record's key. With `topic.pattern`, `key.fields.TOPIC` replaces it for one topic.";
    KEY_CHECK: Choice<KeyCheck> =
        Choice(&[("false", KeyCheck::Off), ("true", KeyCheck::On), ("record", KeyCheck::Record)]), "key.check", Output,
        "Rejects a row that its tombstone could not delete, or that gets the key of another row. With `record`, \
         the record's key replaces a different one in the value. Default: `true` with `defaults=0.3`.";
    TOMBSTONES: Choice<Handling> =
        Choice(&[("delete", Handling::Apply), ("skip", Handling::Skip), ("reject", Handling::Reject)]),
        "tombstones", Output, "What a record without a value does. Default: `skip` for appends, else `delete`.";
    TRUNCATES: Choice<Handling> =
        Choice(&[("apply", Handling::Apply), ("skip", Handling::Skip), ("reject", Handling::Reject)]),
        "truncates", Output,
        "What Debezium's truncate event does. Default: `apply` with `defaults=0.3` or `order.check`, else `reject`.";
    DELETED_FIELD: Text = Text, "deleted.field", Output,
        "A field that deletes the row if it is true, or `none`. Default: `__deleted` with `defaults=0.3`.";
    ORDER_CHECK: Flag = Flag, "order.check", Output,
        "Skips a change if its key has a [newer one](../guides/delivery-changes.md#order) from another partition. \
         Default: `true` with `defaults=0.3` or `order.field`.";
    ORDER_FIELD: Text = Text, "order.field", Output,
        "The path of an integer or a time that orders the changes of different partitions.";
    NULL_ARRAYS: Choice<NullArrays> =
        Choice(&[("check", NullArrays::Check), ("keep", NullArrays::Keep), ("store", NullArrays::Store)]),
        "null.arrays", Output,
        "For the [arrays that Debezium can erase](destinations.md#large-arrays). Default: `check` with \
         `defaults=0.3`, else `store`.";
    DECIMAL_FORMAT: Choice<Decimals> =
        Choice(&[("auto", Decimals::Auto), ("text", Decimals::Text), ("base64", Decimals::Base64)]),
        "decimal.format", Output,
        "What a string for a decimal column contains [without a schema](destinations.md#events-without-schemas). \
         Default: `auto` with `mode=debezium` and `defaults=0.3`, else `text`.";
}

pub(crate) const TABLES: &[Table] = &[SETTINGS];

impl Changes {
    pub fn new(options: &mut Options) -> Result<Changes, SettingError> {
        let mode = options.get(&MODE)?;
        let is_new = options.has_new_defaults();
        let is_keyed = mode != Mode::Append;
        let keyed = [
            KEY_FIELDS.name,
            KEY_CHECK.name,
            TRUNCATES.name,
            DELETED_FIELD.name,
            ORDER_CHECK.name,
            ORDER_FIELD.name,
        ];
        if let Some(name) = keyed.into_iter().find(|name| !is_keyed && options.contains(name)) {
            return Err(SettingError::conflict(format!("{name} needs mode=upsert or mode=debezium")));
        }
        let tombstones =
            options.find(&TOMBSTONES)?.unwrap_or(if is_keyed { Handling::Apply } else { Handling::Skip });
        if tombstones == Handling::Apply && !is_keyed {
            return Err(SettingError::conflict("tombstones=delete needs mode=upsert or mode=debezium"));
        }
        let order = options.find(&ORDER_FIELD)?.map(|text| Path::parse(&text)).transpose();
        let order =
            order.map_err(|error| SettingError::invalid(ORDER_FIELD.name, format!("is invalid: {error}")))?;
        let keeps_positions = options.find(&ORDER_CHECK)?.unwrap_or(is_keyed && (is_new || order.is_some()));
        if order.is_some() && !keeps_positions {
            return Err(SettingError::conflict("order.field has no effect with order.check=false"));
        }
        let key_check = options.find(&KEY_CHECK)?;
        let checks_keys = key_check.map_or(is_new, |it| it != KeyCheck::Off);
        let keys = Keys {
            fields: key_fields(options)?,
            removes_quotes: checks_keys,
            is_checked: checks_keys && tombstones == Handling::Apply,
            prefers_record: key_check == Some(KeyCheck::Record),
            is_in_row: true,
        };
        let truncates = if is_new || keeps_positions { Handling::Apply } else { Handling::Reject };
        Ok(Changes {
            mode,
            keys,
            tombstones,
            truncates: options.find(&TRUNCATES)?.unwrap_or(truncates),
            deleted_field: deleted_field(options, mode)?,
            order: order.map_or(Order::Source, Order::Field),
            keeps_positions,
            decimals: decimals(options, mode)?,
            null_arrays: null_arrays(options, mode)?,
        })
    }
}

fn null_arrays(options: &mut Options, mode: Mode) -> Result<NullArrays, SettingError> {
    match options.find(&NULL_ARRAYS)? {
        Some(_) if mode != Mode::Debezium => Err(SettingError::conflict("null.arrays needs mode=debezium")),
        None if options.has_new_defaults() => Ok(NullArrays::Check),
        chosen => Ok(chosen.unwrap_or(NullArrays::Store)),
    }
}

fn key_fields(options: &mut Options) -> Result<Vec<String>, SettingError> {
    let mut fields: Vec<String> = Vec::new();
    for name in options.find(&KEY_FIELDS)?.iter().flat_map(|list| list.split(',')).map(str::trim) {
        if name.is_empty() || fields.len() == KEY_FIELDS_MAX || fields.iter().any(|it| it == name) {
            return Err(SettingError::invalid(
                KEY_FIELDS.name,
                format!("must list 1 to {KEY_FIELDS_MAX} different names"),
            ));
        }
        fields.push(name.to_owned());
    }
    Ok(fields)
}

/// The decoder reads it too, because the field gets no column.
pub(crate) fn deleted_field(options: &mut Options, mode: Mode) -> Result<Option<String>, SettingError> {
    if mode == Mode::Append {
        return Ok(None);
    }
    let default = options.has_new_defaults().then(|| "__deleted".to_owned());
    Ok(options.share(&DELETED_FIELD)?.or(default).filter(|name| name != "none"))
}

/// The decoder reads it too, for the decimals of `column.types`.
pub(crate) fn decimals(options: &mut Options, mode: Mode) -> Result<Decimals, SettingError> {
    let is_detected = mode == Mode::Debezium && options.has_new_defaults();
    Ok(options.share(&DECIMAL_FORMAT)?.unwrap_or(if is_detected { Decimals::Auto } else { Decimals::Text }))
}
