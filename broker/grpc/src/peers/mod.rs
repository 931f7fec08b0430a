//! Requests to other brokers, over their gRPC services. This module routes them and judges their failures.

mod operations;
mod payload;

use std::{
    error::Error,
    sync::{Arc, OnceLock},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use tidemill_broker_core::{Probe, RequestContext, RequestError};
use tidemill_types::ErrorCode;
use tonic::{
    Request, Response, Status,
    metadata::{AsciiMetadataValue, MetadataMap, MetadataValue},
    transport::Channel,
};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::{
    context::{CREDENTIAL, FORWARDED, PERSON, PRINCIPAL, QUALIFIED_PRINCIPAL},
    convert::error,
    relay::{RELAY_TO, RELAYED},
    routes::{Channels, Route, Routes, unreachable},
};

/// The largest response of another broker, in bytes.
const MAX_RESPONSE: usize = 64 << 20;

/// Sends requests to other brokers, directly or through a relay.
#[derive(Default)]
pub(crate) struct GrpcPeers {
    channels: Channels,
    /// A probe must not wait behind records.
    probe_channels: Channels,
    routes: Routes,
    cluster: OnceLock<AsciiMetadataValue>,
}

fn outcome_unknown(address: &str, why: &str) -> RequestError {
    RequestError::new(ErrorCode::OutcomeUnknown, unreachable(address, why).to_string())
}

/// The other broker's own error, or a transport failure.
fn failure(address: &str, status: &Status) -> RequestError {
    error::from_status(status).unwrap_or_else(|| unreachable(address, status.message()))
}

/// After a transport failure the request may have arrived, so the status must not look like a refusal.
fn in_doubt(address: &str, status: Status) -> Status {
    if error::from_status(&status).is_some() {
        return status;
    }
    let mut unknown = error::status(outcome_unknown(address, status.message()));
    // The source tells it from an unknown outcome that the other broker has reported.
    unknown.set_source(Arc::new(status));
    unknown
}

impl GrpcPeers {
    /// The metadata of a request for `address`, which marks it as forwarded.
    fn metadata(
        &self,
        ctx: &RequestContext,
        address: &str,
        is_relayed: bool,
    ) -> Result<MetadataMap, RequestError> {
        let mut metadata = MetadataMap::new();
        metadata.insert(FORWARDED, MetadataValue::from_static("1"));
        metadata.insert(PRINCIPAL, ctx.principal().name().parse().map_err(|e| unreachable(address, e))?);
        if let Some(name) = ctx.principal().qualified_name() {
            metadata.insert(QUALIFIED_PRINCIPAL, MetadataValue::from_static(name));
        }
        if let Some(credential) = ctx.principal().credential() {
            let person = credential.person.as_ref().map(|person| (PERSON, person));
            for (key, text) in std::iter::once((CREDENTIAL, &credential.id)).chain(person) {
                metadata
                    .insert(key, BASE64_STANDARD.encode(text).parse().map_err(|e| unreachable(address, e))?);
            }
        }
        if let Some(cluster) = self.cluster.get() {
            metadata.insert(tidemill_proto::CLUSTER_ID, cluster.clone());
        }
        if is_relayed {
            metadata.insert(RELAY_TO, address.parse().map_err(|e| unreachable(address, e))?);
        }
        Ok(metadata)
    }

    /// Sends one unary request, marked as forwarded.
    async fn call<Q, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        ctx: &RequestContext,
        address: &str,
        message: Q,
        send: impl FnOnce(Channel, Request<Q>) -> F,
    ) -> Result<R, RequestError> {
        let Route { relay, abandoned } = self.routes.get(address);
        let mut request = Request::new(message);
        *request.metadata_mut() = self.metadata(ctx, address, relay.is_some())?;
        let channel = self.channels.get(relay.as_deref().unwrap_or(address))?;
        match abandoned.run_until_cancelled(ctx.deadline.bound(send(Channel::clone(&channel), request))).await
        {
            Some(Ok(response)) => {
                response.map(Response::into_inner).map_err(|status| self.failed(address, &status))
            }
            Some(Err(_)) => Err(RequestError::deadline_unknown()),
            None => Err(outcome_unknown(address, "the connection was given up")),
        }
    }

    fn failed(&self, address: &str, status: &Status) -> RequestError {
        if status.source().is_some() || error::from_status(status).is_none() {
            self.routes.note_failure(address);
        }
        let error = failure(address, status);
        if error.code() != ErrorCode::WrongCluster {
            return error;
        }
        self.channels.forget(address);
        unreachable(address, error)
    }

    /// Sends a health check, which a broker serves in any state.
    async fn send_probe(
        &self,
        ctx: &RequestContext,
        address: &str,
        relay: Option<&str>,
    ) -> Result<Probe, RequestError> {
        let mut request = Request::new(HealthCheckRequest::default());
        *request.metadata_mut() = self.metadata(ctx, address, relay.is_some())?;
        let first_hop = relay.unwrap_or(address);
        let mut client = HealthClient::new(Arc::unwrap_or_clone(self.probe_channels.get(first_hop)?));
        let Ok(response) = ctx.deadline.bound(client.check(request)).await else { return Ok(Probe::Late) };
        match response {
            Ok(response) if relay.is_none() || response.metadata().contains_key(RELAYED) => {
                Ok(Probe::Reached)
            }
            Ok(_) => Ok(Probe::Inconclusive),
            Err(status) => {
                let refusal =
                    error::from_status(&status).ok_or_else(|| unreachable(address, status.message()))?;
                if refusal.code() == ErrorCode::WrongCluster {
                    self.probe_channels.forget(first_hop);
                }
                Ok(Probe::Inconclusive)
            }
        }
    }
}
