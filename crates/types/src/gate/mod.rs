//! The gate that every deletion passes: may this object lose records for this cause?
//!
//! An operation that destroys records takes a [`Permit`], and only a [`Guard`] issues one. The quorum repeats the checks that it can
//! make, because its rules must not differ between releases.

mod commands;

use crate::{TopicConfig, protection::Protector, setting::Deletion};

/// Why records are to be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// A user deletes, truncates or purges.
    Request,
    /// A change makes records go before they are due.
    Change,
    /// A manifest or a declaration gives a topic the settings back that a rebuild has lost.
    Reinstatement,
    /// A topic's limit on age or size.
    Retention,
    /// Later records replace them, or their ledgers are rewritten.
    Compaction,
    /// A queue's time to live, or the end of an unused queue.
    Expiry,
    /// A queue's length limit.
    LengthLimit,
    /// A queue's delivery limit.
    DeliveryLimit,
    /// Every queue of the topic has settled them.
    Acknowledgement,
    /// The source of a mirror has deleted them.
    Source,
    /// An exchange routes a dead letter nowhere.
    UnroutedDeadLetter,
    /// A redrive has returned the record of which they are further dead letters.
    Merge,
    /// No metadata names an object in the bucket any more.
    Sweep,
}

/// What refuses a cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoppedBy {
    /// Deletion protection. A hold does not, because the request is newer than the backup.
    Protection,
    /// The hold of a restore. Protection does not, because the settings continue as they are.
    Hold,
    /// Neither of them.
    Nothing,
}

impl Cause {
    /// The table of the gate.
    #[must_use]
    pub const fn stopped_by(self) -> StoppedBy {
        match self {
            Self::Request | Self::Change | Self::UnroutedDeadLetter => StoppedBy::Protection,
            Self::Retention
            | Self::Compaction
            | Self::Expiry
            | Self::LengthLimit
            | Self::DeliveryLimit
            | Self::Acknowledgement
            | Self::Sweep => StoppedBy::Hold,
            Self::Reinstatement | Self::Source | Self::Merge => StoppedBy::Nothing,
        }
    }
}

/// What keeps the records of one topic or queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guard {
    /// The object whose deletion protection covers them.
    pub protector: Option<Protector>,
    /// Whether nobody has confirmed the object's settings since a restore.
    pub is_held: bool,
}

/// Why the gate refuses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// This object has deletion protection.
    Protected(Protector),
    /// A restore holds the object.
    Held,
}

/// Proof that the gate allows a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Permit {
    passed_ms: Option<i64>,
}

impl Guard {
    /// The guard for the causes that a request has. A hold stops none of them.
    #[must_use]
    pub const fn of_requests(protector: Option<Protector>) -> Self {
        Self { protector, is_held: false }
    }

    /// The guard for the limits in the settings. Protection stops none of them.
    #[must_use]
    pub const fn of_settings(is_held: bool) -> Self {
        Self { protector: None, is_held }
    }

    /// Decides whether records may be deleted for `cause`. `passed_ms` is the time that has surely passed, ms since the Unix epoch.
    ///
    /// # Errors
    /// What stops the cause.
    pub fn permit_at(&self, cause: Cause, passed_ms: Option<i64>) -> Result<Permit, Refusal> {
        match (cause.stopped_by(), &self.protector) {
            (StoppedBy::Protection, Some(protector)) => Err(Refusal::Protected(protector.clone())),
            (StoppedBy::Hold, _) if self.is_held => Err(Refusal::Held),
            _ => Ok(Permit { passed_ms }),
        }
    }

    /// [`Self::permit_at`] for a deletion that does not depend on the time.
    ///
    /// # Errors
    /// What stops the cause.
    pub fn permit(&self, cause: Cause) -> Result<Permit, Refusal> {
        self.permit_at(cause, None)
    }

    /// Decides on a change in which the tables of settings find these `deletions`.
    ///
    /// # Errors
    /// There are some, and the records are protected.
    pub fn permit_change(&self, deletions: &[Deletion]) -> Result<Permit, Refusal> {
        if deletions.is_empty() { Ok(Permit { passed_ms: None }) } else { self.permit(Cause::Change) }
    }
}

impl TopicConfig {
    /// Asks the gate whether these settings may delete records for `cause`. `passed_ms` is as for [`Guard::permit_at`].
    #[must_use]
    pub fn permit(&self, cause: Cause, passed_ms: Option<i64>) -> Option<Permit> {
        Guard::of_settings(self.settings.hold().is_some()).permit_at(cause, passed_ms).ok()
    }
}

impl Permit {
    /// The time that has surely passed, ms since the Unix epoch. While it is `None`, nothing is old enough to be deleted.
    #[must_use]
    pub const fn passed_ms(self) -> Option<i64> {
        self.passed_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protection_stops_requests_and_a_hold_stops_settings() {
        let both = Guard { protector: Some(Protector::UnnamedQueue), is_held: true };
        assert_eq!(both.permit(Cause::Request), Err(Refusal::Protected(Protector::UnnamedQueue)));
        assert_eq!(both.permit(Cause::Retention), Err(Refusal::Held));
        assert!(both.permit(Cause::Source).is_ok() && both.permit_change(&[]).is_ok());
        assert!(Guard::of_settings(true).permit(Cause::Request).is_ok());
        let protected = Guard::of_requests(Some(Protector::UnnamedQueue));
        assert_eq!(protected.permit_at(Cause::Retention, Some(7)).map(Permit::passed_ms), Ok(Some(7)));
        assert!(protected.permit_change(&[Deletion { key: "key", reason: String::new() }]).is_err());
    }
}
