//! Runs a `Program` by backtracking. Each instruction costs a step, and only look-around recurses.

use regex_syntax::hir::ClassUnicode;

use super::PatternError;
use super::program::{Instruction, Program};

/// 24 MiB. A repetition needs one or two frames for each character.
const FRAMES_MAX: usize = 2 << 20;
const BYTES_PER_STEP: usize = 16;
const UNSET: u32 = u32::MAX;

#[derive(Clone, Copy)]
enum Frame {
    Retry { address: u32, position: u32 },
    Restore { slot: u32, position: u32 },
}

struct Search<'a> {
    program: &'a Program,
    text: &'a str,
    steps_left: &'a mut u64,
    slots: Vec<u32>,
    frames: Vec<Frame>,
}

type Limited<T = ()> = Result<T, PatternError>;

pub(super) fn is_match(program: &Program, text: &str, steps_left: &mut u64) -> Limited<bool> {
    let mut search = Search { program, text, steps_left, slots: Vec::new(), frames: Vec::new() };
    search.spend(program.slot_count)?;
    search.slots.resize(program.slot_count, UNSET);
    let last_start = if matches!(program.instructions[0], Instruction::Start) { 0 } else { text.len() };
    for start in (0..=last_start).filter(|start| text.is_char_boundary(*start)) {
        if search.run(0, start, false)? {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Search<'_> {
    fn spend(&mut self, steps: usize) -> Limited {
        *self.steps_left = self.steps_left.checked_sub(steps as u64).ok_or(PatternError::TooExpensive)?;
        if self.frames.len() < FRAMES_MAX { Ok(()) } else { Err(PatternError::TooExpensive) }
    }

    /// Whether a path leads to `Accept`. If none does, the slots are unchanged.
    fn run(&mut self, address: usize, position: usize, is_behind: bool) -> Limited<bool> {
        let base = self.frames.len();
        self.frames.push(Frame::Retry { address: address as u32, position: position as u32 });
        while self.frames.len() > base {
            match self.frames.pop().expect("there are more frames than the base") {
                Frame::Restore { slot, position } => self.slots[slot as usize] = position,
                Frame::Retry { address, position } => {
                    if self.follow(address as usize, position as usize, is_behind)? {
                        // A look-around that has matched is not tried again.
                        self.frames
                            .extract_if(base.., |frame| matches!(frame, Frame::Retry { .. }))
                            .for_each(drop);
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }

    /// Follows one path, and leaves frames for the others.
    fn follow(&mut self, mut address: usize, mut position: usize, is_behind: bool) -> Limited<bool> {
        let program = self.program;
        let text = self.text;
        loop {
            self.spend(1)?;
            let instruction = &program.instructions[address];
            address += 1;
            let rest = if is_behind { &text[..position] } else { &text[position..] };
            let length = match *instruction {
                Instruction::Accept => return Ok(true),
                Instruction::Literal(ref literal) => self.literal(literal, rest, is_behind)?,
                Instruction::Backreference(slot) => {
                    let captured = text.get(self.slots[slot] as usize..self.slots[slot + 1] as usize);
                    self.literal(captured.unwrap_or_default(), rest, is_behind)?
                }
                Instruction::Class(ref class) => {
                    let next = if is_behind { rest.chars().next_back() } else { rest.chars().next() };
                    next.filter(|next| contains(class, *next)).map(char::len_utf8)
                }
                Instruction::Start => (position == 0).then_some(0),
                Instruction::End => (position == text.len()).then_some(0),
                Instruction::WordBoundary(is_wanted) => {
                    (is_word_boundary(text, position) == is_wanted).then_some(0)
                }
                Instruction::Progress(slot) => (self.slots[slot] as usize != position).then_some(0),
                Instruction::Save(slot) => {
                    self.frames.push(Frame::Restore { slot: slot as u32, position: self.slots[slot] });
                    self.slots[slot] = position as u32;
                    continue;
                }
                Instruction::Fork(first, second) => {
                    self.frames.push(Frame::Retry { address: second as u32, position: position as u32 });
                    address = first;
                    continue;
                }
                Instruction::Jump(target) => {
                    address = target;
                    continue;
                }
                Instruction::LookAround { is_behind, is_negated, next } => {
                    let is_found = self.run(address, position, is_behind)?;
                    address = next;
                    (is_found != is_negated).then_some(0)
                }
            };
            let Some(length) = length else { return Ok(false) };
            position = if is_behind { position - length } else { position + length };
        }
    }

    /// The length of `literal`, if it comes next.
    fn literal(&mut self, literal: &str, rest: &str, is_behind: bool) -> Limited<Option<usize>> {
        self.spend(literal.len() / BYTES_PER_STEP)?;
        let is_next = if is_behind { rest.ends_with(literal) } else { rest.starts_with(literal) };
        Ok(is_next.then_some(literal.len()))
    }
}

pub(super) fn contains(class: &ClassUnicode, character: char) -> bool {
    let at = class.ranges().partition_point(|range| range.end() < character);
    class.ranges().get(at).is_some_and(|range| range.start() <= character)
}

fn is_word_boundary(text: &str, position: usize) -> bool {
    let is_word = |character: char| character.is_ascii_alphanumeric() || character == '_';
    text[..position].ends_with(is_word) != text[position..].starts_with(is_word)
}
