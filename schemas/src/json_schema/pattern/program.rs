//! Compiles a pattern with look-around or backreferences into instructions for `search`.

use std::collections::BTreeMap;
use std::sync::Arc;

use regex_syntax::hir::{Capture, Class, ClassUnicode, Hir, HirKind, Look, Repetition};

use super::PatternError;
use super::syntax::Group;

#[derive(Debug)]
pub(super) enum Instruction {
    Literal(Box<str>),
    Class(Arc<ClassUnicode>),
    Start,
    End,
    WordBoundary(bool),
    /// Continues at the first address, and after a failure at the second.
    Fork(usize, usize),
    Jump(usize),
    /// Stores the position in a slot.
    Save(usize),
    /// Fails if the position is that in the slot, so that a loop cannot repeat an empty match.
    Progress(usize),
    /// Matches the text between the positions in this slot and the next one.
    Backreference(usize),
    /// Its body follows, and ends with `Accept` in front of `next`.
    LookAround {
        is_behind: bool,
        is_negated: bool,
        next: usize,
    },
    Accept,
}

#[derive(Debug)]
pub(super) struct Program {
    pub(super) instructions: Vec<Instruction>,
    pub(super) slot_count: usize,
}

type Compiled<T = ()> = Result<T, PatternError>;

impl Program {
    /// `reserve` pays for memory in bytes.
    pub(super) fn compile(
        expression: &Hir,
        groups: &[Group<'_>],
        reserve: &mut dyn FnMut(usize) -> Compiled,
    ) -> Compiled<Program> {
        let program = Program { instructions: Vec::new(), slot_count: 2 * groups.len() };
        let mut compiler =
            Compiler { program, groups, slots: slots(groups), classes: BTreeMap::new(), reserve };
        compiler.expression(expression, false)?;
        compiler.push(Instruction::Accept)?;
        compiler.program.instructions.shrink_to_fit();
        Ok(compiler.program)
    }
}

/// The first slot of each capture, by its number and by its name. Empty if nothing reads captures.
fn slots(groups: &[Group<'_>]) -> BTreeMap<String, usize> {
    let mut slots = BTreeMap::new();
    if groups.iter().any(|group| matches!(group, Group::Backreference(_))) {
        let mut number = 0_usize;
        for (at, group) in groups.iter().enumerate() {
            if let Group::Capture { name } = group {
                number += 1;
                slots.insert(number.to_string(), 2 * at);
                slots.extend(name.map(|name| (name.to_owned(), 2 * at)));
            }
        }
    }
    slots
}

struct Compiler<'a> {
    program: Program,
    groups: &'a [Group<'a>],
    slots: BTreeMap<String, usize>,
    /// The copies of a repeated class share its table.
    classes: BTreeMap<*const Class, Arc<ClassUnicode>>,
    reserve: &'a mut dyn FnMut(usize) -> Compiled,
}

impl Compiler<'_> {
    fn next_address(&self) -> usize {
        self.program.instructions.len()
    }

    fn push(&mut self, instruction: Instruction) -> Compiled {
        (self.reserve)(size_of::<Instruction>())?;
        self.program.instructions.push(instruction);
        Ok(())
    }

    /// Returns the address for an instruction whose target is not known yet.
    fn placeholder(&mut self) -> Compiled<usize> {
        self.push(Instruction::Accept)?;
        Ok(self.next_address() - 1)
    }

    /// A look-behind matches from right to left.
    fn expression(&mut self, expression: &Hir, is_behind: bool) -> Compiled {
        // This also limits the repetition of parts that have no instructions.
        (self.reserve)(8)?;
        match expression.kind() {
            HirKind::Empty => Ok(()),
            HirKind::Literal(literal) => {
                (self.reserve)(literal.0.len())?;
                self.push(Instruction::Literal(String::from_utf8_lossy(&literal.0).into()))
            }
            HirKind::Class(class) => {
                let table = self.classes.entry(std::ptr::from_ref(class)).or_insert_with(|| match class {
                    Class::Unicode(class) => Arc::new(class.clone()),
                    Class::Bytes(class) => {
                        Arc::new(class.to_unicode_class().unwrap_or_else(ClassUnicode::empty))
                    }
                });
                let instruction = Instruction::Class(Arc::clone(table));
                self.push(instruction)
            }
            HirKind::Look(Look::Start) => self.push(Instruction::Start),
            HirKind::Look(Look::End) => self.push(Instruction::End),
            HirKind::Look(Look::WordAscii) => self.push(Instruction::WordBoundary(true)),
            HirKind::Look(Look::WordAsciiNegate) => self.push(Instruction::WordBoundary(false)),
            HirKind::Look(_) => Err(PatternError::Unsupported),
            HirKind::Concat(parts) if is_behind => {
                parts.iter().rev().try_for_each(|part| self.expression(part, true))
            }
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| self.expression(part, false)),
            HirKind::Alternation(branches) => self.alternation(branches, is_behind),
            HirKind::Repetition(repetition) => self.repetition(repetition, is_behind),
            HirKind::Capture(capture) => self.group(capture, is_behind),
        }
    }

    fn alternation(&mut self, branches: &[Hir], is_behind: bool) -> Compiled {
        let (last, others) = branches.split_last().expect("an alternation has branches");
        let mut jumps = Vec::new();
        for branch in others {
            let fork = self.placeholder()?;
            self.expression(branch, is_behind)?;
            jumps.push(self.placeholder()?);
            self.program.instructions[fork] = Instruction::Fork(fork + 1, self.next_address());
        }
        self.expression(last, is_behind)?;
        for jump in jumps {
            self.program.instructions[jump] = Instruction::Jump(self.next_address());
        }
        Ok(())
    }

    fn repetition(&mut self, repetition: &Repetition, is_behind: bool) -> Compiled {
        for _ in 0..repetition.min {
            self.expression(&repetition.sub, is_behind)?;
        }
        let mut forks = Vec::new();
        if let Some(max) = repetition.max {
            for _ in repetition.min..max {
                forks.push(self.placeholder()?);
                self.expression(&repetition.sub, is_behind)?;
            }
        } else {
            forks.push(self.placeholder()?);
            self.non_empty(&repetition.sub, is_behind)?;
            self.push(Instruction::Jump(forks[0]))?;
        }
        let end = self.next_address();
        for fork in forks {
            self.program.instructions[fork] = if repetition.greedy {
                Instruction::Fork(fork + 1, end)
            } else {
                Instruction::Fork(end, fork + 1)
            };
        }
        Ok(())
    }

    fn non_empty(&mut self, body: &Hir, is_behind: bool) -> Compiled {
        if matches!(body.kind(), HirKind::Class(_) | HirKind::Literal(_)) {
            return self.expression(body, is_behind);
        }
        let slot = self.program.slot_count;
        self.program.slot_count += 1;
        self.push(Instruction::Save(slot))?;
        self.expression(body, is_behind)?;
        self.push(Instruction::Progress(slot))
    }

    fn group(&mut self, capture: &Capture, is_behind: bool) -> Compiled {
        let at = capture.index as usize - 1;
        // A group that still has a name was not marked.
        match self
            .groups
            .get(at)
            .copied()
            .filter(|_| capture.name.is_none())
            .ok_or(PatternError::Unsupported)?
        {
            Group::Capture { .. } if self.slots.is_empty() => self.expression(&capture.sub, is_behind),
            Group::Capture { .. } => {
                self.push(Instruction::Save(2 * at + usize::from(is_behind)))?;
                self.expression(&capture.sub, is_behind)?;
                self.push(Instruction::Save(2 * at + usize::from(!is_behind)))
            }
            Group::Backreference(name) => {
                // With the flag `i`, the letter in the group has become a class.
                let is_exact = matches!(capture.sub.kind(), HirKind::Literal(_));
                (self.reserve)(name.len())?;
                let slot =
                    self.slots.get(name).copied().filter(|_| is_exact).ok_or(PatternError::Unsupported)?;
                self.push(Instruction::Backreference(slot))
            }
            Group::LookAround { is_behind, is_negated } => {
                let start = self.placeholder()?;
                self.expression(&capture.sub, is_behind)?;
                self.push(Instruction::Accept)?;
                let next = self.next_address();
                self.program.instructions[start] = Instruction::LookAround { is_behind, is_negated, next };
                Ok(())
            }
        }
    }
}
