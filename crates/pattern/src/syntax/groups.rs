//! Groups, flags and back references.

use super::{Checked, Needs, STEP, Start, Translator};
use crate::Dialect;

#[derive(Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the syntax")]
pub(super) struct Flags {
    pub(super) ignores_case: bool,
    pub(super) is_multi_line: bool,
    pub(super) dot_matches_all: bool,
    pub(super) ignores_space: bool,
}

fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || !c.is_ascii() || "_$\\{}".contains(c)
}

impl<'a> Translator<'a> {
    /// Translates what follows a `(`.
    pub(super) fn open_group(&mut self, start: Start) -> Checked<()> {
        self.open_groups.push((start, self.flags));
        self.repeatable = None;
        if self.target != Needs::Automaton {
            self.push(STEP);
        }
        if let Some(name) = self.capture_name() {
            self.captures.push(name);
            self.push(if self.target == Needs::OrderedBacktracking { "(" } else { "(?:" });
        } else if let Some(open) = ["?=", "?!", "?<=", "?<!", "?>"].into_iter().find(|open| self.eat(open)) {
            self.need(if open == "?>" { Needs::OrderedBacktracking } else { Needs::Backtracking });
            self.push("(");
            self.push(open);
        } else if self.eat("?:") {
            self.push("(?:");
        } else if let Some(letters) = self.enclosed("?", is_flag, ":") {
            self.push("(?:");
            self.set_flags(letters);
        } else if let Some(letters) = self.enclosed("?", is_flag, ")") {
            // These flags last until the end of the enclosing group.
            self.open_groups.pop();
            self.set_flags(letters);
            self.begin_term();
            self.push("(?:)");
        } else {
            return Err("`(?` starts an unknown kind of group");
        }
        Ok(())
    }

    pub(super) fn close_group(&mut self) -> Checked<()> {
        let (start, flags) = self.open_groups.pop().ok_or("a `)` has no `(`")?;
        self.repeatable = Some(start);
        self.flags = flags;
        self.push(")");
        Ok(())
    }

    /// Consumes the start of a capturing group, and returns its name or the empty text.
    fn capture_name(&mut self) -> Option<&'a str> {
        if !self.rest.starts_with('?') {
            return Some("");
        }
        ["?<", "?P<"].into_iter().find_map(|open| self.enclosed(open, is_in_name, ">"))
    }

    fn set_flags(&mut self, letters: &str) {
        let mut is_set = true;
        for letter in letters.chars() {
            match letter {
                '-' => is_set = false,
                'i' => {
                    self.flags.ignores_case = is_set;
                    self.push(if is_set { "(?i)" } else { "(?-i)" });
                }
                'm' => self.flags.is_multi_line = is_set,
                's' => self.flags.dot_matches_all = is_set,
                'x' => self.flags.ignores_space = is_set,
                // Java needs it to ignore the case of letters beyond ASCII, which `i` does anyway.
                'u' if self.dialect == Dialect::Ecma && is_set => {}
                _ => self.lacks("a flag other than i, m, s and x"),
            }
        }
    }

    /// Translates the rest of an escape if it refers to a group.
    pub(super) fn back_reference(&mut self) -> bool {
        let number = if let Some(name) = self.enclosed("k<", is_in_name, ">") {
            self.captures.iter().position(|own| *own == name).map(|index| index + 1)
        } else if self.rest.starts_with(|c| matches!(c, '1'..='9')) {
            let rest = self.rest.trim_start_matches(|c: char| c.is_ascii_digit());
            let digits = &self.rest[..self.rest.len() - rest.len()];
            self.rest = rest;
            digits.parse::<usize>().ok()
        } else {
            return false;
        };
        self.need(Needs::OrderedBacktracking);
        match number.filter(|number| *number <= self.captures.len()) {
            None => self.lacks("a reference to a later or missing group"),
            // In ECMA-262, a group that has not matched stands for the empty text.
            Some(number) if self.dialect == Dialect::Ecma => self.push(&format!(r"(?({number})\{number}|)")),
            Some(number) => self.push(&format!(r"(?:\{number})")),
        }
        true
    }
}

fn is_flag(c: char) -> bool {
    "dimsuxU-".contains(c)
}
