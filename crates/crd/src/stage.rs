//! How far a pod has come with TLS or authentication.

use serde::{Deserialize, Serialize};

use crate::{ClusterSpec, cluster::Tls};

/// Pods at neighboring stages can talk to each other, so a rolling update may move them by one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// Not used.
    #[default]
    Off,
    /// Used with those who support it.
    Optional,
    /// Demanded of everybody.
    Required,
}

impl Stage {
    /// As in flags and in the status.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Optional => "optional",
            Self::Required => "required",
        }
    }

    /// The stage with this name. Anything else is `Off`.
    #[must_use]
    pub fn parse(text: Option<&str>) -> Self {
        [Self::Optional, Self::Required].into_iter().find(|s| Some(s.name()) == text).unwrap_or_default()
    }
}

/// The stages of a pod, or of all pod templates of a Cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Protection {
    /// Mutual TLS between the roles.
    pub internal: Stage,
    /// Authentication of clients. Only brokers have it.
    pub auth: Stage,
}

impl Protection {
    /// The stages at which a Cluster ends up. `tls_by_default` applies if the spec leaves internal TLS open.
    #[must_use]
    pub fn goal(spec: &ClusterSpec, tls_by_default: bool) -> Self {
        let on =
            implies_tls(spec) || spec.tls.as_ref().and_then(|tls| tls.internal).unwrap_or(tls_by_default);
        let auth = match &spec.security {
            None => Stage::Off,
            Some(security) if security.open_listeners => Stage::Optional,
            Some(_) => Stage::Required,
        };
        Self { internal: if on { Stage::Required } else { Stage::Off }, auth }
    }
}

/// Whether the spec has a setting that works only with internal TLS.
#[must_use]
pub fn implies_tls(spec: &ClusterSpec) -> bool {
    let supplied = |tls: &Tls| tls.ca.is_some() || tls.secret_name.is_some() || tls.issuer_ref.is_some();
    spec.security.is_some() || spec.tls.as_ref().is_some_and(supplied)
}
