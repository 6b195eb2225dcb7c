//! What a destination can store in its columns. `Planner` makes all decisions from it.

use crate::fit::NO_COLUMN;
use crate::{Column, Fault, Growth, Named, Planner, Rest, Rules, Value};

pub trait Store: Sized {
    type Column: Named + Clone;
    /// A field of a schema gets its column before a row has it.
    const ADDS_ABSENT_FIELDS: bool;
    /// A row can be rejected although there is an overflow column.
    const HAS_CONSTRAINTS: bool;

    /// The column with another name that stores this field.
    fn similar(&self, columns: &[Self::Column], name: &str, rules: &Rules<'_>) -> Option<usize>;

    /// Whether a new name may differ only in case from that of the column at this position.
    fn permits_twin(&self, _at: usize) -> bool {
        false
    }

    /// The number of columns up to which this field gets one.
    fn columns_max(&self, name: &str, rules: &Rules<'_>) -> usize;

    /// It has the type of the schema's field, or else one for the value.
    fn new_column(
        &self,
        columns: &[Self::Column],
        name: &str,
        field: Option<&Column>,
        value: &Value<'_>,
        rules: &Rules<'_>,
    ) -> Result<Self::Column, Fault>;

    /// The error if no column may be added.
    fn lacks_column(&self) -> Fault {
        Fault::new(NO_COLUMN)
    }

    /// Gives a column the type that it needs for the field of a schema, as far as it can change.
    fn follow(
        planner: &mut Planner<'_, Self>,
        column: &mut Self::Column,
        field: &Column,
        depth: usize,
    ) -> Result<(), Fault>;

    /// Whether the column stores the value exactly, without a change of either.
    fn holds(&self, column: &Self::Column, value: &Value<'_>) -> bool;

    /// A destination with nested columns passes each part of the value to the planner.
    fn place<'a>(
        planner: &mut Planner<'_, Self>,
        column: &mut Self::Column,
        value: &mut Value<'a>,
        _depth: usize,
    ) -> Rest<'a> {
        planner.fit_value(column, value).map(|()| Value::Null)
    }

    /// What the column can become without changing a stored value, narrowest first.
    fn wider(&self, column: &Self::Column, value: &Value<'_>, growth: Growth) -> Vec<Self::Column>;

    /// The value in the type of the column, if that loses nothing.
    fn converted(&self, _: &Self::Column, _: &Value<'_>, _: &Rules<'_>) -> Option<Value<'static>> {
        None
    }

    /// What to write if the value may lose digits.
    fn rounded(&self, column: &Self::Column, value: &Value<'_>) -> Option<Value<'static>>;

    /// Why the column does not hold the value.
    fn misfit(&self, column: &Self::Column, value: &Value<'_>) -> Fault;

    /// Whether the column needs a value.
    fn is_required(&self, _: &Self::Column) -> bool {
        false
    }

    /// Gets the reason for which a field goes to the overflow column.
    fn note_overflow(&mut self, _name: &str, _why: Fault) {}
}
