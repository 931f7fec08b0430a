//! Asking the members of a ledger what they hold of it (1.6 step 7).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use tidemill_types::{BookieId, ClusterId, EntryId, LedgerRecord};

use crate::{
    BookieTable,
    core::repair::{Held, expected},
    transport::{GrpcTransport, Target, Transport},
};

/// The timeout for a bookie without a session, which is probably down and not just slow.
const TIMEOUT_WITHOUT_SESSION: Duration = Duration::from_secs(5);

/// Asks all members at once, and returns a lookup of their responses. A member with a session has `timeout` to respond.
pub async fn look(
    transport: &GrpcTransport,
    cluster: ClusterId,
    table: &BookieTable,
    record: &LedgerRecord,
    timeout: Duration,
) -> impl Fn(BookieId) -> Held + use<> {
    let members: BTreeSet<BookieId> =
        record.fragments.iter().flat_map(|f| f.ensemble.iter().copied()).collect();
    let asked = members.into_iter().filter_map(|b| {
        let info = table.get(b)?;
        let last = expected(record, b).last()?.last;
        let target =
            Target { cluster, bookie: b, incarnation: info.incarnation, endpoint: info.endpoint.clone() };
        let call = transport.ranges(target, record.id, EntryId::FIRST, last);
        let timeout = if info.live { timeout } else { TIMEOUT_WITHOUT_SESSION };
        Some(async move { (b, tokio::time::timeout(timeout, call).await.unwrap_or(Held::Unknown)) })
    });
    let answers: BTreeMap<BookieId, Held> = join_all(asked).await.into_iter().collect();
    move |bookie| answers.get(&bookie).cloned().unwrap_or(Held::Unknown)
}
