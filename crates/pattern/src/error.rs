//! Why a pattern cannot be compiled, or a match has no result.

/// Why a pattern cannot be compiled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// Its dialect does not allow it.
    #[error("{0}")]
    Invalid(&'static str),
    /// It may be valid, but has this feature.
    #[error("{0} is not supported")]
    Unsupported(&'static str),
    /// It exceeds this limit for one pattern, in bytes of memory.
    #[error("it needs more than {0} bytes")]
    TooLarge(usize),
    /// The memory that it shares with other patterns is used up.
    #[error("the patterns need too much memory together")]
    OutOfMemory,
}

/// A match reached its limit, so it is unknown whether the pattern matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("matching needs too many steps")]
pub struct OutOfSteps;

/// Subtracts `count` from `steps`. After one failure, no step is left.
#[inline]
pub(crate) fn spend(steps: &mut usize, count: usize) -> Result<(), OutOfSteps> {
    let left = steps.checked_sub(count);
    *steps = left.unwrap_or(0);
    left.map(drop).ok_or(OutOfSteps)
}
