//! A tenant's share of the registry. A subject counts for the tenants that have its name, or its topic's name, among their topics.

use std::{collections::BTreeSet, ops::Bound, sync::Arc};

use tidemill_types::meta::Rejection;
use tidemill_types::schema::{GLOBAL, MAX_REGISTRY_BYTES, MAX_VERSIONS, TENANT_SHARES};
use tidemill_types::tenant::{Tenant, TenantLimits};
use tidemill_types::user::NamePattern;

use super::{SchemaTable, claims};
use crate::State;

const SHARE_VERSIONS: usize = MAX_VERSIONS / TENANT_SHARES;
const SHARE_BYTES: usize = MAX_REGISTRY_BYTES / TENANT_SHARES;

fn has_subject(tenant: &Tenant, subject: &str) -> bool {
    let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"));
    subject != GLOBAL && (tenant.has_topic(subject) || topic.is_some_and(|topic| tenant.has_topic(topic)))
}

impl SchemaTable {
    /// Deleted versions count until they are erased, and a subject that has only settings counts as one version.
    fn exceeds_share(&self, tenant: &Tenant) -> bool {
        let mut subjects = BTreeSet::new();
        for start in tenant.topics.iter().map(NamePattern::text) {
            let from: Arc<str> = start.into();
            let names = self.subjects.range(Bound::Included(&from)).map(|(name, _)| name);
            subjects.extend(
                names.take_while(|name| name.starts_with(start)).filter(|name| has_subject(tenant, name)),
            );
        }
        let (mut versions, mut bytes, mut ids) = (0, 0, Vec::new());
        for subject in subjects {
            let before = ids.len();
            ids.extend(self.versions(subject).map(|version| version.id));
            let count = ids.len() - before;
            versions += count.max(1);
            bytes += (count + 1) * subject.len() + claims::bytes(self.control(subject));
        }
        ids.sort_unstable();
        ids.dedup();
        bytes +=
            ids.iter().filter_map(|id| self.schema(*id)).map(|record| record.content.bytes()).sum::<usize>();
        versions > SHARE_VERSIONS || bytes > SHARE_BYTES
    }
}

impl State {
    /// Checks the table that a change of `subject` would give. A change that takes no room always passes.
    pub(super) fn check_tenant_shares(&self, after: &SchemaTable, subject: &str) -> Result<(), Rejection> {
        if after.bytes <= self.schemas.bytes && after.versions.len() == self.schemas.versions.len() {
            return Ok(());
        }
        for (name, tenant) in self.tenants.records.iter() {
            if tenant.limits != TenantLimits::default()
                && has_subject(tenant, subject)
                && after.exceeds_share(tenant)
            {
                let why = format!(
                    "tenant {name} would exceed its share of the schema registry, which is {SHARE_VERSIONS} versions and {} MiB; \
                     erase schemas that no record uses",
                    SHARE_BYTES >> 20
                );
                return Err(Rejection::TenantLimit { why });
            }
        }
        Ok(())
    }
}
