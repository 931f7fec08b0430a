//! What the state uses of its limits, and what it holds apart from the traces of time passing.

use std::sync::Arc;

use tidemill_types::{
    Member, Revision,
    schema::{MAX_REGISTRY_BYTES, MAX_VERSIONS},
    tenant::MAX_TENANTS,
    usage::Usage,
    user::MAX_USERS,
};

use super::State;
use crate::{cow::CowMap, limits};

impl State {
    /// A sentence for each limit of the cluster or of a tenant that is [nearly used up](Usage::is_near_limit).
    #[must_use]
    pub fn near_limits(&self) -> Vec<String> {
        let (versions, subjects, schema_bytes) = self.schemas.sizes();
        let counts = [
            ("topics", self.topics.len(), limits::MAX_TOPICS),
            ("partitions", self.partitions.len(), limits::MAX_PARTITIONS_IN_ALL),
            ("queues and configured groups", self.groups.len(), limits::MAX_GROUPS),
            ("members, including former ones", self.members.len(), limits::MAX_MEMBERS),
            ("live brokers and bookies", self.sessions.len(), limits::MAX_SESSIONS),
            ("users", self.users.records.len(), MAX_USERS),
            ("tenants", self.tenants.records.len(), MAX_TENANTS),
            ("exchanges", self.routing.exchanges.len(), limits::MAX_EXCHANGES),
            ("bindings", self.routing.bindings.len(), limits::MAX_BINDINGS),
            ("schema versions", versions, MAX_VERSIONS),
            ("schema subjects", subjects, MAX_VERSIONS),
        ];
        let sizes = [
            ("exchanges and bindings", self.routing.bytes(), limits::MAX_ROUTING_BYTES),
            ("schemas", schema_bytes, MAX_REGISTRY_BYTES),
        ];
        let counts = counts.map(|(what, used, limit)| Usage::count(what, used as u64, limit as u64));
        let sizes = sizes.map(|(what, used, limit)| Usage::bytes(what, used as u64, limit as u64));
        let near = counts.into_iter().chain(sizes).filter(Usage::is_near_limit);
        let mut found: Vec<String> = near.map(|usage| format!("the cluster {usage}")).collect();
        for status in self.tenant_statuses(None) {
            let (limits, used) = (status.tenant.limits, status.usage);
            let all = [
                limits.stored_bytes.map(|limit| Usage::bytes("stored records", used.stored_bytes, limit)),
                limits.partitions.map(|limit| Usage::count("partitions", used.partitions, limit)),
                limits.queues.map(|limit| Usage::count("queues", used.queues, limit)),
            ];
            let near = all.into_iter().flatten().filter(Usage::is_near_limit);
            found.extend(near.map(|usage| format!("tenant {} {usage}", status.tenant.name)));
        }
        found
    }

    /// The state without what changes in an idle cluster: the time, the revision, the sessions' replies, the tokens of the bucket's
    /// stamp and the bookies' free space. A restore needs the newest value of none of them. Use the result only for comparisons.
    #[must_use]
    pub fn without_activity(&self) -> Self {
        let mut state = self.clone();
        (state.counters.revision, state.counters.wall_ms, state.counters.jumped_ms) = (Revision(0), 0, 0);
        state.sessions = CowMap::default();
        state.restore.writer_tokens.clear();
        for member in self.members().filter(|member| member.free_bytes > 0) {
            state.members.insert(member.id, Arc::new(Member { free_bytes: 0, ..member.clone() }));
        }
        state
    }
}
