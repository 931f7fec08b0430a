//! What the requests for ACLs, quotas and SCRAM credentials share.

use tidemill_broker_core::{RequestError, api::UserSpec};
use tidemill_kafka_wire::Code;
use tidemill_types::ErrorCode;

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

/// All stored users, in order of name.
pub(super) async fn users(call: &Call) -> Result<Vec<UserSpec>, Refusal> {
    let mut users = Vec::<UserSpec>::new();
    loop {
        let after = users.last().map(|user| user.name.clone());
        let (page, more) = call.broker.users().list_users(&call.ctx, after).await.map_err(|e| refusal(&e))?;
        users.extend(page.into_iter().map(|user| user.spec));
        if !more {
            return Ok(users);
        }
    }
}
