//! Reads on their own connection.

use tidemill_proto::{
    bookie::{ReadRequest, ReadResponse, ReadResult},
    direct,
};
use tidemill_types::EntryId;
use tonic::{Request, transport::Channel};

use super::{MAX_MESSAGE, Target, codes, identity};
use crate::{
    core::ReadAnswer,
    transport::{ReadItem, ReadSpec},
};

const READ: &str = "/tidemill.bookie.v1.BookieData/Read";

pub(super) async fn read(channel: Channel, target: Target, spec: ReadSpec) -> Vec<ReadItem> {
    let request = ReadRequest {
        identity: Some(identity(&target)),
        ledger: spec.ledger.0,
        first: spec.first.0,
        last: spec.last.0,
        max_bytes: spec.max_bytes,
        header_only: spec.header_only,
        fence: spec.fence,
    };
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
        let next = out.last().map_or(spec.first, |(e, _): &ReadItem| e.next());
        out.push((next, ReadAnswer::Unknown(why)));
    }
    out
}

/// What an answer to a read says of one entry.
#[must_use]
pub fn read_item(r: ReadResult) -> ReadItem {
    (EntryId(r.entry), codes::read(codes::code(r.code), r.bytes))
}
