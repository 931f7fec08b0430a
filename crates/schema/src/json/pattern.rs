//! Compiles and runs the regular expressions of a schema.
//!
//! The engine of the regex crate builds the automaton. Its own searches take time in proportion to the text multiplied
//! by the automaton's size and cannot be stopped, so the search here counts each state that it visits.

use std::collections::HashMap;

use regex_automata::nfa::thompson::{NFA, State, WhichCaptures};
use regex_automata::util::primitives::StateID;
use regex_automata::util::syntax;

use super::ecma::translate;
use crate::DataError;
use crate::data::Budget;

/// The memory for compiling one pattern, and all patterns of a schema.
const MAX_PATTERN_BYTES: usize = 2 << 20;
const MAX_TOTAL_BYTES: usize = 8 << 20;

/// The compiler is recursive.
const MAX_NESTING: u32 = 64;

#[derive(Default)]
pub(super) struct Patterns {
    /// Each automaton, or why there is none.
    pub(super) compiled: Vec<Result<NFA, String>>,
    indexes: HashMap<String, usize>,
    bytes: usize,
}

impl Patterns {
    /// Returns the index of the pattern, or why it is invalid.
    pub(super) fn add(&mut self, pattern: &str) -> Result<usize, String> {
        if let Some(index) = self.indexes.get(pattern) {
            return Ok(*index);
        }
        let translation = translate(pattern)
            .map_err(|why| format!("invalid regular expression `{pattern:.200}`: {why}"))?;
        let compiled = match translation.unsupported {
            Some(feature) => Err(format!("{feature} is not supported")),
            None => self.compile(&translation.regex, translation.terms),
        };
        self.compiled.push(compiled.map_err(|why| format!("the pattern `{pattern:.200}`, because {why}")));
        self.indexes.insert(pattern.to_owned(), self.compiled.len() - 1);
        Ok(self.compiled.len() - 1)
    }

    fn compile(&mut self, regex: &str, terms: usize) -> Result<NFA, String> {
        let too_large = || format!("it needs more than {MAX_PATTERN_BYTES} bytes");
        // An estimate for the syntax tree, which the compiler's limit does not cover.
        let tree = 2048 + 64 * regex.len() + 8192 * regex.matches(r"\p").count();
        // The compiler also takes time for repeated terms that add no state.
        let tree = terms.saturating_mul(16).saturating_add(tree);
        if tree > MAX_PATTERN_BYTES {
            return Err(too_large());
        }
        self.bytes += tree;
        if self.bytes > MAX_TOTAL_BYTES {
            return Err(format!("the schema's patterns need more than {MAX_TOTAL_BYTES} bytes"));
        }
        let config =
            NFA::config().which_captures(WhichCaptures::None).nfa_size_limit(Some(MAX_PATTERN_BYTES));
        let syntax = syntax::Config::new().nest_limit(MAX_NESTING);
        match NFA::compiler().configure(config).syntax(syntax).build(regex) {
            Ok(automaton) => {
                self.bytes += automaton.memory_usage();
                Ok(automaton)
            }
            Err(error) if error.size_limit().is_some() => {
                self.bytes += MAX_PATTERN_BYTES;
                Err(too_large())
            }
            Err(_) => Err("it has an unknown Unicode property or too many nested groups".into()),
        }
    }
}

/// The memory that the searches in one record share.
#[derive(Default)]
pub(super) struct Matcher {
    /// The last round in which each state was visited. A round handles one byte.
    visited: Vec<u64>,
    round: u64,
    current: Vec<StateID>,
    following: Vec<StateID>,
}

impl Matcher {
    pub(super) fn is_match(&mut self, nfa: &NFA, text: &str, budget: &mut Budget) -> Result<bool, DataError> {
        let Self { visited, round, current, following } = self;
        if visited.len() < nfa.states().len() {
            budget.spend((nfa.states().len() - visited.len()) / 64)?;
            visited.resize(nfa.states().len(), 0);
        }
        current.clear();
        following.clear();
        let (bytes, is_anchored) = (text.as_bytes(), nfa.is_always_start_anchored());
        for at in 0..=bytes.len() {
            *round += 1;
            if at == 0 || !is_anchored && text.is_char_boundary(at) {
                current.push(nfa.start_anchored());
            } else if is_anchored && current.is_empty() {
                break;
            }
            while let Some(id) = current.pop() {
                budget.spend(1)?;
                if std::mem::replace(&mut visited[id.as_usize()], *round) == *round {
                    continue;
                }
                match nfa.state(id) {
                    State::Match { .. } => {
                        budget.spend(current.len())?;
                        return Ok(true);
                    }
                    State::ByteRange { trans } => {
                        following.extend(trans.matches(bytes, at).then_some(trans.next));
                    }
                    State::Sparse(ranges) => following.extend(ranges.matches(bytes, at)),
                    State::Dense(table) => following.extend(table.matches(bytes, at)),
                    State::Look { look, next } => {
                        current.extend(nfa.look_matcher().matches(*look, bytes, at).then_some(*next));
                    }
                    State::Union { alternates } => current.extend_from_slice(alternates),
                    State::BinaryUnion { alt1, alt2 } => current.extend([*alt1, *alt2]),
                    State::Capture { next, .. } => current.push(*next),
                    State::Fail => {}
                }
            }
            std::mem::swap(current, following);
        }
        Ok(false)
    }
}
