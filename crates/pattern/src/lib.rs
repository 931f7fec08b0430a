//! Regular expressions that users supply: RabbitMQ's permissions and policies, and the patterns of JSON Schema.
//!
//! A [`Pattern`] has the meaning that its [`Dialect`] gives it. Its memory is limited when it is compiled, and every match
//! has a limit on its steps.

mod automaton;
mod backtracking;
mod error;
mod pattern;
mod syntax;

pub use self::{
    automaton::Scratch,
    error::{OutOfSteps, PatternError},
    pattern::{Dialect, NAME_STEPS, Pattern},
};
