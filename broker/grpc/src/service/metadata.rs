//! `Metadata`: which topics exist and which brokers serve them.

use tidemill_broker_core::BrokerSlot;
use tidemill_proto::v1::{self, metadata_server::Metadata};
use tidemill_types::TopicName;
use tonic::Request;

use super::dispatch::{Reply, listed};
use crate::{
    context,
    convert::{error::status, topic},
};

/// The service.
pub(crate) struct MetadataService(pub(crate) BrokerSlot);

#[tonic::async_trait]
impl Metadata for MetadataService {
    async fn describe(&self, request: Request<v1::DescribeRequest>) -> Reply<v1::DescribeResponse> {
        let (ctx, broker, r) = (context::of(&request)?, self.0.get().map_err(status)?, request.into_inner());
        let bytes = broker.metadata().description_bytes(r.topics.iter().map(String::as_str));
        listed(broker, &ctx, bytes, async {
            // Before the lookup, because a rebuild may end in between. Clients connect by describing an internal name.
            let rebuilt = if r.topics.iter().all(|name| TopicName::is_internal_name(name)) {
                Ok(())
            } else {
                Box::pin(broker.metadata().check_rebuilt(&ctx)).await
            };
            let found = broker.admin().describe(&ctx, r.topics)?;
            if !found.unknown.is_empty() {
                rebuilt?;
            }
            Ok(v1::DescribeResponse {
                cluster: found.cluster.to_string(),
                topics: found.topics.into_iter().map(topic::to_proto).collect(),
                brokers: found.brokers.iter().map(topic::broker).collect(),
                version: env!("CARGO_PKG_VERSION").to_owned(),
                unknown: found.unknown,
                zone: found.zone,
            })
        })
        .await
        .map_err(status)
    }
}
