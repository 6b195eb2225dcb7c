//! Typed members of a request. Each knows its name for errors, and an update changes only those that it has.

use std::ops::{Deref, RangeInclusive};

use serde_json::{Map, Value};

use crate::error::{ApiError, Result};
use crate::input::Input;

pub(super) trait Argument: Default {
    /// `input` is not null.
    fn update(&mut self, input: Input<'_>) -> Result<()>;

    fn to_json(&self) -> Value;
}

/// Some or all members of a JSON object.
pub(super) trait Members {
    fn names(&self) -> &'static [&'static str];

    /// Also takes the members after an invalid one.
    fn take_from(&mut self, object: Input<'_>) -> Result<()>;

    fn write_to(&self, object: &mut Map<String, Value>);
}

/// Declares structs with a `Member` for each line.
macro_rules! objects {
    ($($(#[$comment:meta])* $object:ident { $($field:ident: $type:ty = $name:literal,)* })*) => {$(
        $(#[$comment])*
        pub(super) struct $object {
            $(pub(super) $field: Member<$type>,)*
        }

        impl Default for $object {
            fn default() -> $object {
                $object { $($field: Member::new($name),)* }
            }
        }

        impl Members for $object {
            fn names(&self) -> &'static [&'static str] {
                &[$($name),*]
            }

            fn take_from(&mut self, object: Input<'_>) -> Result<()> {
                [$(self.$field.update(object.get($name))),*].into_iter().collect()
            }

            fn write_to(&self, object: &mut Map<String, Value>) {
                $(self.$field.write_as($name, object);)*
            }
        }
    )*};
}
pub(super) use objects;

/// A missing one has the empty value of its type.
pub(super) struct Member<T> {
    pub(super) name: &'static str,
    value: T,
    is_given: bool,
}

impl<T> Deref for Member<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: Argument> Member<T> {
    pub(super) fn new(name: &'static str) -> Member<T> {
        Member { name, value: T::default(), is_given: false }
    }

    pub(super) fn given(&self) -> Option<&Member<T>> {
        self.is_given.then_some(self)
    }

    /// The member then counts as given.
    pub(super) fn edit(&mut self) -> &mut T {
        self.is_given = true;
        &mut self.value
    }

    pub(super) fn set(&mut self, value: impl Into<T>) {
        *self.edit() = value.into();
    }

    pub(super) fn clear(&mut self) {
        *self = Member::new(self.name);
    }

    pub(super) fn update(&mut self, input: Input<'_>) -> Result<()> {
        input.given().map_or(Ok(()), |input| self.edit().update(input))
    }

    pub(super) fn write_as(&self, name: &str, object: &mut Map<String, Value>) {
        object.extend(self.given().map(|it| (name.to_owned(), it.value.to_json())));
    }

    /// Applies a constraint of `Input`, so that all APIs have the same errors.
    pub(super) fn check<R>(&self, rule: impl FnOnce(Input<'_>) -> R) -> R {
        rule(Input { name: self.name, json: &self.given().map_or(Value::Null, |it| it.value.to_json()) })
    }

    pub(super) fn violation(&self, constraint: &str) -> ApiError {
        self.check(|it| it.violation(constraint))
    }
}

impl Member<String> {
    pub(super) fn text(&self, chars_max: usize) -> Result<&str> {
        self.check(|it| it.text(1..=chars_max).map(drop)).map(|()| self.as_str())
    }

    pub(super) fn optional_text(&self, chars_max: usize) -> Result<&str> {
        if self.is_empty() { Ok("") } else { self.text(chars_max) }
    }

    pub(super) fn identifier(&self, chars_max: usize) -> Result<&str> {
        self.check(|it| it.identifier(chars_max).map(drop)).map(|()| self.as_str())
    }

    /// What the value stands for. The first choice is the default.
    pub(super) fn meaning<M: Copy>(&self, choices: &[(&'static str, M)]) -> Result<M> {
        let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
        self.check(|it| it.supported(&words).map(drop))?;
        Ok(choices.iter().find(|(word, _)| *word == self.value).unwrap_or(&choices[0]).1)
    }
}

impl Member<i64> {
    pub(super) fn within(&self, range: RangeInclusive<i64>) -> Result<i64> {
        self.check(|it| it.number(range))
    }
}

/// It is neither stored nor described.
#[derive(Default)]
pub(super) struct Secret(pub(super) String);

/// An object with one of several members, which an update replaces as a whole.
#[derive(Default)]
pub(super) struct OneOf<T>(pub(super) T);

impl<T: Members + Default> Argument for T {
    fn update(&mut self, input: Input<'_>) -> Result<()> {
        self.take_from(input)?;
        input.reject_others(&self.names().join(" "))
    }

    fn to_json(&self) -> Value {
        let mut object = Map::new();
        self.write_to(&mut object);
        object.into()
    }
}

impl<T: Argument> Argument for OneOf<T> {
    fn update(&mut self, input: Input<'_>) -> Result<()> {
        self.0 = T::default();
        self.0.update(input)
    }

    fn to_json(&self) -> Value {
        self.0.to_json()
    }
}

impl<T: Argument> Argument for Vec<T> {
    fn update(&mut self, input: Input<'_>) -> Result<()> {
        let items = input.items(0..=1000)?;
        self.clear();
        self.resize_with(items.len(), T::default);
        self.iter_mut().zip(items).try_for_each(|(own, item)| own.update(item))
    }

    fn to_json(&self) -> Value {
        self.iter().map(T::to_json).collect()
    }
}

impl Argument for Secret {
    fn update(&mut self, input: Input<'_>) -> Result<()> {
        input.text(0..=4096).map(|text| self.0 = text.to_owned())
    }

    fn to_json(&self) -> Value {
        Value::Null
    }
}

impl Argument for String {
    fn update(&mut self, input: Input<'_>) -> Result<()> {
        input.any_text().map(|text| *self = text.to_owned())
    }

    fn to_json(&self) -> Value {
        self.as_str().into()
    }
}

impl Argument for i64 {
    fn update(&mut self, input: Input<'_>) -> Result<()> {
        input.number(0..=i64::MAX).map(|number| *self = number)
    }

    fn to_json(&self) -> Value {
        (*self).into()
    }
}

impl Argument for bool {
    fn update(&mut self, input: Input<'_>) -> Result<()> {
        input.flag_or(false).map(|flag| *self = flag)
    }

    fn to_json(&self) -> Value {
        (*self).into()
    }
}

/// For a member that Weir only passes on.
impl Argument for Value {
    fn update(&mut self, input: Input<'_>) -> Result<()> {
        self.clone_from(input.json);
        Ok(())
    }

    fn to_json(&self) -> Value {
        self.clone()
    }
}
