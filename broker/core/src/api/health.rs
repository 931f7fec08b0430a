//! The cluster's health.

/// A reason why requests keep failing, or why the bucket falls behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// One word for machines, such as `ReadsFailing`.
    pub reason: String,
    /// What fails and why, on one line.
    pub message: String,
    /// Whether it concerns offloading.
    pub offload: bool,
}
