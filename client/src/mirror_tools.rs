//! Comparing a mirror with its source, and reverting to the source.

use futures::{StreamExt, stream::BoxStream};
use tidemill_proto::v1;
use tonic::Streaming;

use crate::{Client, ClientError, call::Reply};

/// The reports of a comparison or a revert. The last one has the outcome. Dropping the stream stops the work.
pub type MirrorEvents = BoxStream<'static, Result<v1::MirrorToolEvent, ClientError>>;

fn events(what: String, stream: Streaming<v1::MirrorToolEvent>) -> MirrorEvents {
    stream.map(move |item| item.map_err(|status| ClientError::from_status(&what, &status))).boxed()
}

impl Client {
    /// Compares a mirror's records and offsets with its source. The client's timeout applies only to the start.
    pub fn compare_mirror(&self, request: v1::CompareMirrorRequest) -> Reply<'_, MirrorEvents> {
        let what = format!("compare mirror {}", request.name);
        let stream = self.call_any(what.clone(), move |call| {
            let request = request.clone();
            async move { call.mirror_tools().compare_mirror(request).await }
        });
        Box::pin(async move { Ok(events(what, stream.await?)) })
    }

    /// Makes promoted topics read-only, and writes their new records and the groups' positions to the source. If the stream
    /// fails, call it again: it continues without duplicates.
    pub fn revert_mirror(&self, request: v1::RevertMirrorRequest) -> Reply<'_, MirrorEvents> {
        let what = format!("revert mirror {}", request.name);
        let stream = self.call_any(what.clone(), move |call| {
            let request = request.clone();
            async move { call.mirror_tools().revert_mirror(request).await }
        });
        Box::pin(async move { Ok(events(what, stream.await?)) })
    }
}
