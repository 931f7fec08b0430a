//! Runs the patterns that need no backtracking.
//!
//! The library builds the automaton. Its own searches take time in proportion to the text multiplied by the automaton's size,
//! and no step limit applies to them, so the search here counts each state that it visits.

use regex_automata::{
    nfa::thompson::{NFA, State, WhichCaptures},
    util::{primitives::StateID, syntax},
};

use crate::{OutOfSteps, PatternError, error::spend};

/// The compiler is recursive.
const MAX_NESTING: u32 = 64;

pub(crate) fn compile(regex: &str, max_bytes: usize) -> Result<NFA, PatternError> {
    let config = NFA::config().which_captures(WhichCaptures::None).nfa_size_limit(Some(max_bytes));
    let syntax = syntax::Config::new().nest_limit(MAX_NESTING);
    NFA::compiler().configure(config).syntax(syntax).build(regex).map_err(|error| {
        if error.size_limit().is_some() {
            PatternError::TooLarge(max_bytes)
        } else {
            PatternError::Unsupported("an unknown Unicode property, or this number of nested groups,")
        }
    })
}

/// Memory that consecutive matches can share.
#[derive(Debug, Default)]
pub struct Scratch {
    /// The last round in which each state was visited. A round handles one byte.
    visited: Vec<u64>,
    round: u64,
    current: Vec<StateID>,
    following: Vec<StateID>,
}

impl Scratch {
    pub(crate) fn search(&mut self, nfa: &NFA, text: &str, steps: &mut usize) -> Result<bool, OutOfSteps> {
        let Self { visited, round, current, following } = self;
        if visited.len() < nfa.states().len() {
            spend(steps, (nfa.states().len() - visited.len()) / 64)?;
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
                spend(steps, 1)?;
                if std::mem::replace(&mut visited[id.as_usize()], *round) == *round {
                    continue;
                }
                match nfa.state(id) {
                    State::Match { .. } => {
                        spend(steps, current.len())?;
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
