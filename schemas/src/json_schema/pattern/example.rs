//! Writes a text for a pattern, for sample messages. It skips look-around and backreferences, so it may not match.

use regex_syntax::hir::{Class, Hir, HirKind};

use super::search::contains;
use super::syntax::Group;
use crate::sample::Effort;

/// Neighbours are of different kinds, as rules for passwords require.
const CHARACTERS: &str = "a1A!b2B@c3C-d4D_e5E.f6F ";

struct Writer<'a> {
    groups: &'a [Group<'a>],
    choice: usize,
    effort: &'a mut Effort,
    /// The number of bytes that repetitions should still add.
    missing: usize,
    text: String,
}

pub(super) fn example(
    expression: &Hir,
    groups: &[Group<'_>],
    length_min: usize,
    choice: usize,
    effort: &mut Effort,
) -> Option<String> {
    let mut writer = Writer { groups, choice, effort, missing: 0, text: String::new() };
    writer.write(expression)?;
    writer.missing = length_min.max(1 + choice).saturating_sub(writer.text.len());
    if writer.missing > 0 {
        writer.text.clear();
        writer.write(expression)?;
    }
    Some(writer.text)
}

impl Writer<'_> {
    fn write(&mut self, expression: &Hir) -> Option<()> {
        self.effort.spend(0)?;
        match expression.kind() {
            HirKind::Empty | HirKind::Look(_) => {}
            HirKind::Literal(literal) => {
                self.effort.spend(literal.0.len())?;
                self.text.push_str(str::from_utf8(&literal.0).ok()?);
            }
            HirKind::Class(Class::Bytes(class)) => {
                self.text.push(char::from(class.ranges().first()?.start()))
            }
            HirKind::Class(Class::Unicode(class)) => {
                let at =
                    if self.choice == 0 { 0 } else { (self.choice + self.text.len()) % CHARACTERS.len() };
                let usual = CHARACTERS.chars().filter(|it| contains(class, *it)).cycle().nth(at);
                self.text.push(usual.unwrap_or(class.ranges().first()?.start()));
            }
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| self.write(part))?,
            HirKind::Alternation(branches) => self.write(&branches[self.choice % branches.len()])?,
            HirKind::Capture(capture) => {
                if matches!(self.groups.get(capture.index as usize - 1), Some(Group::Capture { .. })) {
                    self.write(&capture.sub)?;
                }
            }
            HirKind::Repetition(repetition) => {
                (0..repetition.min).try_for_each(|_| self.write(&repetition.sub))?;
                let mut count = repetition.min;
                while self.missing > 0 && repetition.max.is_none_or(|max| count < max) {
                    let goal = self.text.len() + self.missing;
                    self.missing -= 1;
                    self.write(&repetition.sub)?;
                    self.missing = self.missing.min(goal.saturating_sub(self.text.len()));
                    count += 1;
                }
            }
        }
        Some(())
    }
}
