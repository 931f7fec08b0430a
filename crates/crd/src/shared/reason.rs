//! The reasons of a verdict that change what a controller does next.

/// A reason that code compares, with [`Verdict::is`](crate::Verdict::is). Reasons that are only displayed are plain strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The cluster did not respond, or returned a transient error.
    ClusterUnavailable,
    /// The API server denied a request of the operator.
    Forbidden,
    /// A field of the spec is invalid.
    InvalidSpec,
    /// Another operator has a later epoch.
    StaleOperator,
    /// The cluster or the operator does not support a part of the spec.
    Unsupported,
    /// The Cluster does not exist or is not ready.
    WaitingForCluster,
    /// The cluster's feature level is too low.
    WaitingForUpgrade,
}

/// The `reason` of a condition.
impl AsRef<str> for Reason {
    fn as_ref(&self) -> &str {
        match self {
            Self::ClusterUnavailable => "ClusterUnavailable",
            Self::Forbidden => "Forbidden",
            Self::InvalidSpec => "InvalidSpec",
            Self::StaleOperator => "StaleOperator",
            Self::Unsupported => "Unsupported",
            Self::WaitingForCluster => "WaitingForCluster",
            Self::WaitingForUpgrade => "WaitingForUpgrade",
        }
    }
}
