//! The records, and commands that go wrong.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tidemill_ledger::{BookieInfo, BookieTable, LedgerMeta, MetaError};
use tidemill_sim::model::meta::{self, MetaRules};
use tidemill_types::{
    LedgerId, LedgerRecord, Version,
    meta::{Command, Rejection, Reply},
};
use tokio::sync::{Notify, watch};

/// What goes wrong with the next command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Applied, the answer is lost.
    AppliedUnheard,
    /// Not applied now; nobody knows.
    Lost,
    /// Not sent.
    Unavailable,
    /// A repair touches the record first.
    VersionMoves,
}

pub(crate) struct FakeMeta {
    pub(super) table: watch::Sender<Arc<BookieTable>>,
    pub(super) records: Mutex<HashMap<LedgerId, LedgerRecord>>,
    pub(super) faults: Mutex<VecDeque<Fault>>,
    pub(crate) commands: Mutex<Vec<Command>>,
    /// While set, commands wait.
    pub(super) gate: watch::Sender<bool>,
    pub(super) arrived: Notify,
}

impl FakeMeta {
    pub(crate) fn fault(&self, f: Fault) {
        self.faults.lock().push_back(f);
    }

    pub(crate) fn hold_commands(&self, hold: bool) {
        self.gate.send_replace(hold);
    }

    /// A command came in, since the last time this was asked.
    pub(crate) async fn command_arrived(&self) {
        self.arrived.notified().await;
    }

    pub(crate) fn record(&self, l: LedgerId) -> LedgerRecord {
        self.records.lock()[&l].clone()
    }

    pub(crate) fn remove(&self, l: LedgerId) {
        self.records.lock().remove(&l);
    }

    pub(crate) fn edit_table(&self, f: impl FnOnce(&mut Vec<BookieInfo>)) {
        self.table.send_modify(|t| {
            let mut v: Vec<BookieInfo> = t.iter().cloned().collect();
            f(&mut v);
            *t = Arc::new(v.into_iter().collect());
        });
    }

    fn apply(&self, c: &Command) -> Result<Reply, Rejection> {
        let mut records = self.records.lock();
        let id = match c {
            Command::ChangeEnsemble(c) => c.ledger,
            Command::StartRecovery { ledger, .. } => *ledger,
            Command::Close { close, .. } => close.ledger,
            other => panic!("not used here: {other:?}"),
        };
        let r = records.get_mut(&id).ok_or(Rejection::NotFound { what: format!("ledger {id}") })?;
        match c {
            Command::ChangeEnsemble(c) => meta::change(r, c, meta::MetaRules::default())?,
            Command::StartRecovery { version, .. } => meta::start_recovery(r, *version)?,
            Command::Close { close, epoch } => meta::close(r, close, epoch.is_some(), MetaRules::default())?,
            _ => {}
        }
        Ok(Reply::Ledger(r.clone()))
    }
}

impl LedgerMeta for FakeMeta {
    fn bookies(&self) -> watch::Receiver<Arc<BookieTable>> {
        self.table.subscribe()
    }

    fn ledger(&self, ledger: LedgerId) -> BoxFuture<'_, Result<Option<LedgerRecord>, MetaError>> {
        async move { Ok(self.records.lock().get(&ledger).cloned()) }.boxed()
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Result<Reply, Rejection>, MetaError>> {
        async move {
            self.commands.lock().push(command.clone());
            self.arrived.notify_one();
            let _ = self.gate.subscribe().wait_for(|held| !held).await;
            let fault = self.faults.lock().pop_front();
            match fault {
                None => Ok(self.apply(&command)),
                Some(Fault::AppliedUnheard) => {
                    let _ = self.apply(&command);
                    Err(MetaError::OutcomeUnknown)
                }
                Some(Fault::Lost) => Err(MetaError::OutcomeUnknown),
                Some(Fault::Unavailable) => Err(MetaError::Unavailable("no leader".to_owned())),
                Some(Fault::VersionMoves) => {
                    for r in self.records.lock().values_mut() {
                        r.version = Version(r.version.0 + 1);
                    }
                    Ok(self.apply(&command))
                }
            }
        }
        .boxed()
    }
}
