//! `Tier`: uploads, tier-only ledgers, manifests and garbage. Test names give the bug of another system that they rule out.

use tidemill_metadata::State;
use tidemill_types::meta::{
    Command, Compaction, CompactionStep, ControlAction, Rejection, StartRepair, TierCommand, TierStep,
};
use tidemill_types::tier::{ManifestSummary, TierKey, TierObject, TierSegment};
use tidemill_types::{EntryId, LedgerId, Offset, TopicId};
use uuid::Uuid;

use crate::harness::*;

/// Closed ledgers with these record counts, and an open one.
fn chain_of(records: &[u64]) -> (Cluster, Vec<LedgerId>) {
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 9 });
    c.lead(Command::Tick { wall_ms: 1_000_000, jump: true });
    c.acquire(11, 0);
    let mut all = vec![c.create(0)];
    let (s, epoch) = c.owner(0);
    c.ok(s, append(epoch, None, all[0], 0));
    let mut base = 0;
    for &n in records {
        let (last, next) = (*all.last().unwrap(), c.create(0));
        base += i64::try_from(n).unwrap();
        let close = c.closing(last, 9, n);
        c.ok(s, Command::Close { close, epoch: Some(epoch) });
        c.ok(s, append(epoch, Some(last), next, base));
        all.push(next);
    }
    (c, all)
}

fn send(c: &mut Cluster, step: TierStep) -> Result<(), Rejection> {
    let (s, epoch) = c.owner(0);
    c.send(s, Command::Tier(TierCommand::Step { partition: p(0), epoch, step })).result.map(|_| ())
}

fn id(n: u64) -> Uuid {
    Uuid::from_u128(n.into())
}

fn segment(c: &Cluster, ledger: LedgerId, upload: u64) -> TierSegment {
    let l = c.ledger(ledger);
    TierSegment {
        ledger,
        base_offset: c.partition(0).chain.iter().find(|e| e.ledger == ledger).unwrap().base_offset,
        records: l.records.unwrap(),
        length: l.length.unwrap(),
        last_entry: l.last_entry.unwrap(),
        last_append_ms: 900_000,
        max_timestamp_ms: 800_000,
        offloaded_ms: 0,
        object: TierObject { id: id(upload), size: 5_000, footer_len: 200, checksum: 7 },
        manifest: None,
    }
}

fn begin(c: &mut Cluster, ledger: Option<LedgerId>, upload: u64) {
    send(c, TierStep::BeginUpload { ledger, id: id(upload) }).unwrap();
}

/// The upload has the ledger's number.
fn offload(c: &mut Cluster, ledger: LedgerId) -> TierSegment {
    begin(c, Some(ledger), ledger.0);
    let s = segment(c, ledger, ledger.0);
    send(c, TierStep::Offloaded(s)).unwrap();
    s
}

fn make_tier_only(c: &mut Cluster, ledger: LedgerId) -> TierSegment {
    let s = offload(c, ledger);
    send(c, TierStep::DropLocal { ledger, id: s.object.id }).unwrap();
    s
}

fn manifest(members: &[TierSegment], upload: u64) -> TierSegment {
    let (first, last) = (members[0], members[members.len() - 1]);
    TierSegment {
        ledger: LedgerId(0),
        base_offset: first.base_offset,
        records: members.iter().map(|s| s.records).sum(),
        length: members.iter().map(|s| s.length).sum(),
        last_entry: EntryId::FIRST,
        object: TierObject { id: id(upload), size: 300, footer_len: 0, checksum: 9 },
        manifest: Some(ManifestSummary {
            ledgers: members.len().try_into().unwrap(),
            min_ledger: first.ledger,
            max_ledger: last.ledger,
            first_end: first.end(),
        }),
        ..last
    }
}

fn collapse(old: &[LedgerId], members: &[TierSegment], upload: u64) -> TierStep {
    TierStep::Collapse { old: old.to_vec(), manifest: manifest(members, upload), expired: Vec::new() }
}

fn trim(c: &mut Cluster, to: i64) {
    let (s, epoch) = c.owner(0);
    c.ok(s, crate::permit().advance_log_start(p(0), epoch, Offset(to)));
}

fn garbage(c: &Cluster) -> Vec<(Uuid, bool)> {
    c.state.garbage().map(|g| (g.key.id, g.with_members)).collect()
}

fn bases(state: &State) -> Vec<i64> {
    state.partition(p(0)).unwrap().chain.iter().map(|e| e.base_offset.0).collect()
}

/// A manifest, a tier-only ledger, an offloaded one, an upload and garbage.
pub(crate) fn tiered_cluster() -> Cluster {
    let (mut c, l) = chain_of(&[7, 5, 3, 2, 4]);
    let members = [make_tier_only(&mut c, l[0]), make_tier_only(&mut c, l[1])];
    begin(&mut c, None, 100);
    send(&mut c, collapse(&l[..2], &members, 100)).unwrap();
    make_tier_only(&mut c, l[2]);
    offload(&mut c, l[3]);
    begin(&mut c, Some(l[4]), 101);
    begin(&mut c, Some(l[4]), 102);
    c
}

/// One of each command, for the golden bytes.
pub(crate) fn samples() -> Vec<(&'static str, TierCommand)> {
    let (c, l) = chain_of(&[7, 5]);
    let (ledger, s) = (l[0], segment(&c, l[0], 1));
    let step = |step| TierCommand::Step { partition: p(0), epoch: c.owner(0).1, step };
    vec![
        ("Tier/begin", step(TierStep::BeginUpload { ledger: Some(ledger), id: id(1) })),
        ("Tier/offloaded", step(TierStep::Offloaded(s))),
        ("Tier/drop", step(TierStep::DropLocal { ledger, id: id(1) })),
        ("Tier/empty", step(TierStep::RemoveEmpty { ledger })),
        ("Tier/split", step(TierStep::Split { old: ledger, front: vec![s], rest: manifest(&[s], 3) })),
        ("Tier/collapse", step(TierStep::Collapse { old: l, manifest: manifest(&[s], 2), expired: vec![s] })),
        ("Tier/forget", TierCommand::Forget(vec![s.key(p(0))])),
    ]
}

#[test]
fn nothing_is_accepted_below_level_9() {
    let (mut c, l) = Cluster::with_open_ledger();
    let refused = send(&mut c, TierStep::BeginUpload { ledger: Some(l), id: id(1) });
    assert!(matches!(refused, Err(Rejection::FeatureLevel { needed: 9, .. })), "{refused:?}");
}

#[test]
fn pulsar_13219_bookies_keep_a_ledger_until_its_upload_is_recorded() {
    let (mut c, l) = chain_of(&[7]);
    let open = send(&mut c, TierStep::BeginUpload { ledger: Some(l[1]), id: id(9) });
    assert!(matches!(open, Err(Rejection::LedgerState { .. })), "{open:?}");
    let drop = |n| TierStep::DropLocal { ledger: l[0], id: id(n) };
    begin(&mut c, Some(l[0]), 1);
    assert_conflict(&send(&mut c, drop(1)).unwrap_err(), "is not offloaded");
    let s = segment(&c, l[0], 1);
    assert_invalid(
        &send(&mut c, TierStep::Offloaded(TierSegment { length: 1, ..s })).unwrap_err(),
        "segment",
    );
    send(&mut c, TierStep::Offloaded(s)).unwrap();
    assert_conflict(&send(&mut c, drop(2)).unwrap_err(), "is not offloaded");
    assert!(c.ledger(l[0]).names(member(1)));

    send(&mut c, drop(1)).unwrap();
    let record = c.ledger(l[0]);
    assert!(record.is_tier_only() && !record.is_manifest() && !record.names(member(1)));
    assert_eq!(c.state.named_count(member(1)), 1, "only the open ledger");
    let repair = StartRepair {
        ledger: l[0],
        version: record.version,
        target: member(4),
        limbo_count: 0,
        worker: member(4),
    };
    assert_conflict(&c.no(c.session(11), Command::StartRepair(repair)), "tier-only");
}

#[test]
fn kafka_14004_an_upload_of_a_former_owner_never_becomes_a_segment() {
    let (mut c, l) = chain_of(&[7]);
    begin(&mut c, Some(l[0]), 1);
    let (old, epoch) = c.owner(0);
    let stale = TierStep::Offloaded(segment(&c, l[0], 1));
    c.expire(11);
    c.acquire(12, 0);
    c.no(old, Command::Tier(TierCommand::Step { partition: p(0), epoch, step: stale.clone() }));
    begin(&mut c, Some(l[0]), 2);
    assert_conflict(&send(&mut c, stale).unwrap_err(), "not in progress");
    let s = segment(&c, l[0], 2);
    send(&mut c, TierStep::Offloaded(s)).unwrap();
    assert_eq!(c.state.tier_record(p(0)).segments, [TierSegment { offloaded_ms: 1_000_000, ..s }]);
    assert_eq!(garbage(&c), [(id(1), false)]);
    let again = send(&mut c, TierStep::BeginUpload { ledger: Some(l[0]), id: id(1) });
    assert_conflict(&again.unwrap_err(), "used before");
}

#[test]
fn kafka_14349_objects_become_garbage_in_the_command_that_moves_the_log_start() {
    let (mut c, l) = chain_of(&[7, 5, 3]);
    make_tier_only(&mut c, l[0]);
    begin(&mut c, Some(l[1]), 50);
    let late = TierStep::Offloaded(segment(&c, l[1], 50));
    trim(&mut c, 6);
    assert_eq!(garbage(&c), []);
    trim(&mut c, 12);
    assert_eq!(garbage(&c), [(id(l[0].0), false), (id(50), false)]);
    send(&mut c, late).unwrap_err();

    let keys: Vec<TierKey> = c.state.garbage().map(|g| g.key).collect();
    c.ok(c.session(12), Command::Tier(TierCommand::Forget(keys)));
    assert_eq!(garbage(&c), []);
}

#[test]
fn kafka_15817_compaction_and_topic_deletion_leave_a_record_of_every_object() {
    let (mut c, l) = chain_of(&[7, 5]);
    make_tier_only(&mut c, l[0]);
    let (s, epoch) = c.owner(0);
    let new = c.create(0);
    let close = c.closing(new, 3, 7);
    c.ok(s, Command::Close { close, epoch: Some(epoch) });
    let step = CompactionStep::Swap { old: vec![l[0]], new: vec![new] };
    c.ok(s, Command::Compact(Compaction { partition: p(0), epoch, step }));
    assert_eq!(garbage(&c), [(id(l[0].0), false)]);

    let mut c = tiered_cluster();
    begin(&mut c, None, 103);
    c.ok(c.session(11), crate::permit().delete_topic(TopicId(1)));
    let mut left = garbage(&c);
    left.sort();
    let plain = |n| (id(n), false);
    assert_eq!(left, [plain(3), plain(4), (id(100), true), plain(101), plain(102), plain(103)]);
}

#[test]
fn redpanda_12834_a_manifest_covers_exactly_what_it_replaces() {
    let (mut c, l) = chain_of(&[7, 5, 3]);
    let s = [make_tier_only(&mut c, l[0]), make_tier_only(&mut c, l[1]), offload(&mut c, l[2])];
    assert_conflict(&send(&mut c, collapse(&l[..2], &s[..2], 100)).unwrap_err(), "not in progress");
    begin(&mut c, None, 100);
    assert_conflict(&send(&mut c, collapse(&l[..3], &s, 100)).unwrap_err(), "tier-only");
    assert_conflict(&send(&mut c, collapse(&l[..2], &s, 100)).unwrap_err(), "does not cover");
    assert_conflict(&send(&mut c, collapse(&l[..2], &s[1..2], 100)).unwrap_err(), "does not cover");
    send(&mut c, collapse(&l[..2], &s[..2], 100)).unwrap();
    assert_eq!((bases(&c.state), garbage(&c)), (vec![0, 12, 15], vec![]));
    let first = c.partition(0).chain[0].ledger;
    assert!(c.ledger(first).is_manifest() && c.state.ledger(l[0]).is_none());

    send(&mut c, TierStep::DropLocal { ledger: l[2], id: s[2].object.id }).unwrap();
    begin(&mut c, None, 101);
    send(&mut c, collapse(&[first, l[2]], &s, 101)).unwrap();
    assert_eq!((bases(&c.state), garbage(&c)), (vec![0, 15], vec![(id(100), false)]));
}

#[test]
fn redpanda_27952_a_manifest_cannot_undo_a_truncation() {
    let (mut c, l) = chain_of(&[7, 5, 3]);
    let s: Vec<_> = l[..3].iter().map(|l| make_tier_only(&mut c, *l)).collect();
    begin(&mut c, None, 100);
    trim(&mut c, 8);
    assert_conflict(&send(&mut c, collapse(&l[..3], &s, 100)).unwrap_err(), "not in the chain");
    send(&mut c, collapse(&l[1..3], &s[1..], 100)).unwrap();
    assert_eq!(c.partition(0).log_start, Offset(8));

    let old = vec![c.partition(0).chain[0].ledger];
    let shorter = TierStep::Collapse { old, manifest: manifest(&s[2..], 101), expired: vec![s[1]] };
    begin(&mut c, None, 101);
    assert_conflict(&send(&mut c, shorter.clone()).unwrap_err(), "does not cover");
    trim(&mut c, 12);
    send(&mut c, shorter).unwrap();
    assert_eq!(garbage(&c), [(id(100), false), (id(1), false), (id(2), false)]);
}

#[test]
fn automq_3339_offsets_beyond_32_bits_survive_a_snapshot() {
    let (mut c, l) = chain_of(&[5 << 32, 3 << 32, 1]);
    let s = [make_tier_only(&mut c, l[0]), make_tier_only(&mut c, l[1])];
    begin(&mut c, None, 100);
    send(&mut c, collapse(&l[..2], &s, 100)).unwrap();
    let read = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    assert_eq!(read.tier_record(p(0)).segments[0].end(), Offset(8 << 32));
}

#[test]
fn an_empty_ledger_is_removed_only_before_a_closed_one_with_records() {
    let (mut c, l) = chain_of(&[7, 0, 5, 0]);
    assert_conflict(
        &send(&mut c, TierStep::RemoveEmpty { ledger: l[0] }).unwrap_err(),
        "not closed and empty",
    );
    assert_conflict(&send(&mut c, TierStep::RemoveEmpty { ledger: l[3] }).unwrap_err(), "has records");
    send(&mut c, TierStep::RemoveEmpty { ledger: l[1] }).unwrap();
    assert_eq!(bases(&c.state), [0, 7, 12, 12]);
}

#[test]
fn a_restore_keeps_the_offloaded_prefix() {
    let mut state = tiered_cluster().state;
    state.keep_only_offloaded();
    assert_eq!(state.check(), Ok(()));
    assert_eq!(bases(&state), [0, 12, 15]);
    assert!(state.ledgers().all(tidemill_types::LedgerRecord::is_tier_only));
    assert_eq!((state.garbage().count(), state.tier_record(p(0)).upload), (0, None));
}
