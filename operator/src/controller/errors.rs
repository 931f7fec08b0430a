//! Errors of a pass.

use tidemill_crd::{Outcome, Reason, Verdict};

/// A pass that did not come to an end. It is tried again with back-off.
#[derive(Debug, thiserror::Error)]
pub enum PassError {
    /// The API server.
    #[error("{what}: {source}")]
    Kube {
        /// What was tried.
        what: &'static str,
        /// The error.
        #[source]
        source: kube::Error,
    },
    /// Some actions failed; the status says which.
    #[error("{0}")]
    Actions(String),
}

impl PassError {
    pub(crate) fn kube(what: &'static str) -> impl FnOnce(kube::Error) -> Self {
        move |source| Self::Kube { what, source }
    }

    /// The API server denied a verb.
    #[must_use]
    pub fn forbidden(&self) -> bool {
        matches!(self, Self::Kube { source: kube::Error::Api(s), .. } if s.code == 403)
    }

    /// The verdict of an object for which the API server denied a verb (rule 18): only a person helps, and the message names
    /// the verb. `None` for any other failure.
    #[must_use]
    pub fn denied(&self) -> Option<Verdict> {
        let Self::Kube { what, source: kube::Error::Api(s) } = self else { return None };
        if s.code == 403 && crate::apply::is_admission_refusal(s) {
            let why = format!("{what}: rejected by the API server: {}", s.message);
            return Some(Verdict::new(Outcome::Rejected, "RefusedByServer", why));
        }
        let why = format!("{what}: the operator does not have permission: {}", s.message);
        (s.code == 403).then(|| Verdict::new(Outcome::Rejected, Reason::Forbidden, why))
    }
}

/// Why a step of a reconcile did not finish.
pub(crate) enum Failure {
    /// The status reports it.
    Condition(Verdict),
    /// A request to the API server failed.
    Api(PassError),
}

impl Failure {
    /// Turns the verdict of an unfinished deletion into a failure.
    pub(super) fn unless_done(verdict: Verdict) -> Result<(), Self> {
        if verdict.outcome == Outcome::Done { Ok(()) } else { Err(Self::Condition(verdict)) }
    }
}

impl From<Verdict> for Failure {
    fn from(verdict: Verdict) -> Self {
        Self::Condition(verdict)
    }
}

impl From<PassError> for Failure {
    fn from(error: PassError) -> Self {
        error.denied().map_or(Self::Api(error), Self::Condition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(code: u16) -> PassError {
        let status = kube::core::Status {
            code,
            message: "pods is forbidden: User \"x\" cannot list resource \"pods\"".to_owned(),
            ..kube::core::Status::default()
        };
        PassError::kube("reading the Cluster's child objects")(kube::Error::Api(Box::new(status)))
    }

    #[test]
    fn rule_18_a_denied_verb_is_named_and_not_tried_again_and_again() {
        let verdict = of(403).denied().unwrap();
        assert_eq!((verdict.outcome, verdict.reason.as_str()), (Outcome::Rejected, "Forbidden"));
        assert!(verdict.message.contains("cannot list resource \"pods\""), "{}", verdict.message);
        assert_eq!(of(500).denied(), None);
        assert_eq!(PassError::Actions("x".into()).denied(), None);
    }
}
