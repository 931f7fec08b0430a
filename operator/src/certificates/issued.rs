//! What the operator has written to a Cluster's Secrets. It cannot read them, so it keeps this record in the public ConfigMap.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::authority::{Ca, State};
use crate::digest;

/// The record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Issued {
    /// Digest of the bundle that the roles trust.
    pub(super) trust: String,
    /// The certificates, by role.
    pub(super) roles: BTreeMap<String, Leaf>,
    /// A cert-manager Certificate was created.
    pub(super) public: bool,
    /// The end of the published bundle, which only clients trust.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) roots: String,
    /// Digest of the `commonMetadata` of the Secrets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) metadata: Option<String>,
}

/// A role's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Leaf {
    /// Digest of its CA, host names and lifetime.
    inputs: String,
    issued: u64,
    pub(super) expires: u64,
}

/// The certificate to write, and its CA, if `current` is missing, outdated or past two thirds of its lifetime.
pub(super) fn due<'a>(
    state: &'a State,
    current: Option<&Leaf>,
    hosts: &[String],
    lifetime: u64,
    now: u64,
) -> Option<(Leaf, &'a Ca)> {
    let trusted = state.issuer(now);
    let ca = trusted.unwrap_or(&state.ca);
    let inputs = digest::short(&json!([ca.presented(), hosts, lifetime]));
    let keep = current.is_some_and(|leaf| match trusted {
        Some(_) => {
            let renew_at = leaf.issued.saturating_add(leaf.expires.saturating_sub(leaf.issued) / 3 * 2);
            leaf.inputs == inputs && now < renew_at
        }
        // Some pods would reject a certificate of the new CA, so any valid one is better.
        None => now < leaf.expires,
    });
    (!keep).then(|| (Leaf { inputs, issued: now, expires: (now + lifetime).min(ca.expires) }, ca))
}

#[cfg(test)]
mod tests {
    use super::{
        super::authority::{Desired, Facts, Published},
        *,
    };

    const NOW: u64 = 2_000_000_000;
    const FACTS: Facts<'static> =
        Facts { now: NOW, request: None, delay: 0, proven: true, desired: Desired::Generated };

    #[test]
    fn a_certificate_is_renewed_after_two_thirds_or_when_its_inputs_change() {
        let state = State::new("d".to_owned(), None, &FACTS).unwrap();
        let (leaf, _) = due(&state, None, &[], 900, NOW).unwrap();
        assert!(due(&state, Some(&leaf), &[], 900, NOW + 599).is_none());
        assert_eq!(due(&state, Some(&leaf), &[], 900, NOW + 600).unwrap().0.expires, NOW + 1_500);
        assert!(due(&state, Some(&leaf), &["a.example".to_owned()], 900, NOW).is_some());

        let trust = state.next(&Facts { request: Some("1"), ..FACTS }).unwrap();
        assert!(due(&trust, Some(&leaf), &[], 900, NOW).is_none());
        let issue = trust.next(&FACTS).unwrap();
        assert_eq!(due(&issue, Some(&leaf), &[], 900, NOW).unwrap().1, &trust.ca);
    }

    #[test]
    fn with_a_lost_key_only_missing_and_expired_certificates_are_written() {
        let lost = State::new("d".to_owned(), None, &FACTS).unwrap();
        let (leaf, _) = due(&lost, None, &[], 900, NOW).unwrap();
        let bundle = lost.bundle();
        let state =
            State::new("d".to_owned(), Some(Published { bundle: &bundle, roots: "" }), &FACTS).unwrap();
        assert!(due(&state, Some(&leaf), &[], 900, NOW + 899).is_none());
        assert!(due(&state, Some(&leaf), &[], 900, NOW + 900).is_some());
        assert!(due(&state, None, &[], 900, NOW).is_some());
    }
}
