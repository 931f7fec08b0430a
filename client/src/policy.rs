//! Virtual hosts and their policies.

use futures::future::BoxFuture;
pub use tidemill_proto::policies::PolicyChange;
use tidemill_proto::v1;

use crate::{ClientError, Exchanges};

impl Exchanges {
    /// The stored virtual hosts and the policies that the caller may see.
    pub fn policies(&self) -> BoxFuture<'_, Result<v1::ListPoliciesResponse, ClientError>> {
        Box::pin(self.call("list policies", v1::ListPoliciesRequest {}, |mut stub, r| async move {
            stub.list_policies(r).await
        }))
    }

    /// Changes a policy or a virtual host, and returns once that is in effect. With `dry_run` it only checks the change.
    pub fn change_policy(
        &self,
        change: PolicyChange,
        dry_run: bool,
    ) -> BoxFuture<'_, Result<bool, ClientError>> {
        Box::pin(async move {
            let what = &change.to_string();
            let done = match change {
                PolicyChange::Set(policy) => {
                    let request = v1::ApplyPolicyRequest { policy: Some(policy), dry_run };
                    self.call(what, request, |mut stub, r| async move { stub.apply_policy(r).await }).await
                }
                PolicyChange::Delete(v1::Policy {
                    virtual_host, name, operator_policy, managed_by, ..
                }) => {
                    let request =
                        v1::DeletePolicyRequest { virtual_host, name, operator_policy, managed_by, dry_run };
                    self.call(what, request, |mut stub, r| async move { stub.delete_policy(r).await }).await
                }
                PolicyChange::SetHost(host) => {
                    let request = v1::ApplyVirtualHostRequest { virtual_host: Some(host), dry_run };
                    self.call(what, request, |mut stub, r| async move { stub.apply_virtual_host(r).await })
                        .await
                }
                PolicyChange::DeleteHost(v1::VirtualHost { name, managed_by, .. }) => {
                    let request = v1::DeleteVirtualHostRequest { name, managed_by, dry_run };
                    self.call(what, request, |mut stub, r| async move { stub.delete_virtual_host(r).await })
                        .await
                }
            };
            Ok(done?.changed)
        })
    }
}
