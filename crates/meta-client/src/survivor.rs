//! Exports the state of one member, which needs no majority.

use futures::future::BoxFuture;
use tidemill_proto::{convert::code_of, meta::ExportRequest};
use tidemill_types::ErrorCode;
use tokio::time::timeout;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::{
    MetaClient, MetaError,
    backup::{Export, STALL_TIMEOUT},
};

/// The gRPC header with which `Export` asks for the member's own state.
pub const EXPORT_MEMBER: &str = "tidemill-export-member";
const INCLUDED: &str = "tidemill-unconfirmed-included";
const OMITTED: &str = "tidemill-unconfirmed-omitted";

/// The changes in a member's log that it does not know to be committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unconfirmed {
    /// Changes of users, which its backup has.
    pub included: u64,
    /// Other changes, which its backup lacks.
    pub omitted: u64,
}

impl Unconfirmed {
    /// Adds the numbers to the headers of a response.
    pub fn write_to(self, headers: &mut MetadataMap) {
        headers.insert(INCLUDED, self.included.into());
        headers.insert(OMITTED, self.omitted.into());
    }

    fn read_from(headers: &MetadataMap) -> Option<Self> {
        let number = |key: &str| headers.get(key)?.to_str().ok()?.parse::<u64>().ok();
        Some(Self { included: number(INCLUDED)?, omitted: number(OMITTED)? })
    }
}

impl MetaClient {
    /// Downloads a backup from the member at `address`, which may lag behind the quorum. It is tried once.
    ///
    /// # Errors
    /// [`MetaError::Unavailable`] if the member does not respond, and [`MetaError::Refused`] if it is empty or too old for this.
    pub fn export_member<'a>(
        &'a self,
        address: &'a str,
    ) -> BoxFuture<'a, Result<(Export, Unconfirmed), MetaError>> {
        Box::pin(async move {
            let mut stub =
                self.inner.quorum.stub_of_any_quorum(address).await.map_err(MetaError::unavailable)?;
            let mut request = tonic::Request::new(ExportRequest { cluster: self.inner.cluster_bytes() });
            request.metadata_mut().insert(EXPORT_MEMBER, MetadataValue::from_static("1"));
            let response = timeout(STALL_TIMEOUT, stub.export(request))
                .await
                .map_err(|_| MetaError::unavailable(format!("{address}: the export timed out")))?
                .map_err(|status| {
                    let why = format!("{address}: {}", status.message());
                    match code_of(&status) {
                        Some((code, _)) => MetaError::Refused { code, why },
                        None => MetaError::Unavailable { why },
                    }
                })?;
            let unconfirmed = Unconfirmed::read_from(response.metadata());
            let export =
                self.receive_export(address, response.into_inner()).await.map_err(MetaError::unavailable)?;
            export.zip(unconfirmed).ok_or_else(|| MetaError::Refused {
                code: ErrorCode::Conflict,
                why: format!("{address} runs a version that cannot export without the quorum"),
            })
        })
    }
}
