//! Tells a client and the log why a connection is refused: its certificate belongs to no user, or its user has too many
//! connections.

use std::{
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use tidemill_broker_core::{Broker, RequestContext, RequestError};
use tidemill_kafka_wire::{ApiKey, Code, DecodeError, Reader, RequestHeader, Wire, messages::*};
use tidemill_types::ErrorCode;

use crate::{dispatch::Reply, handlers::metadata::listed_broker};

/// Minimum time between two warnings of one listener. The audit log has the refusals in between.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// Whether an error of a login concerns a client that has proved who it is.
pub(crate) fn applies(error: &RequestError) -> bool {
    matches!(error.code(), ErrorCode::PermissionDenied | ErrorCode::QuotaExceeded)
}

/// Limits the warnings of a listener.
#[derive(Default)]
pub(crate) struct Warnings(Mutex<Option<Instant>>);

impl Warnings {
    /// Whether a warning may be written now.
    pub(crate) fn allow(&self) -> bool {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = last.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

/// The code of a failed `SaslAuthenticate`, or `None` if the connection is only closed.
///
/// Clients give up after `SASL_AUTHENTICATION_FAILED`. After another code or a lost connection, they connect again.
pub(crate) fn sasl_code(error: &RequestError) -> Option<Code> {
    match error.code() {
        ErrorCode::QuotaExceeded => Some(Code::THROTTLING_QUOTA_EXCEEDED),
        code if code.retryable() => None,
        _ => Some(Code::SASL_AUTHENTICATION_FAILED),
    }
}

/// The response to the first request of a client whose certificate was refused, if its API can say why.
pub(crate) async fn reply(
    broker: &Broker,
    ctx: &RequestContext,
    (header, mut body): (RequestHeader, Reader),
    refusal: &RequestError,
) -> Result<Option<Reply>, DecodeError> {
    let (is_denied, message) = (refusal.code() == ErrorCode::PermissionDenied, Some(refusal.to_string()));
    let reply = match header.api {
        ApiKey::FindCoordinator => {
            let request = FindCoordinatorRequest::read(&mut body)?;
            let error = match (is_denied, request.key_type) {
                // Consumers treat any other code as final.
                (false, _) => Code::COORDINATOR_NOT_AVAILABLE,
                (true, 1) => Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
                (true, _) => Code::GROUP_AUTHORIZATION_FAILED,
            };
            // Only the first key gets the text, which is many times longer than a key.
            let mut text = message.clone();
            let refused = |key| FoundCoordinator { key, error, message: text.take(), ..Default::default() };
            let coordinators = request.keys.into_iter().map(refused).collect();
            let response = FindCoordinatorResponse {
                error,
                message,
                broker: -1,
                port: -1,
                coordinators,
                ..Default::default()
            };
            Reply::new(&header, &response)
        }
        ApiKey::DescribeCluster => {
            let error =
                if is_denied { Code::CLUSTER_AUTHORIZATION_FAILED } else { Code::THROTTLING_QUOTA_EXCEEDED };
            Reply::new(&header, &DescribeClusterResponse { error, message, ..Default::default() })
        }
        // For a quota these get no response: an error would make the client give up, or forget the leaders that it knows.
        ApiKey::InitProducerId if is_denied => {
            let error = Code::CLUSTER_AUTHORIZATION_FAILED;
            Reply::new(&header, &InitProducerIdResponse { error, ..Default::default() })
        }
        ApiKey::Metadata if is_denied => {
            let denied = |MetadataTopicRef { id, name }| MetadataTopic {
                error: Code::TOPIC_AUTHORIZATION_FAILED,
                name: Some(name.unwrap_or_default()),
                id,
                ..Default::default()
            };
            let topics = MetadataRequest::read(&mut body)?.topics.into_iter().flatten().map(denied).collect();
            // The Java client ignores a response without brokers.
            let brokers =
                broker.listeners().listener_addresses(ctx).await.iter().map(listed_broker).collect();
            Reply::new(&header, &MetadataResponse { brokers, topics, ..Default::default() })
        }
        _ => return Ok(None),
    };
    Ok(Some(reply))
}
