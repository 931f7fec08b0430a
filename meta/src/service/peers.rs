//! Asking other members.

use std::time::Duration;

use tidemill_meta_client::forwarding::FORWARD;
use tidemill_metadata::{codec::MAX_RESULT_LEN, encode_query};
use tidemill_proto::meta::{
    ReadRequest, StatusRequest, StatusResponse, meta_client::MetaClient, read_response::Outcome,
};
use tidemill_types::meta::Query;
use tonic::{Request, metadata::MetadataValue, transport::Channel};

use crate::{node::Node, server::MESSAGE_EXTRA};

/// One question to one member.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A read through a follower. It must end well within the keeper's grace period.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn stub(node: &Node, address: &str) -> Result<MetaClient<Channel>, String> {
    Ok(MetaClient::new(node.book.channel(address)?).max_decoding_message_size(MAX_RESULT_LEN + MESSAGE_EXTRA))
}

/// Asks the member at `address` to forward a read to the leader.
pub(crate) async fn read_through(node: &Node, address: String) -> Result<(), String> {
    let query = encode_query(&Query::Cluster).map_err(|e| e.to_string())?;
    let mut request = Request::new(ReadRequest { cluster: node.cluster.bytes(), query });
    request.metadata_mut().insert(FORWARD, MetadataValue::from_static("1"));
    let mut stub = stub(node, &address)?;
    match tokio::time::timeout(READ_TIMEOUT, stub.read(request)).await {
        Ok(Ok(response)) if matches!(response.get_ref().outcome, Some(Outcome::Answer(_))) => Ok(()),
        Ok(Ok(_)) => Err(format!("{address} did not forward the request")),
        Ok(Err(status)) => Err(format!("{address}: {}", status.message())),
        Err(_) => Err(format!("{address}: no response within {READ_TIMEOUT:?}")),
    }
}

pub(crate) async fn status_of(node: &Node, address: &str) -> Result<StatusResponse, String> {
    let mut stub = stub(node, address)?;
    match tokio::time::timeout(TIMEOUT, stub.status(StatusRequest {})).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => {
            node.book.failed(address);
            Err(format!("{address}: {}", status.message()))
        }
        Err(_) => Err(format!("{address}: no response within {TIMEOUT:?}")),
    }
}
