//! What the requests for ACLs, quotas and SCRAM credentials share.

use std::collections::BTreeMap;

use tidemill_broker_core::{RequestError, api::UserSpec, quoted};
use tidemill_kafka_wire::{Code, acl::Principal};
use tidemill_types::{
    ErrorCode,
    user::{Identity, Permission, UserName},
};

use crate::{
    call::Call,
    codes::{self, Refusal},
};

/// An error of a request about users.
pub(super) fn refusal(e: &RequestError) -> Refusal {
    let code = match e.code() {
        ErrorCode::PermissionDenied => Code::CLUSTER_AUTHORIZATION_FAILED,
        ErrorCode::UserClaimed => Code::POLICY_VIOLATION,
        ErrorCode::UnknownUser => Code::RESOURCE_NOT_FOUND,
        ErrorCode::InvalidArgument => Code::INVALID_REQUEST,
        // Kafka returns it while its `metadata.version` is too low.
        ErrorCode::FeatureLevelTooLow => Code::UNSUPPORTED_VERSION,
        _ => codes::admin(e),
    };
    Refusal(code, e.to_string())
}

/// All stored users in order of name, for a request that needs `permission` on the cluster.
pub(super) async fn users(call: &Call, permission: Permission) -> Result<Vec<UserSpec>, Refusal> {
    call.broker.users().list_users_for(&call.ctx, permission).await.map_err(|e| refusal(&e))
}

/// Finds the users of principals. It holds the user of each stored identity.
pub(super) struct Directory(BTreeMap<Identity, UserName>);

impl Directory {
    /// Reads the users only if one of `principals` can be a certificate's subject.
    pub(super) async fn read(
        call: &Call,
        permission: Permission,
        principals: Vec<&str>,
    ) -> Result<Self, Refusal> {
        let mut owners = BTreeMap::new();
        if principals.iter().any(|text| text.contains('=')) {
            for UserSpec { name, identities, .. } in users(call, permission).await? {
                owners.extend(identities.into_iter().map(|identity| (identity, name.clone())));
            }
        }
        Ok(Self(owners))
    }

    /// The user of a principal, with an identity only if no user has that yet.
    pub(super) fn user_of(&self, text: &str) -> Result<Principal, String> {
        let principal = Principal::parse(text)?;
        if let Some(name) = principal.identity.as_ref().and_then(|identity| self.0.get(identity)) {
            return Ok(Principal { name: name.clone(), identity: None });
        }
        // A new user for the subject would take these certificates away from their grants and denials.
        match principal
            .common_name()
            .and_then(|common_name| self.0.get(&Identity::Certificate { common_name }))
        {
            Some(name) => Err(format!(
                "invalid principal {}: expected User:{name}, which has its common name",
                quoted(text)
            )),
            None => Ok(principal),
        }
    }
}
