//! A compiled regular expression.

use std::borrow::Cow;

use regex_automata::nfa::thompson::NFA;

use crate::{
    OutOfSteps, PatternError, Scratch, automaton,
    backtracking::Backtracking,
    syntax::{Needs, translate},
};

/// The steps for matching one name. Ordinary patterns need a few for each of its at most 255 bytes.
pub const NAME_STEPS: usize = 250_000;

/// The memory for compiling one pattern.
const MAX_BYTES: usize = 2 << 20;
/// The memory that a pattern for names keeps. A broker may hold thousands of them.
const MAX_NAME_AUTOMATON_BYTES: usize = 256 << 10;

/// The syntax and meaning of a pattern. In both, it matches anywhere in a text unless it is anchored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// PCRE as RabbitMQ uses it, which reads each byte as a Latin-1 character.
    Pcre,
    /// ECMA-262, as in JSON Schema. It matches code points. Forms that only Java defines have Java's meaning.
    Ecma,
}

impl Dialect {
    fn characters(self, text: &str) -> Cow<'_, str> {
        if self == Self::Ecma || text.is_ascii() {
            return text.into();
        }
        text.bytes().map(char::from).collect::<String>().into()
    }
}

#[derive(Debug)]
enum Program {
    /// Without look-around, back references and atomic groups, a match takes linear time.
    Automaton(NFA),
    Backtracking(Box<Backtracking>),
}

/// A compiled regular expression.
#[derive(Debug)]
pub struct Pattern {
    dialect: Dialect,
    program: Program,
    ambiguity: Option<&'static str>,
}

impl Pattern {
    /// Compiles a pattern for the names of RabbitMQ's queues and exchanges.
    ///
    /// # Errors
    /// It is invalid, unsupported or too large.
    pub fn for_names(text: &str) -> Result<Self, PatternError> {
        let mut memory = usize::MAX;
        Self::new(text, Dialect::Pcre, &mut memory)
    }

    /// Compiles a pattern, and subtracts the bytes that this takes from `memory`, even if it fails.
    ///
    /// # Errors
    /// It is invalid, unsupported or too large. An invalid pattern is recognised even without memory.
    pub fn new(text: &str, dialect: Dialect, memory: &mut usize) -> Result<Self, PatternError> {
        let translation = translate(&dialect.characters(text), dialect)?;
        // The libraries' limits do not cover the syntax tree.
        let tree = translation.tree_bytes();
        if tree > MAX_BYTES {
            return Err(PatternError::TooLarge(MAX_BYTES));
        }
        *memory = memory.saturating_sub(tree);
        if *memory == 0 {
            return Err(PatternError::OutOfMemory);
        }
        let limit = if dialect == Dialect::Pcre { MAX_NAME_AUTOMATON_BYTES } else { MAX_BYTES };
        let program = if translation.needs == Needs::Automaton {
            automaton::compile(&translation.regex, limit).map(Program::Automaton)
        } else {
            Backtracking::new(&translation, text.len()).map(Box::new).map(Program::Backtracking)
        };
        let pattern = program.map(|program| Self { dialect, program, ambiguity: translation.ambiguity });
        let bytes = match &pattern {
            Ok(pattern) => pattern.memory_bytes(),
            Err(PatternError::TooLarge(limit)) => *limit,
            Err(_) => 0,
        };
        *memory = memory.saturating_sub(bytes);
        pattern
    }

    /// Describes the first form in it that Java and ECMA-262 read differently.
    #[must_use]
    pub fn ambiguity(&self) -> Option<&'static str> {
        self.ambiguity
    }

    /// An estimate of the memory that it keeps.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        match &self.program {
            Program::Automaton(automaton) => automaton.memory_usage(),
            Program::Backtracking(program) => program.memory_bytes(),
        }
    }

    /// Whether it matches a name, within [`NAME_STEPS`].
    ///
    /// # Errors
    /// The steps were not enough.
    pub fn matches_name(&self, name: &str) -> Result<bool, OutOfSteps> {
        let mut steps = NAME_STEPS;
        self.matches(name, &mut steps, &mut Scratch::default())
    }

    /// Whether it matches `text`. The steps that this takes are subtracted from `steps`.
    ///
    /// # Errors
    /// The steps were not enough, and none is left.
    pub fn matches(&self, text: &str, steps: &mut usize, scratch: &mut Scratch) -> Result<bool, OutOfSteps> {
        let text = self.dialect.characters(text);
        match &self.program {
            Program::Automaton(automaton) => scratch.search(automaton, &text, steps),
            Program::Backtracking(program) => program.search(&text, steps),
        }
    }
}
