//! The time at which a caller stops waiting.

use std::{future::Future, time::Duration};

use tokio::time::Instant;

/// When the caller stops waiting.
#[derive(Clone, Copy, Debug)]
pub struct Deadline(Option<Instant>);

/// The deadline passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expired;

impl Deadline {
    /// A deadline that never passes.
    pub const NONE: Self = Self(None);

    /// `wait` from now.
    #[must_use]
    pub fn within(wait: Duration) -> Self {
        Self(Some(Instant::now() + wait))
    }

    /// This deadline or `wait` from now, whichever is earlier.
    #[must_use]
    pub fn at_most(self, wait: Duration) -> Self {
        let bound = Instant::now() + wait;
        Self(Some(self.0.map_or(bound, |at| at.min(bound))))
    }

    /// `wait` from now, or halfway to this deadline if that is earlier. It suits a step that must leave time for others.
    #[must_use]
    pub fn at_most_half(self, wait: Duration) -> Self {
        self.at_most(self.remaining().map_or(wait, |left| wait.min(left / 2)))
    }

    /// The time that is left; `None` without a deadline.
    #[must_use]
    pub fn remaining(self) -> Option<Duration> {
        self.0.map(|at| at.saturating_duration_since(Instant::now()))
    }

    /// Whether it has passed.
    #[must_use]
    pub fn passed(self) -> bool {
        self.0.is_some_and(|at| at <= Instant::now())
    }

    /// Resolves when it passes.
    pub async fn wait(self) {
        match self.0 {
            Some(at) => tokio::time::sleep_until(at).await,
            None => std::future::pending().await,
        }
    }

    /// Runs `f` until the deadline.
    ///
    /// # Errors
    /// [`Expired`] if the deadline passes first.
    pub async fn bound<F: Future>(self, f: F) -> Result<F::Output, Expired> {
        match self.0 {
            None => Ok(f.await),
            Some(at) => tokio::time::timeout_at(at, f).await.map_err(|_| Expired),
        }
    }
}
