//! A Cluster's CA and its rotation. Pure: times are seconds since 1970.
//!
//! ```text
//! stable -> Trust (old + new, issue from old) -> Issue (old + new, issue from new) -> stable (new)
//! ```
//!
//! Each step ends when every pod has shown in a handshake that it has the step's files.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use serde::{Deserialize, Serialize};
use tidemill_certs::{Authority, CertError, KeyedCertificate};
use tidemill_runtime::net::tls::{ClientTls, Pem, RoleTls};
use tidemill_types::{role::Role, user::Secret};

use crate::stage::Stage;

pub(super) const DAY: u64 = 86_400;
const LIFETIME: u64 = 5 * 365 * DAY;
/// A CA is replaced this long before it expires. No certificate lives longer.
const RENEW_BEFORE: u64 = 365 * DAY;
/// How long clients have to load the new CA when nobody has asked for the rotation.
const AUTOMATIC_DELAY: u64 = 30 * DAY;

pub(super) fn time(seconds: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
}

/// A CA with its key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ca {
    pub(super) certificate: String,
    key: String,
    pub(super) expires: u64,
}

impl fmt::Debug for Ca {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a CA that expires at {}", self.expires)
    }
}

impl Ca {
    fn generate(now: u64) -> Result<Self, CertError> {
        // Some TLS libraries try only the first CA with the issuer's name, so each CA has its own.
        let name = format!("Tidemill CA {}", uuid::Uuid::new_v4().simple());
        let expires = now + LIFETIME;
        let Authority(ca) = Authority::generate(&name, time(expires))?;
        Ok(Self { certificate: ca.certificate, key: ca.key.0, expires })
    }

    pub(super) fn issue(
        &self,
        role: Role,
        domain: &str,
        hosts: &[String],
        expires: u64,
    ) -> Result<KeyedCertificate, CertError> {
        let ca = KeyedCertificate { certificate: self.certificate.clone(), key: Secret(self.key.clone()) };
        Authority(ca).issue_role(&[role], domain, hosts, time(expires))
    }

    /// Dials with a new operator certificate of this CA, which stays in memory, and trusts `bundle`.
    pub(super) fn dialers(&self, bundle: &str, domain: &str, stage: Stage) -> Result<RoleTls, String> {
        let own = self.issue(Role::Operator, domain, &[], self.expires).map_err(|e| e.to_string())?;
        let tls = ClientTls {
            ca: Some(Pem::Text(bundle.to_owned())),
            certificate: Some((Pem::Text(own.certificate), Pem::Text(own.key.0))),
            server_name: None,
        };
        RoleTls::new(&tls, domain, stage.mode()).map_err(|e| e.to_string())
    }
}

/// A step of a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Step {
    /// Pods and clients learn to trust the new CA.
    Trust,
    /// Pods get certificates of the new CA.
    Issue,
}

/// A rotation in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rotation {
    pub(super) step: Step,
    /// The certificates that were trusted before.
    old_bundle: String,
    /// `None` if its key is lost.
    old: Option<Ca>,
    /// The operator cannot see what clients trust, so they get until this time.
    pub(super) issue_after: u64,
}

/// What the operator keeps about a Cluster in its own namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    /// The newest CA.
    pub(super) ca: Ca,
    pub(super) rotation: Option<Rotation>,
    /// The last value of the annotation that asks for a rotation.
    request: Option<String>,
    pub(super) domain: String,
    /// How the operator dials the pods.
    pub(super) stage: Stage,
}

/// What decides the next state.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts<'a> {
    pub(super) now: u64,
    /// The annotation that asks for a rotation.
    pub(super) request: Option<&'a str>,
    /// How long clients have to load the new CA in a rotation that was asked for.
    pub(super) delay: u64,
    /// Every pod has the files of the current step.
    pub(super) proven: bool,
}

impl State {
    /// A new CA. If a bundle is `published`, its key is lost, and a rotation away from it begins.
    pub(super) fn new(domain: String, published: Option<&str>, facts: &Facts<'_>) -> Result<Self, CertError> {
        let rotation = published.filter(|pem| tidemill_certs::expiry(pem).is_ok()).map(|pem| Rotation {
            step: Step::Trust,
            old_bundle: format!("{}\n", pem.trim_end()),
            old: None,
            issue_after: facts.now + facts.delay,
        });
        let request = facts.request.map(str::to_owned);
        Ok(Self { ca: Ca::generate(facts.now)?, rotation, request, domain, stage: Stage::Off })
    }

    /// The certificates that pods and clients trust.
    pub(super) fn bundle(&self) -> String {
        let old = self.rotation.as_ref().map_or("", |r| r.old_bundle.as_str());
        format!("{old}{}", self.ca.certificate)
    }

    /// The CA that every pod trusts. `None` while only a lost or expired one is.
    pub(super) fn issuer(&self, now: u64) -> Option<&Ca> {
        match &self.rotation {
            Some(r) if r.step == Step::Trust => r.old.as_ref().filter(|old| old.expires > now),
            _ => Some(&self.ca),
        }
    }

    /// How the operator dials in this state.
    pub(crate) fn dialers(&self, now: u64) -> Result<RoleTls, String> {
        self.issuer(now).unwrap_or(&self.ca).dialers(&self.bundle(), &self.domain, self.stage)
    }

    /// The state after at most one step.
    pub(super) fn next(&self, facts: &Facts<'_>) -> Result<Self, CertError> {
        let mut next = self.clone();
        let request = facts.request.filter(|r| Some(*r) != self.request.as_deref());
        match &mut next.rotation {
            None if request.is_some() || facts.now + RENEW_BEFORE >= self.ca.expires => {
                let delay = if request.is_some() { facts.delay } else { AUTOMATIC_DELAY };
                next.ca = Ca::generate(facts.now)?;
                next.request = request.map(str::to_owned).or(next.request);
                next.rotation = Some(Rotation {
                    step: Step::Trust,
                    old_bundle: self.ca.certificate.clone(),
                    old: Some(self.ca.clone()),
                    issue_after: (facts.now + delay).min(self.ca.expires),
                });
            }
            // A request hurries the rotation that is under way. It stays open, and gets a CA of its own afterwards.
            Some(r) if r.step == Step::Trust => {
                if request.is_some() {
                    r.issue_after = r.issue_after.min(facts.now + facts.delay);
                }
                if facts.proven && facts.now >= r.issue_after {
                    r.step = Step::Issue;
                }
            }
            Some(_) if facts.proven => next.rotation = None,
            _ => {}
        }
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 2_000_000_000;

    fn at(after: u64, request: Option<&str>, proven: bool) -> Facts<'_> {
        Facts { now: NOW + after, request, delay: 120, proven }
    }

    fn stable() -> State {
        State::new("c.ns.tidemill.internal".to_owned(), None, &at(0, Some("0"), false)).unwrap()
    }

    #[test]
    fn a_requested_rotation_waits_for_pods_and_clients_at_each_step() {
        let old = stable();
        for unchanged in [Some("0"), None] {
            assert_eq!(old.next(&at(5, unchanged, true)).unwrap(), old);
        }
        let trust = old.next(&at(0, Some("1"), true)).unwrap();
        assert_eq!(trust.bundle(), format!("{}{}", old.ca.certificate, trust.ca.certificate));
        assert_eq!(trust.issuer(NOW), Some(&old.ca));
        assert_eq!(trust.next(&at(119, Some("1"), true)).unwrap(), trust, "clients get their time");
        assert_eq!(trust.next(&at(DAY, Some("1"), false)).unwrap(), trust, "time proves nothing");

        let issue = trust.next(&at(120, Some("1"), true)).unwrap();
        assert_eq!((issue.bundle(), issue.issuer(NOW)), (trust.bundle(), Some(&trust.ca)));
        assert_eq!(issue.next(&at(DAY, Some("1"), false)).unwrap(), issue);

        let done = issue.next(&at(121, Some("1"), true)).unwrap();
        assert_eq!(done.bundle(), trust.ca.certificate);
        assert_eq!(done.next(&at(122, Some("1"), true)).unwrap(), done);
        assert!(!format!("{issue:?}").contains("PRIVATE KEY"));
    }

    #[test]
    fn a_ca_is_replaced_a_year_before_it_expires_and_a_request_hurries_that() {
        let (old, due) = (stable(), LIFETIME - RENEW_BEFORE);
        assert_eq!(old.next(&at(due - 1, None, true)).unwrap(), old);
        let trust = old.next(&at(due, None, true)).unwrap();
        assert_eq!(trust.rotation.as_ref().unwrap().issue_after, NOW + due + AUTOMATIC_DELAY);
        let hurried = trust.next(&at(due, Some("1"), true)).unwrap();
        assert_eq!(hurried.rotation.unwrap().issue_after, NOW + due + 120);
        assert_eq!(trust.issuer(NOW + LIFETIME), None, "an expired CA issues nothing");
    }

    #[test]
    fn a_lost_key_starts_a_rotation_from_the_published_bundle() {
        let lost = stable();
        let new = |published| State::new(lost.domain.clone(), Some(published), &at(0, None, false)).unwrap();
        let bundle = lost.bundle();
        let trust = new(&bundle);
        assert!(trust.bundle().starts_with(&bundle) && trust.issuer(NOW).is_none());
        assert_eq!(trust.next(&at(120, None, true)).unwrap().issuer(NOW), Some(&trust.ca));
        assert_eq!(new("not a certificate").rotation, None);
    }
}
