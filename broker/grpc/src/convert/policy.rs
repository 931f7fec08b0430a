//! Virtual hosts and policies.

use tidemill_broker_core::{
    Policies, RequestContext,
    api::policies::{Applied, VirtualHostRecord},
};
use tidemill_proto::{
    policies::{pairs, policy, virtual_host},
    v1,
};
use tidemill_types::Settings;

pub(super) fn applied(policies: &Applied, overrides: &Settings) -> Option<v1::AppliedPolicies> {
    (*policies != Applied::default() || !overrides.is_empty()).then(|| v1::AppliedPolicies {
        policy: policies.policy.clone().unwrap_or_default(),
        operator_policy: policies.operator_policy.clone().unwrap_or_default(),
        definition: pairs(&policies.definition),
        settings: pairs(overrides),
    })
}

pub(crate) fn list(
    core: &Policies,
    ctx: &RequestContext,
    hosts: &[VirtualHostRecord],
) -> v1::ListPoliciesResponse {
    let mut response = v1::ListPoliciesResponse::default();
    for host in hosts {
        response.virtual_hosts.push(virtual_host(&host.name, &host.config, host.managed_by.as_deref()));
        response.policies.extend(host.policies.iter().map(|record| v1::Policy {
            owner: core.owner_of(ctx, record).map(super::owner),
            ..policy(&host.name, &record.policy, record.managed_by.as_deref())
        }));
    }
    response
}
