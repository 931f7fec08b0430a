//! What a program accepts of a topic or queue that it creates at every start.

/// Which existing topic or queue satisfies a request to create it. The request changes that one only if a restore holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// One that has the settings that the request names. A topic may have more partitions.
    MatchNamed,
    /// One with any settings.
    Keep,
}
