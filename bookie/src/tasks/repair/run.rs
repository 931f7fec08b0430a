//! One repair: the core's wishes carried out one after another, in small pieces.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use tidemill_ledger::{
    BookieTable, Locality,
    core::{
        MetaOutcome, ReadAnswer,
        repair::{Abort, Input, Output, RepairCore, RepairRules, may_replace_read_only, replaced_by},
    },
    look,
    transport::GrpcTransport,
};
use tidemill_meta_client::{MetaClient, MetaError};
use tidemill_types::{
    BookieId, Entry, EntryId, LedgerId, LedgerRecord,
    meta::{Answer, Command, FinishRepair, Query, Rejection, Reply},
};
use tokio::time::Instant;

use super::{
    local,
    moves::{Purpose, RECHECK},
    remote::{self, Said},
    timeouts::Timeouts,
    turns::Turns,
};
use crate::shared::{Core, Serving};

/// Entries under way at once. Bytes are bounded by the reads: one call's worth.
const WINDOW: usize = 4_096;
/// Pause before a quorum that did not answer is asked again.
const PAUSE: Duration = Duration::from_millis(500);
/// The end of a given-up repair is told so many times; the auditor ends it otherwise.
const TELL_TRIES: u32 = 5;
/// How long the members may take to list their entries. It matches the auditor's longest timeout, or the auditor would keep starting
/// a repair that cannot find its job.
const LOOK_TIMEOUT: Duration = Duration::from_secs(80);

/// What repairs share.
pub(super) struct Worker {
    pub(super) core: Arc<Core>,
    pub(super) client: MetaClient,
    pub(super) serving: Arc<Serving>,
    pub(super) transport: GrpcTransport,
    pub(super) turns: Turns,
    pub(super) timeouts: Timeouts,
}

/// What the core wants and has not got yet.
#[derive(Default)]
struct Wishes {
    record: bool,
    list: bool,
    reads: VecDeque<(BookieId, EntryId)>,
    writes: Vec<Entry>,
    finish: Option<FinishRepair>,
}

impl Worker {
    /// Runs until the repair is over, or dropped. True: it was finished.
    pub(super) async fn repair(&self, ledger: LedgerId) -> bool {
        let mut core = RepairCore::new(self.serving.id, WINDOW, RepairRules::default())
            .with_silent(self.timeouts.slow());
        // For a move: when it last checked that the ledger needs no repair.
        let mut move_checked: Option<Instant> = None;
        let mut table = BookieTable::default();
        let mut copies = 1;
        let mut record = None;
        let mut wishes = Wishes::default();
        let mut out = Vec::new();
        core.start(&mut out);
        loop {
            for o in std::mem::take(&mut out) {
                match o {
                    Output::ReadRecord => wishes = Wishes { record: true, ..Wishes::default() },
                    Output::List => wishes.list = true,
                    Output::Read { source, entry } => wishes.reads.push_back((source, entry)),
                    Output::Write(entry) => wishes.writes.push(entry),
                    Output::Finish(end) => wishes.finish = Some(end),
                    Output::Done { .. } | Output::Gone | Output::NotMine | Output::Abort(..) => {
                        let finished = matches!(o, Output::Done { .. });
                        self.over(ledger, o).await;
                        return finished;
                    }
                }
            }
            if wishes.record {
                wishes.record = false;
                record = self.record(ledger).await;
                (table, copies) = self.surroundings(record.as_ref()).await;
                move_checked = None;
                if let Some(replacing) = self.replacing_read_only(record.as_ref(), &table, copies).await {
                    table = replacing;
                } else if let Some(record) = &record {
                    let purpose = self.purpose(record, &table, copies).await;
                    move_checked = (!matches!(purpose, Purpose::Repair)).then(Instant::now);
                    match purpose {
                        Purpose::Repair | Purpose::Spread => {}
                        Purpose::Balance(source) => {
                            tracing::debug!(target: "tidemill_rare", "a replica moves to balance the bookies");
                            table = table.with_draining(source);
                        }
                        Purpose::Outdated => {
                            self.give_way(record).await;
                            return false;
                        }
                    }
                }
                core.step(Input::Record(record.clone()), &table, copies, &mut out);
            } else if move_checked.is_some_and(|at| at.elapsed() >= RECHECK) {
                if !self.continues_move(ledger).await {
                    return false;
                }
                move_checked = Some(Instant::now());
            } else if wishes.list {
                wishes.list = false;
                let held = local::held(&self.serving.engine, ledger).await;
                core.step(Input::Listed(held), &table, copies, &mut out);
            } else if !wishes.writes.is_empty() {
                let entries = piece_of(&mut wishes.writes, self.turns.piece(move_checked.is_some()));
                let bytes = entries.iter().map(|e| e.bytes().len()).sum();
                let write = local::add(&self.core, &self.serving, &entries);
                let answers = self.turns.take(bytes, move_checked.is_some(), write).await;
                self.core.counters.repair_entries.inc_by(entries.len() as u64);
                self.core.counters.repair_bytes.inc_by(bytes as u64);
                for (e, answer) in entries.iter().zip(answers) {
                    let input = Input::Written { entry: e.header().entry, answer };
                    core.step(input, &table, copies, &mut out);
                }
            } else if let Some((source, first, last)) = run_of(&mut wishes.reads) {
                let at = (&table, self.serving.cluster);
                let (most, began) = (self.turns.read_bytes(move_checked.is_some()), Instant::now());
                let read =
                    remote::read((&self.transport, &self.timeouts), at, source, ledger, (first, last), most);
                let answers = match read.await {
                    Said::Answers(answers) => answers,
                    // All of them at once: a source that died would hold a repair up for hours, one entry after the other.
                    // Whoever is known to be away by now is asked last from here on.
                    Said::Nothing(why) => {
                        (table, copies) = self.surroundings(record.as_ref()).await;
                        (first.0..=last.0).map(|e| (EntryId(e), ReadAnswer::Unknown(why))).collect()
                    }
                };
                self.turns.has_read(began.elapsed());
                self.count_cross_zone(&table, source, &answers);
                // The byte limit ended the answer early: the rest is asked for next.
                let next = answers.last().map_or(first, |(e, _)| e.next());
                for e in (next.0..=last.0).rev() {
                    wishes.reads.push_front((source, EntryId(e)));
                }
                for (entry, answer) in answers {
                    core.step(Input::Read { source, entry, answer }, &table, copies, &mut out);
                }
            } else if let Some(end) = wishes.finish.take() {
                let outcome = self.finish(end).await;
                core.step(Input::Finished(outcome), &table, copies, &mut out);
            } else {
                tracing::error!(%ledger, "a repair is stuck with nothing to do; this is a bug, please report it");
                return false;
            }
        }
    }

    fn count_cross_zone(&self, table: &BookieTable, source: BookieId, read: &[(EntryId, ReadAnswer<Entry>)]) {
        let zone = table.get(source).map_or("", |bookie| bookie.zone.as_str());
        if Locality::between(&self.core.config.zone, zone) != Locality::CrossZone {
            return;
        }
        for (_, answer) in read {
            if let ReadAnswer::Found(entry) = answer {
                self.core.counters.repair_cross_zone_bytes.inc_by(entry.bytes().len() as u64);
            }
        }
    }

    /// Reads until there is an answer.
    pub(super) async fn record(&self, ledger: LedgerId) -> Option<LedgerRecord> {
        loop {
            match self.client.ledger(ledger).await {
                Ok(record) => return record,
                Err(error) => tracing::debug!(%ledger, %error, "cannot read the ledger's metadata"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The members, and the copies that the topic wants.
    pub(super) async fn surroundings(&self, record: Option<&LedgerRecord>) -> (BookieTable, usize) {
        let Some(record) = record else { return (BookieTable::default(), 1) };
        loop {
            let members = self.client.read(&Query::Members).await;
            let topic = self.client.read(&Query::Topic(record.partition.topic)).await;
            match (members, topic) {
                (Ok((Answer::Members(members), _)), Ok((Answer::Topic(topic), _))) => {
                    let copies = topic.as_ref().map_or(1, |t| usize::from(t.config.replication.copies));
                    return (BookieTable::from_members(&members).with_topics(&topic), copies);
                }
                (members, topic) => {
                    let why = members.err().or(topic.err());
                    tracing::debug!(?why, "cannot read the members and the topic from the quorum");
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// The table to work with, if this repair replaces an incomplete replica on a read-only bookie.
    async fn replacing_read_only(
        &self,
        record: Option<&LedgerRecord>,
        table: &BookieTable,
        copies: usize,
    ) -> Option<BookieTable> {
        let record = record.filter(|record| may_replace_read_only(record, table, copies, self.serving.id))?;
        let held = look(&self.transport, self.serving.cluster, table, record, LOOK_TIMEOUT).await;
        replaced_by(record, table, copies, self.serving.id, held)
    }

    async fn finish(&self, end: FinishRepair) -> MetaOutcome {
        match self.client.propose(Command::FinishRepair(end)).await {
            Ok(Ok(Reply::Ledger(record))) => MetaOutcome::Committed(record),
            Ok(Err(Rejection::SessionExpired)) => {
                tokio::time::sleep(PAUSE).await;
                MetaOutcome::Unknown
            }
            Ok(Err(rejection)) => MetaOutcome::Rejected(rejection),
            Ok(Ok(_)) => MetaOutcome::Unknown,
            // Nothing sent is as good as unknown: the record tells.
            Err(error) => {
                tracing::debug!(%error, "the quorum has not confirmed the end of a repair yet");
                tokio::time::sleep(PAUSE).await;
                MetaOutcome::Unknown
            }
        }
    }

    async fn over(&self, ledger: LedgerId, how: Output) {
        match how {
            Output::Done { copied } => {
                self.core.counters.repairs_done.inc();
                tracing::info!(%ledger, copied, "repaired");
            }
            Output::Abort(why, end) => {
                self.core.counters.repairs_abandoned.inc();
                match why {
                    Abort::Divergent(entry) => tracing::error!(
                        %ledger, %entry, "replicas of an entry differ; nothing was changed, and this needs manual intervention"
                    ),
                    Abort::Denied(entry) => tracing::error!(
                        %ledger, %entry, "no other bookie has an entry of this ledger: all of its replicas are lost"
                    ),
                    why => tracing::warn!(%ledger, ?why, "a repair was aborted; will retry"),
                }
                self.tell(end).await;
            }
            _ => tracing::debug!(%ledger, ?how, "a repair finished"),
        }
    }

    pub(super) async fn tell(&self, end: FinishRepair) {
        for _ in 0..TELL_TRIES {
            match self.client.propose(Command::FinishRepair(end.clone())).await {
                Ok(Ok(_)) => return,
                Ok(Err(rejection)) => {
                    tracing::debug!(%rejection, "the repair has already finished, or is being restarted");
                    return;
                }
                Err(MetaError::OutcomeUnknown { .. }) | Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }
}

/// Takes at most `max_bytes` off the front, or one larger entry. The pace may have slowed since they were read.
fn piece_of(entries: &mut Vec<Entry>, max_bytes: u32) -> Vec<Entry> {
    let mut bytes = 0;
    let fitting = entries.iter().take_while(|entry| {
        bytes += entry.bytes().len();
        bytes <= max_bytes as usize
    });
    let count = fitting.count().max(1).min(entries.len());
    entries.drain(..count).collect()
}

/// Takes the longest run of following entries from one source off the front.
fn run_of(reads: &mut VecDeque<(BookieId, EntryId)>) -> Option<(BookieId, EntryId, EntryId)> {
    let (source, first) = reads.pop_front()?;
    let mut last = first;
    while reads.front().is_some_and(|(s, e)| *s == source && *e == last.next()) {
        reads.pop_front();
        last = last.next();
    }
    Some((source, first, last))
}

#[cfg(test)]
mod tests {
    use tidemill_types::MemberId;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn runs_end_at_a_gap_and_at_another_source() {
        let (a, b) = (MemberId(Uuid::from_u128(1)), MemberId(Uuid::from_u128(2)));
        let mut reads: VecDeque<_> =
            [(a, 0), (a, 1), (a, 3), (b, 4)].into_iter().map(|(s, e)| (s, EntryId(e))).collect();
        assert_eq!(run_of(&mut reads), Some((a, EntryId(0), EntryId(1))));
        assert_eq!(run_of(&mut reads), Some((a, EntryId(3), EntryId(3))));
        assert_eq!(run_of(&mut reads), Some((b, EntryId(4), EntryId(4))));
        assert_eq!(run_of(&mut reads), None);
    }
}
