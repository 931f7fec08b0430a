//! Reads on their own connection.

use tidemill_proto::{
    bookie::{ReadManyRequest, ReadManyResponse, ReadRequest, ReadResponse, ReadResult},
    direct,
};
use tidemill_types::EntryId;
use tokio::sync::oneshot::Sender;
use tonic::{Request, Status, transport::Channel};

use super::{MAX_MESSAGE, Target, codes, crowd::Question, identity};
use crate::{
    core::ReadAnswer,
    transport::{ReadItem, ReadSpec},
};

const READ: &str = "/tidemill.bookie.v1.BookieData/Read";
const READ_MANY: &str = "/tidemill.bookie.v1.BookieData/ReadMany";
/// A bookie refuses a request for more entries than this, however few bytes it asks for.
const MAX_ENTRIES: i64 = 100_000;

/// Shortens a range that is too long. Callers continue after the last entry that they get, as they do at the byte limit.
pub(super) fn request(target: &Target, spec: ReadSpec) -> ReadRequest {
    ReadRequest {
        identity: Some(identity(target)),
        ledger: spec.ledger.0,
        first: spec.first.0,
        last: spec.last.0.min(spec.first.0.saturating_add(MAX_ENTRIES - 1)),
        max_bytes: spec.max_bytes,
        header_only: spec.header_only,
        fence: spec.fence,
    }
}

impl Question for ReadRequest {
    type Answer = Vec<ReadItem>;

    fn alone(self, channel: Channel) -> impl Future<Output = Self::Answer> + Send {
        read(channel, self)
    }

    async fn together(reads: Vec<Self>, answers: Vec<Sender<Self::Answer>>, channel: Channel) {
        if let Err(status) = read_many(channel, reads, answers).await {
            tracing::debug!(%status, "continuing with one request per read");
        }
    }
}

async fn read_many(
    channel: Channel,
    reads: Vec<ReadRequest>,
    answers: Vec<Sender<Vec<ReadItem>>>,
) -> Result<(), Status> {
    let mut open: Vec<_> = answers.into_iter().map(|tx| Some((tx, Vec::new()))).collect();
    let request = Request::new(ReadManyRequest { reads });
    let mut stream = direct::ask::<_, ReadManyResponse>(channel, READ_MANY, request, MAX_MESSAGE).await?;
    while let Some(message) = stream.message().await? {
        for part in message.parts {
            let Some(slot) = open.get_mut(part.read as usize) else { continue };
            // Nothing is kept for who has given up.
            let Some((tx, mut items)) = slot.take().filter(|(tx, _)| !tx.is_closed()) else { continue };
            items.extend(part.results.into_iter().map(read_item));
            if part.last {
                let _gone = tx.send(items);
            } else {
                *slot = Some((tx, items));
            }
        }
    }
    Ok(())
}

async fn read(channel: Channel, request: ReadRequest) -> Vec<ReadItem> {
    let first = EntryId(request.first);
    let mut out = Vec::new();
    let failed = match direct::ask::<_, ReadResponse>(channel, READ, Request::new(request), MAX_MESSAGE).await
    {
        Err(s) => Some(codes::status(&s)),
        Ok(mut stream) => loop {
            match stream.message().await {
                Ok(Some(m)) => out.extend(m.results.into_iter().map(read_item)),
                Ok(None) => break None,
                Err(s) => break Some(codes::status(&s)),
            }
        },
    };
    if let Some(why) = failed {
        let next = out.last().map_or(first, |(e, _): &ReadItem| e.next());
        out.push((next, ReadAnswer::Unknown(why)));
    }
    out
}

/// What an answer to a read says of one entry.
#[must_use]
pub fn read_item(r: ReadResult) -> ReadItem {
    (EntryId(r.entry), codes::read(codes::code(r.code), r.bytes))
}

#[cfg(test)]
mod tests {
    use tidemill_types::{ClusterId, Endpoint, Incarnation, LedgerId, MemberId};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_request_covers_at_most_as_many_entries_as_a_bookie_accepts() {
        let target = Target {
            cluster: ClusterId(Uuid::nil()),
            bookie: MemberId(Uuid::nil()),
            incarnation: Incarnation(1),
            endpoint: Endpoint { host: "bookie".to_owned(), port: 1 },
        };
        let last = |first, last| {
            let (ledger, first, last) = (LedgerId(1), EntryId(first), EntryId(last));
            let spec = ReadSpec {
                ledger,
                first,
                last,
                max_bytes: 1,
                header_only: false,
                fence: false,
                blocks: false,
            };
            request(&target, spec).last
        };
        assert_eq!([last(0, 99_999), last(0, 100_000), last(7, 1_000_000)], [99_999, 99_999, 100_006]);
        assert_eq!([last(7, 7), last(i64::MAX - 1, i64::MAX)], [7, i64::MAX]);
    }
}
