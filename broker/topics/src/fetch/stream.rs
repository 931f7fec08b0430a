//! A fetch stream: records as they arrive, limited by the client's credit.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, future::BoxFuture, stream::BoxStream};
use tidemill_broker_base::{
    access::{Patience, RequestContext},
    api::{FetchRequest, FetchResponse, FetchStreamRequest, FetchStreamResponse, FetchedPartition, Record},
    deadline::Deadline,
    error::RequestError,
    limits,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::Reads;

type Requests = BoxStream<'static, Result<FetchStreamRequest, RequestError>>;
type Responses = mpsc::Sender<Result<FetchStreamResponse, RequestError>>;

impl Reads {
    /// Serves a fetch stream until the result is dropped or the broker stops. After `requests` ends, it continues until the
    /// credit is used up. An error in `requests` ends the stream with that error.
    pub fn fetch_stream(
        self: &Arc<Self>,
        ctx: &RequestContext,
        requests: Requests,
    ) -> ReceiverStream<Result<FetchStreamResponse, RequestError>> {
        // The next response is read only after the transport has taken the previous one.
        let (tx, rx) = mpsc::channel(1);
        let (reads, ctx) = (self.clone(), ctx.with_deadline(Deadline::NONE));
        tokio::spawn(async move {
            if let Err(error) = serve(&reads, &ctx, requests, &tx).await {
                let _gone = tx.send(Err(error)).await;
            }
        });
        ReceiverStream::new(rx)
    }
}

async fn serve(
    reads: &Reads,
    ctx: &RequestContext,
    mut requests: Requests,
    tx: &Responses,
) -> Result<(), RequestError> {
    let mut cursor = Cursor::default();
    let mut in_progress: Option<BoxFuture<'_, Result<FetchResponse, RequestError>>> = None;
    let mut more = true;
    loop {
        if in_progress.is_none()
            && let Some(request) = cursor.next_fetch()
        {
            in_progress = Some(Box::pin(reads.fetch_paced(ctx, request, Patience::Unlimited)));
        }
        if in_progress.is_none() && !more {
            return Ok(());
        }
        let fetched = async {
            match &mut in_progress {
                Some(fetch) => fetch.await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = reads.node.stopping().cancelled() => return Err(RequestError::stopping()),
            () = tx.closed() => return Ok(()),
            request = requests.next(), if more => match request {
                Some(request) => {
                    if cursor.apply(request?)? {
                        in_progress = None;
                    }
                }
                None => more = false,
            },
            fetched = fetched => {
                in_progress = None;
                if let Some(response) = cursor.advance(fetched?)
                    && tx.send(Ok(response)).await.is_err()
                {
                    return Ok(());
                }
            }
        }
    }
}

/// What the stream reads, and how far it has come.
#[derive(Default)]
struct Cursor {
    /// The number of the current `fetch`.
    number: u64,
    fetch: FetchRequest,
    credit: u64,
}

impl Cursor {
    /// Returns true if the request replaces what is read.
    fn apply(&mut self, request: FetchStreamRequest) -> Result<bool, RequestError> {
        self.credit = self.credit.saturating_add(request.credit_bytes);
        let Some(fetch) = request.fetch else {
            return match self.number {
                0 => Err(RequestError::missing("fetch", "the partitions to read, in the first request")),
                _ => Ok(false),
            };
        };
        self.number += 1;
        self.fetch = fetch;
        Ok(true)
    }

    /// The next fetch, if there is something to read and credit for it.
    fn next_fetch(&self) -> Option<FetchRequest> {
        if self.credit == 0 || self.fetch.partitions.is_empty() {
            return None;
        }
        let mut request = self.fetch.clone();
        let most = if request.max_bytes == 0 { limits::DEFAULT_FETCH_BYTES } else { request.max_bytes };
        request.max_bytes = most.min(u32::try_from(self.credit).unwrap_or(u32::MAX));
        request.max_wait_ms = limits::MAX_FETCH_WAIT_MS;
        Some(request)
    }

    /// Moves past what was found, and returns a response unless it would be empty.
    fn advance(&mut self, response: FetchResponse) -> Option<FetchStreamResponse> {
        let FetchResponse { mut partitions, charge } = response;
        // Results are in the order of the request.
        let mut found = partitions.iter();
        let mut moved = Vec::with_capacity(partitions.len());
        self.fetch.partitions.retain_mut(|requested| {
            let Some(p) = found.next() else { return true };
            moved.push(p.next_offset > requested.offset);
            requested.offset = p.next_offset;
            p.error.is_none()
        });
        // The client must also learn that markers and aborted batches were skipped, or it never reaches the end offset.
        let mut moved = moved.into_iter();
        partitions.retain(|p| {
            moved.next() == Some(true)
                || p.error.is_some()
                || p.gap.is_some()
                || !p.batches.is_empty()
                || !p.records.is_empty()
        });
        let bytes: usize = partitions.iter().map(size).sum();
        self.credit = self.credit.saturating_sub(bytes as u64);
        (!partitions.is_empty()).then_some(FetchStreamResponse { fetch: self.number, partitions, charge })
    }
}

/// The bytes that count against the credit.
fn size(p: &FetchedPartition) -> usize {
    let batches: usize = p.batches.iter().map(|b| b.bytes.len()).sum();
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = |r: &Record| r.headers.iter().map(|h| h.key.len() + len(&h.value)).sum::<usize>();
    batches + p.records.iter().map(|(_, r)| len(&r.key) + len(&r.value) + headers(r)).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::api::FetchPartition;
    use tidemill_partition_log::StoredBatch;
    use tidemill_types::Offset;

    use super::*;

    fn request(offsets: &[i64]) -> FetchStreamRequest {
        let partition = |(partition, offset): (u32, &i64)| FetchPartition {
            topic: "t".into(),
            partition,
            offset: Offset(*offset),
            ..FetchPartition::default()
        };
        let partitions = (0..).zip(offsets).map(partition).collect();
        FetchStreamRequest {
            fetch: Some(FetchRequest { partitions, ..FetchRequest::default() }),
            credit_bytes: 10,
        }
    }

    fn found(partition: u32, next_offset: i64, bytes: usize) -> FetchedPartition {
        let batch = StoredBatch { base_offset: Offset(0), append_time_ms: 0, bytes: vec![0; bytes].into() };
        let batches = if bytes > 0 { vec![batch] } else { vec![] };
        FetchedPartition {
            partition,
            next_offset: Offset(next_offset),
            batches,
            ..FetchedPartition::default()
        }
    }

    #[test]
    fn it_reads_on_behind_what_was_found_and_pays_for_it() {
        let mut c = Cursor::default();
        assert!(c.apply(FetchStreamRequest::default()).is_err(), "nothing to read");
        assert!(c.apply(request(&[5, 6, 7])).unwrap());
        let failed = FetchedPartition { error: Some(RequestError::deadline()), ..found(1, 6, 0) };
        let response = c
            .advance(FetchResponse {
                partitions: vec![found(0, 9, 4), failed, found(2, 7, 0)],
                ..FetchResponse::default()
            })
            .unwrap();
        assert_eq!(response.fetch, 1);
        assert_eq!(response.partitions.iter().map(|p| p.partition).collect::<Vec<_>>(), [0, 1]);
        let positions =
            |c: &Cursor| c.fetch.partitions.iter().map(|p| (p.partition, p.offset.0)).collect::<Vec<_>>();
        assert_eq!((positions(&c), c.credit), (vec![(0, 9), (2, 7)], 6));
        // A batch is sent whole, whatever credit is left.
        assert!(
            c.advance(FetchResponse {
                partitions: vec![found(0, 10, 99), found(2, 7, 0)],
                ..FetchResponse::default()
            })
            .is_some()
        );
        assert_eq!(c.credit, 0);
        assert!(
            c.advance(FetchResponse {
                partitions: vec![found(0, 10, 0), found(2, 7, 0)],
                ..FetchResponse::default()
            })
            .is_none()
        );
        // More credit keeps the positions; a new fetch replaces them.
        assert!(!c.apply(FetchStreamRequest { fetch: None, credit_bytes: 3 }).unwrap());
        assert_eq!((positions(&c), c.credit), (vec![(0, 10), (2, 7)], 3));
        assert!(c.apply(request(&[1])).unwrap());
        assert_eq!((positions(&c), c.credit, c.number), (vec![(0, 1)], 13, 2));
    }
}
