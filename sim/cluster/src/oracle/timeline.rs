//! When a request may have taken effect, and which values a setting may therefore have had.

use std::time::Duration;

/// An attempt that ran at the same time as the last one ends within this time after the response, and every broker knows its result.
pub(crate) const SLACK: Duration = Duration::from_secs(1);

/// The time from a request to its response.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// Before the request was sent.
    pub began: Duration,
    /// After the response arrived. `Duration::MAX` while there is none.
    pub ended: Duration,
    /// No attempt of the request is still under way.
    pub is_final: bool,
}

impl Span {
    /// The span of a request that has no response yet.
    #[must_use]
    pub fn since(began: Duration) -> Self {
        Self { began, ended: Duration::MAX, is_final: false }
    }

    /// The last moment at which the request may take effect.
    #[must_use]
    pub fn horizon(&self) -> Duration {
        if self.is_final { self.ended + SLACK } else { Duration::MAX }
    }
}

/// A user's request for a value. One that failed may have taken effect in an earlier attempt.
#[derive(Clone, Copy, Debug)]
pub struct Request<T> {
    /// The requested value.
    pub value: T,
    /// When it was requested.
    pub span: Span,
    /// Whether the cluster confirmed it.
    pub succeeded: bool,
}

/// The requests for one setting, in the order in which they began.
#[derive(Clone, Debug, Default)]
pub struct Timeline<T>(pub Vec<Request<T>>);

impl<T: Copy> Timeline<T> {
    /// Each value that may have applied at some moment from `from` to `to`, with the last such moment.
    pub fn between(&self, from: Duration, to: Duration) -> impl Iterator<Item = (T, Duration)> {
        self.0.iter().enumerate().filter_map(move |(index, request)| {
            let replaces = |later: &&Request<T>| {
                later.succeeded && later.span.is_final && later.span.began >= request.span.ended
            };
            let replaced = self.0[index + 1..].iter().find(replaces);
            let until = replaced.map_or(Duration::MAX, |later| later.span.horizon());
            let until = until.max(request.span.horizon());
            (request.span.began <= to && from <= until).then_some((request.value, until.min(to)))
        })
    }
}
