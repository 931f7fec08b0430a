//! Runs the patterns with look-around, back references or atomic groups.
//!
//! The library stops after a number of backtracks, and the translation makes each repetition cause one. The library does not
//! report what a match has used, so the steps that are charged are its reads of the text.

use std::cell::Cell;

use fancy_regex::{CompileError, Error, Input, Regex, RegexBuilder};

use crate::{
    OutOfSteps, PatternError,
    error::spend,
    syntax::{Needs, Translation},
};

/// The limit of the program that is kept. It also bounds the stack that the library keeps between matches.
const USUAL_BACKTRACKS: usize = 1 << 14;
/// The memory for each part of a pattern that the library compiles to an automaton, and for that automaton's cache.
const MAX_PART_BYTES: usize = 256 << 10;
const MAX_CACHE_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(crate) struct Backtracking {
    program: Regex,
    bytes: usize,
    /// The most steps between two backtracks, apart from those for back references.
    steps_per_backtrack: usize,
    may_have_back_references: bool,
}

fn compile(regex: &str, backtracks: usize) -> Result<Regex, PatternError> {
    let built = RegexBuilder::new(regex)
        .backtrack_limit(backtracks)
        .delegate_size_limit(MAX_PART_BYTES)
        .delegate_dfa_size_limit(MAX_CACHE_BYTES)
        // An optimisation could remove the backtracks that the translation has added.
        .optimize(false)
        .build();
    built.map_err(|error| {
        let cause = if let Error::CompileError(cause) = &error { Some(&**cause) } else { None };
        match cause {
            Some(CompileError::LookBehindNotConst | CompileError::VariableLookBehindRequiresFeature) => {
                PatternError::Unsupported("a look-behind of variable length")
            }
            Some(CompileError::InnerError(inner)) if inner.size_limit().is_some() => {
                PatternError::TooLarge(MAX_PART_BYTES)
            }
            Some(CompileError::InvalidBackref(_)) => {
                PatternError::Unsupported("a reference to a missing group")
            }
            _ => PatternError::Unsupported("an unknown Unicode property, or this number of nested groups,"),
        }
    })
}

impl Backtracking {
    /// `length` is that of the pattern before its translation.
    pub(crate) fn new(translation: &Translation, length: usize) -> Result<Self, PatternError> {
        Ok(Self {
            program: compile(&translation.regex, USUAL_BACKTRACKS)?,
            bytes: translation.tree_bytes(),
            steps_per_backtrack: 2 + length / 32,
            may_have_back_references: translation.needs == Needs::OrderedBacktracking,
        })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn search(&self, text: &str, steps: &mut usize) -> Result<bool, OutOfSteps> {
        if let Some(is_match) = run(&self.program, text, steps)? {
            return Ok(is_match);
        }
        spend(steps, USUAL_BACKTRACKS)?;
        // The limit is fixed at compilation, so a long match gets its own program. That costs less than the first attempt.
        let comparison = if self.may_have_back_references { text.len() / 64 } else { 0 };
        let backtracks = *steps / (self.steps_per_backtrack + comparison);
        if backtracks > USUAL_BACKTRACKS
            && let Ok(program) = compile(self.program.as_str(), backtracks)
            && let Some(is_match) = run(&program, text, steps)?
        {
            return Ok(is_match);
        }
        *steps = 0;
        Err(OutOfSteps)
    }
}

/// Returns `None` if the program has reached its limit.
fn run(program: &Regex, text: &str, steps: &mut usize) -> Result<Option<bool>, OutOfSteps> {
    spend(steps, 1)?;
    let counted = CountedText { text, reads: Cell::new(0) };
    let result = program.is_match(&counted);
    spend(steps, counted.reads.get())?;
    Ok(result.ok())
}

struct CountedText<'a> {
    text: &'a str,
    reads: Cell<usize>,
}

impl CountedText<'_> {
    fn read(&self) -> &str {
        self.reads.set(self.reads.get() + 1);
        self.text
    }
}

impl Input for CountedText<'_> {
    type Match<'t>
        = ()
    where
        Self: 't;

    fn len(&self) -> usize {
        self.read().len()
    }

    fn as_bytes(&self) -> &[u8] {
        self.read().as_bytes()
    }

    fn is_char_boundary(&self, index: usize) -> bool {
        self.text.is_char_boundary(index)
    }

    fn is_ascii(&self) -> bool {
        self.text.is_ascii()
    }

    fn prev_codepoint_ix(&self, index: usize) -> usize {
        Input::prev_codepoint_ix(self.read(), index)
    }

    fn make_match(&self, _start: usize, _end: usize) -> Self::Match<'_> {}

    fn advance_position(&self, index: usize) -> usize {
        Input::advance_position(self.read(), index)
    }
}
