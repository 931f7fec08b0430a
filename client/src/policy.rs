//! Virtual hosts and their policies.

pub use tidemill_proto::policies::PolicyChange;
use tidemill_proto::v1;

use crate::{
    Exchanges,
    call::{Reply, rpc},
};

impl Exchanges {
    /// The stored virtual hosts and the policies that the caller may see.
    pub fn policies(&self) -> Reply<'_, v1::ListPoliciesResponse> {
        let request = v1::ListPoliciesRequest {};
        self.client.call_patiently("list policies", rpc!(self.epoch, exchanges.list_policies(request)))
    }

    /// Changes a policy or a virtual host, and returns once that is in effect. With `dry_run` it only checks the change.
    pub fn change_policy(&self, change: PolicyChange, dry_run: bool) -> Reply<'_, bool> {
        let what = change.to_string();
        let response = match change {
            PolicyChange::Set(policy) => {
                let request = v1::ApplyPolicyRequest { policy: Some(policy), dry_run };
                self.client.call_patiently(what, rpc!(self.epoch, exchanges.apply_policy(request)))
            }
            PolicyChange::Delete(v1::Policy { virtual_host, name, operator_policy, managed_by, .. }) => {
                let request =
                    v1::DeletePolicyRequest { virtual_host, name, operator_policy, managed_by, dry_run };
                self.client.call_patiently(what, rpc!(self.epoch, exchanges.delete_policy(request)))
            }
            PolicyChange::SetHost(host) => {
                let request = v1::ApplyVirtualHostRequest { virtual_host: Some(host), dry_run };
                self.client.call_patiently(what, rpc!(self.epoch, exchanges.apply_virtual_host(request)))
            }
            PolicyChange::DeleteHost(v1::VirtualHost { name, managed_by, .. }) => {
                let request = v1::DeleteVirtualHostRequest { name, managed_by, dry_run };
                self.client.call_patiently(what, rpc!(self.epoch, exchanges.delete_virtual_host(request)))
            }
        };
        Box::pin(async move { Ok(response.await?.changed) })
    }
}
