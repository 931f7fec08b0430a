//! Conversions between the messages of the Users service and the types of `tidemill-types`.

use tidemill_types::{
    tenant::{Tenant, TenantLimits, TenantStatus},
    user::{Identity, NamePattern, Quotas},
};

use crate::v1::{self, user_identity::Kind};

impl From<Quotas> for v1::UserQuotas {
    fn from(quotas: Quotas) -> Self {
        let Quotas { bytes_in_per_second, bytes_out_per_second, requests_per_second, connections } = quotas;
        Self { bytes_in_per_second, bytes_out_per_second, requests_per_second, connections }
    }
}

impl From<v1::UserQuotas> for Quotas {
    fn from(q: v1::UserQuotas) -> Self {
        Self {
            bytes_in_per_second: q.bytes_in_per_second,
            bytes_out_per_second: q.bytes_out_per_second,
            requests_per_second: q.requests_per_second,
            connections: q.connections,
        }
    }
}

impl From<Tenant> for v1::Tenant {
    fn from(tenant: Tenant) -> Self {
        let texts = |patterns: &[NamePattern]| patterns.iter().map(NamePattern::to_string).collect();
        Self {
            name: tenant.name,
            topics: texts(&tenant.topics),
            queues: texts(&tenant.queues),
            users: texts(&tenant.users),
            max_partitions: tenant.limits.partitions,
            max_queues: tenant.limits.queues,
            max_stored_bytes: tenant.limits.stored_bytes,
            managed: tenant.managed,
        }
    }
}

impl From<v1::Tenant> for Tenant {
    fn from(t: v1::Tenant) -> Self {
        let patterns = |texts: &[String]| texts.iter().map(|text| NamePattern::parse(text)).collect();
        Self {
            name: t.name,
            topics: patterns(&t.topics),
            queues: patterns(&t.queues),
            users: patterns(&t.users),
            limits: TenantLimits {
                partitions: t.max_partitions,
                queues: t.max_queues,
                stored_bytes: t.max_stored_bytes,
            },
            managed: t.managed,
        }
    }
}

impl From<TenantStatus> for v1::TenantStatus {
    fn from(TenantStatus { tenant, usage, .. }: TenantStatus) -> Self {
        Self {
            tenant: Some(tenant.into()),
            partitions: usage.partitions,
            queues: usage.queues,
            stored_bytes: usage.stored_bytes,
        }
    }
}

/// Marks a whole subject in `UserIdentity.certificate`. An older client would drop a field of its own when it writes a user back.
const SUBJECT: &str = "subject:";

impl From<Identity> for v1::UserIdentity {
    fn from(identity: Identity) -> Self {
        let kind = match identity {
            Identity::ServiceAccount { namespace, name } => {
                Kind::ServiceAccount(format!("{namespace}/{name}"))
            }
            Identity::Oidc { issuer, subject } => {
                Kind::Oidc(v1::OidcSubject { issuer, subject, group: String::new() })
            }
            Identity::OidcGroup { issuer, group } => {
                Kind::Oidc(v1::OidcSubject { issuer, subject: String::new(), group })
            }
            Identity::Certificate { common_name } => Kind::Certificate(common_name),
            Identity::CertificateSubject { subject } => Kind::Certificate(format!("{SUBJECT}{subject}")),
        };
        Self { kind: Some(kind) }
    }
}

/// The identity in a message. `None` if it has no kind, both an OIDC subject and a group, or if a ServiceAccount is not written as `NAMESPACE/NAME`.
#[must_use]
pub fn identity(message: v1::UserIdentity) -> Option<Identity> {
    Some(match message.kind? {
        Kind::ServiceAccount(text) => {
            let (namespace, name) = text.split_once('/').filter(|(_, name)| !name.contains('/'))?;
            Identity::ServiceAccount { namespace: namespace.to_owned(), name: name.to_owned() }
        }
        Kind::Oidc(v1::OidcSubject { issuer, subject, group }) => {
            match (subject.is_empty(), group.is_empty()) {
                (_, true) => Identity::Oidc { issuer, subject },
                (true, false) => Identity::OidcGroup { issuer, group },
                (false, false) => return None,
            }
        }
        Kind::Certificate(text) => match text.strip_prefix(SUBJECT).filter(|rest| rest.contains('=')) {
            Some(subject) => Identity::CertificateSubject { subject: subject.to_owned() },
            None => Identity::Certificate { common_name: text },
        },
    })
}
