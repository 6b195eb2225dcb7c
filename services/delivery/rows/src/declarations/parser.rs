//! Parses a list of `PATH:TYPE`.

use schemas::temporal::NANOS_PER_SECOND;

use super::Declared;
use super::cast::{Cast, NANOS_PER_DAY};
use crate::column::{COLUMNS_MAX, NAME_BYTES_MAX, NESTING_MAX, PRECISION_MAX, position_of};
use crate::fault::{Fault, shown};
use crate::{Type, path};

const UNITS: [(&str, i128); 5] =
    [("days", NANOS_PER_DAY), ("s", NANOS_PER_SECOND), ("ms", 1_000_000), ("us", 1000), ("ns", 1)];

type Field = (String, Declared);

pub(super) fn parse(text: &str) -> Result<Vec<Field>, Fault> {
    let mut parser = Parser { rest: text.trim() };
    let mut fields = Vec::new();
    for _ in 0..=COLUMNS_MAX {
        if parser.rest.is_empty() {
            return Ok(fields);
        }
        parser.take(".");
        insert(&mut fields, parser.field(0)?)?;
        if !parser.rest.is_empty() {
            parser.require(",")?;
        }
    }
    Err(Fault::new(format!("it has more than {COLUMNS_MAX} entries")))
}

fn insert(fields: &mut Vec<Field>, (name, declared): Field) -> Result<(), Fault> {
    match position_of(fields, &name, true) {
        Some(at) => merge(&mut fields[at].1, declared).map_err(|fault| fault.in_field(&name))?,
        None => fields.push((name, declared)),
    }
    Ok(())
}

fn merge(known: &mut Declared, added: Declared) -> Result<(), Fault> {
    match (known, added) {
        (Declared::Struct(fields), Declared::Struct(added)) => {
            added.into_iter().try_for_each(|it| insert(fields, it))
        }
        (Declared::List(known), Declared::List(added)) => merge(known, *added),
        _ => Err(Fault::new("it is declared twice")),
    }
}

struct Parser<'a> {
    /// It does not start with a space.
    rest: &'a str,
}

impl Parser<'_> {
    fn expected(&self, what: &str) -> Fault {
        match self.rest {
            "" => Fault::new(format!("expected {what} at the end")),
            rest => Fault::new(format!("expected {what} at '{}'", shown(rest))),
        }
    }

    /// Takes a sign, or a whole word in any case.
    fn take(&mut self, token: &str) -> bool {
        let Some((start, rest)) = self.rest.split_at_checked(token.len()) else { return false };
        let splits_word = token.ends_with(char::is_alphanumeric) && rest.starts_with(char::is_alphanumeric);
        let is_found = start.eq_ignore_ascii_case(token) && !splits_word;
        if is_found {
            self.rest = rest.trim_start();
        }
        is_found
    }

    fn require(&mut self, sign: &str) -> Result<(), Fault> {
        if self.take(sign) { Ok(()) } else { Err(self.expected(&format!("'{sign}'"))) }
    }

    fn field(&mut self, depth: usize) -> Result<Field, Fault> {
        // In other paths, a name may contain a colon without quotes.
        let end = self.rest.find(':').filter(|_| !self.rest.starts_with('"')).unwrap_or(self.rest.len());
        let found =
            path::name(&self.rest[..end]).filter(|(name, _)| (1..=NAME_BYTES_MAX).contains(&name.len()));
        let (name, after) = found.ok_or_else(|| self.expected("the name of a field"))?;
        self.rest = self.rest[end - after.len()..].trim_start();
        Ok((name, self.rest_of_path(depth)?))
    }

    fn rest_of_path(&mut self, depth: usize) -> Result<Declared, Fault> {
        if self.take(".") {
            return Ok(Declared::Struct(vec![self.field(deeper(depth)?)?]));
        }
        if self.take("[]") {
            return Ok(Declared::List(self.rest_of_path(deeper(depth)?)?.into()));
        }
        self.require(":")?;
        self.kind(depth)
    }

    fn kind(&mut self, depth: usize) -> Result<Declared, Fault> {
        let is_list = self.take("list");
        if !is_list && !self.take("map") {
            return self.primitive().map(Declared::Primitive);
        }
        let mut keys = Cast { kind: Type::String, unit_nanos: None };
        let mut items = Declared::Primitive(Cast { kind: Type::Json, unit_nanos: None });
        let depth = deeper(depth)?;
        if self.take("<") {
            items = self.kind(depth)?;
            if !is_list && self.take(",") {
                keys = match items {
                    Declared::Primitive(cast) if cast.kind != Type::Json && cast.unit_nanos.is_none() => cast,
                    _ => return Err(Fault::new("the key of a map cannot be json, be nested or have a unit")),
                };
                items = self.kind(depth)?;
            }
            self.require(">")?;
        }
        Ok(if is_list { Declared::List(items.into()) } else { Declared::Map(keys, items.into()) })
    }

    fn primitive(&mut self) -> Result<Cast, Fault> {
        if self.take("decimal") {
            self.require("(")?;
            let precision = self.number(1, PRECISION_MAX)?;
            let scale = if self.take(",") { self.number(0, precision)? } else { 0 };
            self.require(")")?;
            return Ok(Cast { kind: Type::Decimal { precision, scale }, unit_nanos: None });
        }
        let Some(kind) = Type::PLAIN.into_iter().find(|kind| self.take(&kind.to_string())) else {
            let names = Type::PLAIN.map(|kind| kind.to_string()).join(", ");
            return Err(self.expected(&format!("{names}, decimal(P, S), list<TYPE> or map<TYPE>")));
        };
        let mut unit_nanos = None;
        if matches!(kind, Type::Date | Type::Time | Type::Timestamp { .. }) && self.take("(") {
            let unit = UNITS.into_iter().find(|(name, _)| self.take(name));
            unit_nanos = Some(unit.ok_or_else(|| self.expected("days, s, ms, us or ns"))?.1);
            self.require(")")?;
        }
        Ok(Cast { kind, unit_nanos })
    }

    fn number(&mut self, min: u8, max: u8) -> Result<u8, Fault> {
        let found = (min..=max).find(|number| self.take(&number.to_string()));
        found.ok_or_else(|| self.expected(&format!("a number from {min} to {max}")))
    }
}

fn deeper(depth: usize) -> Result<usize, Fault> {
    if depth == NESTING_MAX {
        return Err(Fault::new(format!("a column has more than {NESTING_MAX} levels")));
    }
    Ok(depth + 1)
}
