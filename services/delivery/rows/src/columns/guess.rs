//! Lets the columns of a table depend only on the order of the rows, and not on their batches.
//!
//! After each row, `settle` fixes the new columns. If their values have said too little, the type is a guess, and a later
//! value replaces the column.
//!
//! **Invariant:** a replacement holds exactly those earlier values that the guessed type has held.

use super::draft::{Draft, Shape};
use super::nested_store::converted;
use super::{Change, Columns};
use crate::number::DOUBLE_INTEGER_MAX;
use crate::{Column, Type, Value};

/// All that a column has had, apart from nulls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guess {
    /// It is the element of empty lists.
    Nothing,
    EmptyObjects,
    /// A double holds them too.
    Integers,
}

impl Guess {
    fn shape(self) -> Shape {
        Shape::Primitive(if self == Guess::Integers { Type::Long } else { Type::Json })
    }

    pub(super) fn holds(self, value: &Value<'_>) -> bool {
        match (self, value) {
            (Guess::Integers, Value::Long(long)) => long.unsigned_abs() <= DOUBLE_INTEGER_MAX,
            (Guess::EmptyObjects, Value::Struct(row)) => row.iter().all(|(_, value)| value.is_null()),
            _ => value.is_null(),
        }
    }
}

impl Columns {
    /// Makes the new columns behave like those of a table.
    pub fn settle(&mut self) {
        self.fields.iter_mut().for_each(|draft| draft.settle(true));
    }

    /// `decide` gets the path and the guess of each column without children, and returns its next guess.
    pub fn review_guesses(&mut self, mut decide: impl FnMut(&str, Option<Guess>) -> Option<Guess>) {
        review(&mut self.fields, "", &mut decide);
    }
}

fn review(drafts: &mut [Draft], prefix: &str, decide: &mut impl FnMut(&str, Option<Guess>) -> Option<Guess>) {
    for draft in drafts {
        let path = format!("{prefix}{}", draft.name);
        if draft.children.is_empty() {
            draft.guess = decide(&path, draft.guess).filter(|guess| guess.shape() == draft.shape);
        } else {
            review(&mut draft.children, &format!("{path}."), decide);
        }
    }
}

impl Draft {
    fn settle(&mut self, may_guess: bool) {
        let may_guess = may_guess && self.shape != Shape::Map;
        self.children.iter_mut().for_each(|child| child.settle(may_guess));
        if self.is_fixed {
            return;
        }
        let guess = match self.shape {
            Shape::Unknown => Some(Guess::Nothing),
            Shape::Struct if self.children.is_empty() => Some(Guess::EmptyObjects),
            Shape::Primitive(Type::Long) if !self.has_large_integer => Some(Guess::Integers),
            _ => None,
        };
        if self.has_no_type() {
            self.become_json();
        }
        self.guess = guess.filter(|_| may_guess && !self.is_declared && !self.has_misfit);
        self.is_fixed = true;
    }
}

impl Change<'_> {
    /// A value that contradicts the guess replaces the column with one without an id, or makes its type final.
    pub(super) fn revise(&mut self, draft: &mut Draft, value: &Value<'_>) {
        let Some(guess) = draft.guess.filter(|guess| !guess.holds(value)) else { return };
        match (guess, value) {
            (Guess::Nothing, _) => *draft = Draft::open(&draft.name),
            (Guess::EmptyObjects, Value::Struct(_)) => {
                *draft = Draft::open(&draft.name);
                draft.shape = Shape::Struct;
            }
            (Guess::EmptyObjects, _) => draft.guess = None,
            (Guess::Integers, _) => match converted(value, &Type::Long, &self.rules) {
                Some(long) if !guess.holds(&long) => draft.guess = None,
                Some(_) if Shape::of_value(value) != Shape::Primitive(Type::Double) => return,
                _ if self.fits_double(value) => {
                    *draft = Draft::fixed(&Column::new(&draft.name, Type::Double))
                }
                _ => return,
            },
        }
        self.is_changed = true;
    }

    fn fits_double(&self, value: &Value<'_>) -> bool {
        let may_round = self.rules.rounds || self.rules.overflow.is_some();
        converted(value, &Type::Double, &self.rules).is_some()
            || (may_round && value.rounded(&Type::Double).is_some())
    }
}
