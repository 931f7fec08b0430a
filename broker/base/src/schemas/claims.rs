//! Decisions about claims, and the plan that takes a subject to its desired state. They only read the table.

use std::sync::Arc;

use tidemill_metadata::{
    SchemaTable,
    limits::{MAX_CLAIM_OWNER_LEN, MAX_CLAIM_UID_LEN},
};
use tidemill_types::{
    Claim, Subcode,
    meta::{Adoption, Rejection},
    schema::{SubjectControl, SubjectUpdate},
};

use super::{Result, candidate::Candidate, rules};
use crate::{
    api::{
        schemas::{
            Compatibility, Imported, Registered, RegistryError, SchemaId, SubjectSettings, SubjectVersion,
            VersionKey, VersionState,
        },
        subjects::SubjectSpec,
    },
    error::{RequestError, quoted},
};

fn conflict(subject: &str, holder: Option<&Claim>, why: &str) -> RegistryError {
    let rejection = Rejection::Claimed { holder: holder.cloned(), why: format!("subject {subject:?} {why}") };
    RequestError::rejected("change the schemas", &rejection).with_subcode(Subcode::SUBJECT_CLAIMED).into()
}

pub(super) fn check_claim(Claim { uid, owner }: &Claim) -> Result<()> {
    for (field, text, max) in
        [("claim.uid", uid, MAX_CLAIM_UID_LEN), ("claim.owner", owner, MAX_CLAIM_OWNER_LEN)]
    {
        if !(1..=max).contains(&text.len()) || text.chars().any(char::is_control) {
            let allowed = format!("1 to {max} bytes without control characters");
            return Err(RequestError::invalid(field, quoted(text), &allowed).into());
        }
    }
    Ok(())
}

/// Checks that `uid` holds the subject's claim. For `None`, it must be unclaimed.
pub(super) fn check_holder(table: &SchemaTable, subject: &str, uid: Option<&str>) -> Result<()> {
    match table.control(subject).claim.as_ref() {
        holder if holder.map(|claim| claim.uid.as_str()) == uid => Ok(()),
        Some(holder) => Err(conflict(subject, Some(holder), &format!("is claimed by {}", holder.owner))),
        None => Err(conflict(subject, None, "is not claimed")),
    }
}

/// What a spec asks for, before it is checked.
pub(super) struct Plan {
    pub(super) update: SubjectUpdate,
    /// The version that has the schema afterwards. A new one has no id yet.
    pub(super) target: Registered,
    /// The level that applies afterwards.
    pub(super) level: Compatibility,
    pub(super) changed: bool,
    pub(super) is_latest: bool,
}

impl Plan {
    pub(super) fn new(spec: &SubjectSpec, new: &Candidate) -> Result<Self> {
        let (subject, table, record) = (spec.subject.as_str(), &*new.table, &new.record);
        let latest = |deleted| table.versions(subject).filter(|v| rules::is_listed(v, deleted)).last();
        // The records of a deleted resource may still exist, so re-creating it must not avoid the compatibility check.
        let undelete = spec.claim.is_some() && latest(false).is_none() && latest(true).is_some();
        let found = new.find(subject, Imported::default(), undelete);
        let target = if let Some(version) = found {
            rules::registered(table, &SubjectVersion { state: VersionState::Live, ..version.clone() })?
        } else {
            let number = table.versions(subject).last().map_or(1, |v| v.key.number.saturating_add(1));
            let key = VersionKey { subject: subject.into(), number };
            let version = SubjectVersion { key, id: SchemaId(0), state: VersionState::Live };
            Registered { version, record: Arc::new(record.clone()) }
        };
        let is_latest = found.is_none() || found == latest(undelete);
        let control = if spec.claim.is_some() || found.is_none() {
            SubjectControl {
                claim: spec.claim.clone(),
                reverted_to: (!is_latest).then_some(target.version.key.number),
            }
        } else {
            table.control(subject).clone()
        };
        let old = rules::settings(table, subject);
        let settings =
            SubjectSettings { compatibility: spec.compatibility.or(old.own.compatibility), ..old.own };
        let changed = found.is_none() || settings != old.own || control != *table.control(subject);
        let update = SubjectUpdate {
            undelete,
            record: found.is_none().then(|| target.record.clone()),
            settings,
            control,
        };
        Ok(Self {
            update,
            target,
            level: spec.compatibility.unwrap_or(old.compatibility),
            changed,
            is_latest,
        })
    }

    /// Checks that the subject's claim, or else the adoption policy, allows a change.
    pub(super) fn check_ownership(
        &self,
        table: &SchemaTable,
        spec: &SubjectSpec,
        adoption: Adoption,
    ) -> Result<()> {
        let subject = spec.subject.as_str();
        if spec.claim.is_none() || table.control(subject).claim.is_some() {
            return check_holder(table, subject, spec.claim.as_ref().map(|claim| claim.uid.as_str()));
        }
        let Some(current) = table.current(subject) else { return Ok(()) };
        let level = rules::settings(table, subject).compatibility;
        let why = match adoption {
            Adoption::Fail => "exists and is not claimed".to_owned(),
            Adoption::IfMatches if *current != self.target.version => {
                format!("exists, is not claimed and has another definition in version {}", current.key.number)
            }
            Adoption::IfMatches if level != self.level => {
                format!(
                    "exists, is not claimed and has the compatibility {level:?} instead of {:?}",
                    self.level
                )
            }
            Adoption::IfMatches | Adoption::Take => return Ok(()),
        };
        Err(conflict(subject, None, &why))
    }

    /// Checks the mode and the references. A claim alone is allowed in every mode.
    pub(super) fn check_mode(&self, table: &SchemaTable, subject: &str) -> Result<()> {
        if self.update.record.is_some() || self.update.undelete {
            rules::check_addition(table, subject, &self.target.record, Imported::default())
        } else if self.level == rules::settings(table, subject).compatibility {
            Ok(())
        } else {
            rules::check_writable(table, subject)
        }
    }
}
