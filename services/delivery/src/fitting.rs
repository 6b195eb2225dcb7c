//! The settings that decide the types of columns, and what happens to a value that does not fit.

use rows::{Declarations, Fitting, NAME_BYTES_MAX};

use crate::changes::{MODE, Mode};
use crate::options::{Choice, Flag, Options, SettingError, Table, Text, settings};

settings! { SETTINGS;
    COLUMN_TYPES: Text = Text, "column.types", Output,
        "[Declared types](delivery-rows.md#declared-types), such as `total:double, at:timestamptz(ms)`. With \
         `topic.pattern`, `column.types.TOPIC` replaces it for one topic.";
    HAS_NESTED_JSON: Choice<bool> = Choice(&[("columns", false), ("json", true)]), "nested.values" = "columns", Output,
        "`json` stores the objects and arrays of plain JSON [as JSON](delivery-rows.md#nested-values-as-json) in new columns.";
    OVERFLOW_COLUMN: Text = Text, "overflow.column", Output,
        "The JSON column for [values that do not fit](delivery-rows.md#the-overflow-column), or `none`. With \
         `defaults=0.3` it is `_overflow`, except for `mode=debezium`.";
    ROUNDING: Flag = Flag, "rounding", Output,
        "[Rounds](delivery-rows.md#rounding) numbers and cuts times to the digits that their column has.";
    IGNORES_CASE: Flag = Flag, "names.ignore.case", Output,
        "Stores a field in the column whose name differs only in case. True with `defaults=0.3`.";
    CONVERTS: Flag = Flag, "types.convert", Output,
        "Stores a value in a column of another type if it keeps its text there. True with `defaults=0.3`.";
}
pub(crate) const TABLES: &[Table] = &[SETTINGS];

const DEFAULT_OVERFLOW: &str = "_overflow";

/// Leaves its settings in `options`, because the decoder and the destination both need them.
pub(crate) fn declarations(options: &mut Options) -> Result<Declarations, SettingError> {
    let text = options.share(&COLUMN_TYPES)?.unwrap_or_default();
    let mut declarations = Declarations::parse(&text)
        .map_err(|why| SettingError::invalid(COLUMN_TYPES.name, format!("is invalid: {why}")))?;
    declarations.rounds = options.share(&ROUNDING)?.unwrap_or(false);
    declarations.ignores_case = options.share(&IGNORES_CASE)?.unwrap_or(options.has_new_defaults());
    Ok(declarations)
}

/// Call it before `mode` is taken.
pub(crate) fn read(options: &mut Options) -> Result<Fitting, SettingError> {
    let declarations = declarations(options)?;
    let declared = declarations.columns(&[]);
    let chosen = options.find(&OVERFLOW_COLUMN)?;
    let mode = options.peek(&MODE)?.unwrap_or_default();
    let has_default = options.has_new_defaults() && mode != Mode::Debezium;
    let overflow = chosen.as_deref().map(str::trim).or(has_default.then_some(DEFAULT_OVERFLOW));
    let overflow = overflow.filter(|name| !name.eq_ignore_ascii_case("none"));
    if let Some(name) = overflow {
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
            let rule = format!("must have 1 to {NAME_BYTES_MAX} bytes, and no control characters");
            return Err(SettingError::invalid(OVERFLOW_COLUMN.name, rule));
        }
        if declared.iter().any(|column| rows::is_equal_without_case(&column.name, name)) {
            return Err(SettingError::conflict("column.types cannot declare the overflow.column"));
        }
    }
    Ok(Fitting {
        overflow: overflow.map(str::to_owned),
        rounds: declarations.rounds,
        ignores_case: declarations.ignores_case,
        converts: options.find(&CONVERTS)?.unwrap_or(options.has_new_defaults()),
        has_nested_json: options.get(&HAS_NESTED_JSON)?,
        declared,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: (&str, &str) = ("defaults", "0.3");

    fn fitting(settings: &[(&str, &str)]) -> Result<Fitting, SettingError> {
        read(&mut Options::new(settings.iter().copied()))
    }

    #[test]
    fn only_new_deliveries_overflow_by_default() {
        for (settings, expected) in [
            (&[][..], None),
            (&[NEW], Some("_overflow")),
            (&[NEW, ("mode", "upsert")], Some("_overflow")),
            (&[NEW, ("mode", "debezium")], None),
            (&[NEW, ("overflow.column", "none")], None),
            (&[("overflow.column", "rest")], Some("rest")),
        ] {
            let fitting = fitting(settings).unwrap();
            assert_eq!(fitting.overflow.as_deref(), expected);
            assert_eq!([fitting.converts, fitting.ignores_case], [settings.contains(&NEW); 2]);
        }
    }

    #[test]
    fn an_error_names_its_setting() {
        for setting in [("overflow.column", "a\nb"), ("column.types", "a"), ("column.types", "_overflow:int")]
        {
            assert!(fitting(&[NEW, setting]).unwrap_err().to_string().starts_with(setting.0));
        }
    }
}
