//! The request for a Schema, and the verdict of its response. Only a broker can compare definitions.

use tidemill_proto::v1;
use tidemill_types::{ErrorCode, Subcode};

use super::{Claim, ClusterGate, Refusal, is_former, refused};
use crate::{ConditionChange, Outcome, Schema, Verdict, schema::validate, topic::Adoption};

/// Findings that a verdict lists.
const MAX_FINDINGS: usize = 10;

/// The verdict of a Schema that cannot be reconciled, whatever its cluster holds.
#[must_use]
pub fn schema_blocked(schema: &Schema, gate: &ClusterGate) -> Option<Verdict> {
    if schema.spec.paused {
        return Some(Verdict::new(Outcome::Paused, "Paused", "reconciliation is paused by spec.paused"));
    }
    match validate(schema).first() {
        Some(first) => Some(Verdict::new(
            Outcome::Rejected,
            "InvalidSpec",
            format!("{}: {}", first.field, first.message),
        )),
        None => gate.verdict(),
    }
}

/// The request that makes a subject match a Schema whose references are resolved.
#[must_use]
pub fn schema_request(
    schema: &Schema,
    claim: &Claim,
    references: Vec<v1::SchemaReference>,
) -> v1::ApplySchemaRequest {
    let spec = &schema.spec;
    let adoption = match spec.adoption {
        Adoption::Fail => v1::Adoption::Fail,
        Adoption::IfMatches => v1::Adoption::IfMatches,
        Adoption::Take => v1::Adoption::Take,
    };
    v1::ApplySchemaRequest {
        subject: schema.subject().to_owned(),
        definition: Some(v1::SchemaDefinition {
            r#type: spec.type_.wire().into(),
            text: spec.definition.clone(),
            references,
        }),
        compatibility: spec.compatibility.wire().into(),
        claim: Some(v1::SubjectClaim { uid: claim.uid.clone(), owner: claim.owner.clone() }),
        adoption: adoption.into(),
        ..Default::default()
    }
}

/// What the operator sends for a Schema.
#[derive(Clone, Debug, PartialEq)]
pub struct SchemaPlan {
    /// Registers the definition.
    pub apply: v1::ApplySchemaRequest,
    /// The UID of an earlier object, whose claim `apply` uses. It is released only once the status has a version,
    /// so that neither an incompatible definition nor a crash leaves the subject unclaimed for good.
    pub former: Option<String>,
}

/// Decides under which claim a Schema is applied to the subject `stored`.
///
/// # Errors
/// Another object manages the subject.
pub fn plan_schema(
    schema: &Schema,
    claim: &Claim,
    references: Vec<v1::SchemaReference>,
    stored: &v1::Subject,
) -> Result<SchemaPlan, Verdict> {
    let mut apply = schema_request(schema, claim, references);
    if schema.version().is_some() {
        // It has managed the subject before. A restore releases all claims.
        apply.set_adoption(v1::Adoption::Take);
    } else if stored.mode() == v1::SubjectMode::ReadOnly && schema.spec.adoption == Adoption::Fail {
        // A mirror copies no claims, and two regions can share their manifests.
        apply.set_adoption(v1::Adoption::IfMatches);
    }
    let other = stored.claim.clone().filter(|holder| holder.uid != claim.uid);
    let Some(holder) = other.map(|holder| Claim { uid: holder.uid, owner: holder.owner }) else {
        return Ok(SchemaPlan { apply, former: None });
    };
    if !is_former(&holder, &claim.uid, &claim.owner) {
        let why = format!("subject {} is managed by {}", schema.subject(), holder.owner);
        return Err(Verdict::new(Outcome::Rejected, "Conflict", why));
    }
    apply.claim.clone_from(&stored.claim);
    Ok(SchemaPlan { apply, former: Some(holder.uid) })
}

/// The plan of a Schema that receives the subject `stored` in a [handover](super::handover()).
#[must_use]
pub fn plan_schema_handover(
    schema: &Schema,
    claim: &Claim,
    references: Vec<v1::SchemaReference>,
    stored: &v1::Subject,
) -> SchemaPlan {
    let mut apply = schema_request(schema, claim, references);
    apply.set_adoption(v1::Adoption::Take);
    if stored.claim.is_some() {
        apply.claim.clone_from(&stored.claim);
    }
    SchemaPlan { apply, former: stored.claim.as_ref().map(|holder| holder.uid.clone()) }
}

/// Whether the definition was accepted.
#[must_use]
pub fn schema_verdict(schema: &Schema, response: &v1::ApplySchemaResponse) -> Verdict {
    let subject = schema.subject();
    if let Some(accepted) = &response.schema {
        let message = format!("version {} of subject {subject} matches the spec", accepted.version);
        return Verdict::new(Outcome::Done, "Ready", message);
    }
    let text = |f: &v1::SchemaFinding| {
        format!("{}: {} (compared with version {}; fix: {})", f.path, f.message, f.version, f.fix)
    };
    let mut parts: Vec<String> = response.findings.iter().take(MAX_FINDINGS).map(text).collect();
    if response.findings.len() > MAX_FINDINGS {
        parts.push(format!("and {} more", response.findings.len() - MAX_FINDINGS));
    }
    let kept = match response.before.as_ref().map(|before| before.current_version) {
        None | Some(0) => String::new(),
        Some(version) => format!(", so version {version} stays in use"),
    };
    let why = format!("the definition is incompatible with subject {subject}{kept}: {}", parts.join("; "));
    Verdict::new(Outcome::Rejected, "Incompatible", why)
}

/// The condition of an accepted definition.
#[must_use]
pub fn latest_condition(is_latest: bool) -> ConditionChange {
    if is_latest {
        return ConditionChange::new("Latest", true, "Latest", "the subject has no later version");
    }
    let why = "the subject has a later version, which clients that request the latest one still get";
    ConditionChange::new("Latest", false, "Reverted", why)
}

/// The verdict of a Schema whose request was refused.
#[must_use]
pub fn schema_refused(refusal: &Refusal) -> Verdict {
    let why = &refusal.message;
    if refusal.subcode == Subcode::SCHEMA_REFERENCED.wire() {
        Verdict::new(Outcome::Working, "Referenced", format!("{why}, or set deletionPolicy to Retain"))
    } else if refusal.subcode == Subcode::INVALID_SCHEMA.wire() {
        Verdict::new(Outcome::Rejected, "InvalidSpec", format!("spec.definition: {why}"))
    } else if refusal.subcode == Subcode::SUBJECT_CLAIMED.wire() {
        Verdict::new(Outcome::Rejected, "Exists", format!("{why}; set adoption to Take to manage it"))
    } else if refusal.subcode.is_empty() && refusal.code == ErrorCode::WrongState.wire() {
        Verdict::new(Outcome::Working, "WaitingForRegistry", why)
    } else {
        refused(refusal)
    }
}
