//! L3: a life of the log with votes, cuts, purges and several files, in which the power goes at every operation, or the disk fails. After each
//! crash the member starts, whatever was answered is there, and what was under way is there from the front or not at all.

use std::{io, sync::Arc};

use openraft::{RaftLogReader, storage::RaftLogStorage};
use tidemill_runtime::io::{CrashPlan, Fault, OpKind, SimDisk};

use super::crash::{append, close, disk, entry, indexes, open, purge};
use crate::{
    log::LogStore,
    types::{LogId, Vote, log_id},
};

/// Two of these fill a file: the next entry begins another one.
const LARGE: usize = 8 << 20;

/// What raft asks for.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A vote in this term.
    Vote(u64),
    /// So many entries of a term at the end, of so many bytes each.
    Append(u64, u64, usize),
    /// The entry at this index is known to be committed.
    Committed(usize),
    /// Everything from this index on goes: another leader has other entries there.
    Cut(usize),
    /// Everything up to this index is in a snapshot.
    Purge(usize),
}

/// It begins with one full file of two entries.
const LIFE: [Step; 16] = [
    Step::Vote(2),
    Step::Append(2, 2, 300),
    Step::Committed(2),
    Step::Append(2, 1, 3_000),
    Step::Vote(3),
    Step::Cut(4),
    Step::Append(3, 2, 900),
    // Over the border of the files.
    Step::Cut(1),
    Step::Append(4, 1, LARGE),
    Step::Append(4, 3, 200),
    Step::Purge(0),
    Step::Purge(2),
    Step::Append(4, 1, 100),
    // Beyond the end: a snapshot came from the leader.
    Step::Purge(9),
    Step::Append(5, 2, 100),
    Step::Committed(11),
];

/// What the log holds by what it answered.
#[derive(Clone, Debug, Default)]
struct Told {
    vote: u64,
    purged: Option<usize>,
    /// Of all entries that ever stood there, the purged ones included.
    terms: Vec<u64>,
}

impl Told {
    fn id(&self, index: usize) -> LogId {
        log_id(self.terms[index], index as u64)
    }

    fn after(&self, step: Step) -> Self {
        let mut told = self.clone();
        match step {
            Step::Vote(term) => told.vote = term,
            Step::Append(term, count, _) => told.terms.extend((0..count).map(|_| term)),
            Step::Committed(_) => {}
            Step::Cut(from) => told.terms.truncate(from),
            Step::Purge(upto) => {
                told.purged = Some(upto);
                told.terms.resize(told.terms.len().max(upto + 1), 4);
            }
        }
        told
    }
}

/// Asks for a step; `after` is what the log holds when it succeeds.
async fn ask(log: &mut LogStore, before: &Told, after: &Told, step: Step) -> io::Result<()> {
    match step {
        Step::Vote(term) => log.save_vote(&Vote::new(term, 9)).await,
        Step::Append(term, count, len) => {
            let next = before.terms.len() as u64;
            append(log, (next..next + count).map(|i| entry(term, i, len)).collect()).await
        }
        Step::Committed(index) => log.save_committed(Some(before.id(index))).await,
        Step::Cut(from) => log.truncate_after(from.checked_sub(1).map(|last| before.id(last))).await,
        Step::Purge(upto) => purge(log, after.id(upto)).await,
    }
}

/// Lives until something fails. What was answered, and what that may have become.
async fn live(log: &mut LogStore, begun: &Told) -> (Told, Told) {
    let mut before = begun.clone();
    for step in LIFE {
        let after = before.after(step);
        if ask(log, &before, &after, step).await.is_err() {
            return (before, after);
        }
        before = after;
    }
    (before.clone(), before)
}

/// The log is between the two.
async fn check(log: &mut LogStore, (before, after): &(Told, Told), what: &str) {
    let vote = log.get_log_reader().await.read_vote().await.unwrap().map_or(0, |v| v.leader_id.term);
    assert!([before.vote, after.vote].contains(&vote), "{what}: vote of term {vote}");
    let purged = log.get_log_state().await.unwrap().last_purged_log_id;
    let of = |t: &Told| t.purged.map(|upto| t.id(upto));
    assert!([of(before), of(after)].contains(&purged), "{what}: purged to {purged:?}");
    let (short, long) =
        if before.terms.len() < after.terms.len() { (before, after) } else { (after, before) };
    let first = purged.map_or(0, |p| usize::try_from(p.index).unwrap() + 1);
    let found = indexes(log).await;
    let end = first + found.len();
    assert!((short.terms.len()..=long.terms.len()).contains(&end), "{what}: it ends at {end}");
    let wanted: Vec<_> = (first..end).map(|i| (long.terms[i], i as u64)).collect();
    assert_eq!(found, wanted, "{what}");
}

/// What comes in the middle of a life.
#[derive(Clone, Copy, Debug)]
enum Trouble {
    NoPower,
    Error,
}

async fn run((disk, begun): (&SimDisk, &Told), n: u64, trouble: Trouble) {
    let plans = [CrashPlan::LoseAll, CrashPlan::Random, CrashPlan::KeepAll, CrashPlan::Torn];
    let plan = plans[usize::try_from(n).unwrap() % plans.len()];
    let what = format!("operation {n}, {trouble:?}, {plan:?}");
    let disk = Arc::new(disk.fork(n));
    let (mut log, ended) = open(&disk).unwrap();
    match trouble {
        Trouble::NoPower => disk.lose_power_after(n),
        Trouble::Error => disk.inject(Fault { kind: OpKind::Any, after: n, error: io::ErrorKind::Other }),
    }
    let told = live(&mut log, begun).await;
    close(log, ended).await;
    disk.crash(plan);
    // A start that gets only so far.
    disk.lose_power_after(n % 7);
    if let Ok((log, ended)) = open(&disk) {
        close(log, ended).await;
    }
    disk.crash(plan);
    let (mut log, ended) = open(&disk).unwrap_or_else(|e| panic!("{what}: {e}"));
    check(&mut log, &told, &what).await;
    // And it goes on.
    let next = log.get_log_state().await.unwrap().last_log_id.map_or(0, |id| id.index + 1);
    append(&mut log, vec![entry(6, next, 10)]).await.unwrap();
    close(log, ended).await;
    let (mut log, ended) = open(&disk).unwrap_or_else(|e| panic!("{what}, once more: {e}"));
    assert_eq!(indexes(&mut log).await.last(), Some(&(6, next)), "{what}");
    close(log, ended).await;
}

/// The disk with one full file, and how many operations the life takes from there.
async fn begin() -> (SimDisk, Told, u64) {
    let full = disk(1);
    let begun = Told::default().after(Step::Append(1, 2, LARGE));
    let (mut log, ended) = open(&full).unwrap();
    append(&mut log, vec![entry(1, 0, LARGE), entry(1, 1, LARGE)]).await.unwrap();
    close(log, ended).await;
    let whole = Arc::new(full.fork(2));
    let (mut log, ended) = open(&whole).unwrap();
    let before = whole.operations();
    let told = live(&mut log, &begun).await;
    check(&mut log, &told, "the whole life").await;
    close(log, ended).await;
    assert_eq!((told.0.vote, told.0.purged, told.0.terms.len()), (3, Some(9), 12), "it comes to its end");
    (full.fork(3), begun, whole.operations() - before)
}

#[tokio::test]
async fn the_log_of_the_quorum_survives_power_loss_at_every_operation() {
    let (disk, begun, operations) = begin().await;
    assert!(operations > 50, "{operations}");
    for n in 0..operations {
        run((&disk, &begun), n, Trouble::NoPower).await;
    }
}

#[tokio::test]
async fn the_log_of_the_quorum_survives_an_error_of_every_third_operation() {
    let (disk, begun, operations) = begin().await;
    for n in (0..operations).step_by(3) {
        run((&disk, &begun), n, Trouble::Error).await;
    }
}
