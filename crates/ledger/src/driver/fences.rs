//! `FenceMany`: fences of many ledgers to one bookie share calls.

use std::sync::Arc;

use tidemill_types::{BookieId, LedgerId};
use tokio::sync::oneshot;

use super::shared::Shared;
use crate::{
    core::{FenceAnswer, Unknown},
    gather::{Gather, MAX_CALL},
};

type Waiting = (LedgerId, oneshot::Sender<FenceAnswer>);

/// Fences that wait for their call.
#[derive(Default)]
pub(crate) struct Fences {
    waiting: Gather<BookieId, Waiting>,
}

impl Fences {
    /// Fences one ledger at one bookie.
    pub(crate) async fn fence(shared: &Arc<Shared>, bookie: BookieId, ledger: LedgerId) -> FenceAnswer {
        let (tx, rx) = oneshot::channel();
        let own = shared.clone();
        shared.fences.waiting.join(bookie, (ledger, tx), move |list| send(own, bookie, list));
        rx.await.unwrap_or(FenceAnswer::Unknown(Unknown::Closed))
    }
}

async fn send(shared: Arc<Shared>, bookie: BookieId, mut list: Vec<Waiting>) {
    let Some(target) = shared.target(bookie) else { return };
    while !list.is_empty() {
        let rest = list.split_off(list.len().min(MAX_CALL));
        let ledgers = list.iter().map(|(l, _)| *l).collect();
        let call = shared.transport.fence(target.clone(), ledgers);
        let answers = shared.synced_response(bookie, call).await;
        for (n, (_, tx)) in list.into_iter().enumerate() {
            let answer = match &answers {
                Some(a) => a.get(n).copied().unwrap_or(FenceAnswer::Unknown(Unknown::Refused)),
                None => FenceAnswer::Unknown(Unknown::TimedOut),
            };
            let _ = tx.send(answer);
        }
        list = rest;
    }
}
