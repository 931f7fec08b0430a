//! A restored quorum that waits for a rebuild, the import of its result, and orphans.

use std::ops::Range;

use tidemill_metadata::{FEATURE_LEVEL, State, needed_level};
use tidemill_types::meta::{
    Adoption, Answer, Change, Command, ControlAction, ControlReply, Query, Rejection, Reply, TopicWish,
};
use tidemill_types::rebuild::*;
use tidemill_types::restore::{ImportId, ImportScope, RestoreAnswer, RestoreCommand, RestoreQuery};
use tidemill_types::tier::TierSegment;
use tidemill_types::{
    BookieState, EntryId, Epoch, Fragment, GroupConfig, GroupMode, LedgerId, LedgerRecord, MemberRole,
    Offset, PartitionId, QUEUE_STATE_TOPIC, Replication, SessionId, StartAt, TopicConfig, TopicId,
    TopicRecord, Version,
};

use crate::harness::*;

const NOW_MS: i64 = 1_800_000_000_000;
/// The only partition of a topic that was created after the backup.
const FOUND: PartitionId = PartitionId { topic: TopicId(9), index: 0 };

/// Level 17 is fixed, because golden bytes are made from these states.
fn at_level(mut c: Cluster) -> Cluster {
    c.control(ControlAction::RaiseFeatureLevel { level: 17 });
    c
}

/// Four bookies, and the topic `t` whose partition 0 has the open ledger 1.
fn backup() -> Cluster {
    let mut c = at_level(Cluster::with_open_ledger().0);
    c.lead(Command::Tick { wall_ms: 1_000_000, jump: true });
    c
}

fn import(c: &mut Cluster, state: &State, scope: ImportScope) -> Result<Vec<Change>, Rejection> {
    let bytes = state.snapshot().encode().unwrap();
    let id = ImportId::of(&bytes);
    c.send(SessionId::NONE, Command::Restore(RestoreCommand::Piece { id, index: 0, bytes })).result?;
    let applied = c.send(SessionId::NONE, Command::Restore(RestoreCommand::Finish { id, scope }));
    applied.result.map(|_| applied.changes)
}

fn restore(mut state: State, now_ms: i64) -> Cluster {
    let mut c = Cluster::empty();
    c.lead(Command::Init { cluster: CLUSTER });
    let mut c = at_level(c);
    state.prepare_rebuild(now_ms, Some(4));
    import(&mut c, &state, ImportScope::Quorum).unwrap();
    c
}

/// Starts a bookie that has this cluster's data.
fn rejoin(c: &mut Cluster, n: u32) {
    let mut spec = boot_spec(n, Some(100), 200);
    if c.state.member(member(n)).is_some() {
        spec.last_incarnation = None;
    }
    c.lead(Command::BookieBoot(spec));
    c.open(n, MemberRole::Bookie, 200);
}

/// Bookies 1 to 3 and broker 11 have joined.
fn rebuilding(backup: State) -> Cluster {
    let mut c = restore(backup, NOW_MS);
    for n in 1..=3 {
        rejoin(&mut c, n);
    }
    c.broker(11);
    c
}

fn rebuild(c: &mut Cluster, command: RebuildCommand) -> Result<Reply, Rejection> {
    c.send(SessionId::NONE, Command::Restore(RestoreCommand::Rebuild(command))).result
}

fn kept(c: &Cluster, n: u32) -> KeptLedgers {
    match c.state.query(&Query::Restore(RestoreQuery::Rebuild(RebuildQuery::Kept(member(n))))) {
        Answer::Restore(RestoreAnswer::Rebuild(RebuildAnswer::Kept(kept))) => kept,
        other => panic!("{other:?}"),
    }
}

fn fragments(bookies: &[u32]) -> Vec<Fragment> {
    vec![Fragment { first_entry: EntryId::FIRST, ensemble: ids(bookies), under: Vec::new() }]
}

fn ledger(id: u64, partition: PartitionId, offsets: Range<i64>) -> RebuiltElement {
    let shape = TierSegment::gap(LedgerId(id), Offset(offsets.start)..Offset(offsets.end), 5, 5);
    let record = LedgerRecord {
        ack_quorum: 2,
        fragments: fragments(&[1, 2, 3]),
        ..shape.ledger_record(partition, Epoch(1))
    };
    RebuiltElement::Ledger { base_offset: Offset(offsets.start), record, segment: None }
}

fn gap(offsets: Range<i64>) -> RebuiltElement {
    let (base_offset, end) = (Offset(offsets.start), Offset(offsets.end));
    RebuiltElement::Gap { base_offset, end, last_append_ms: 5, max_timestamp_ms: 5 }
}

fn chain(id: PartitionId, chain: Vec<RebuiltElement>) -> RebuiltPartition {
    RebuiltPartition { id, epoch: Epoch(100_000), log_start: Offset(0), chain }
}

fn found_topic(topic: &str) -> TopicRecord {
    let config = TopicConfig::unknown(Replication::default());
    let (id, version) = (FOUND.topic, Version(1));
    TopicRecord { id, version, name: name(topic), partitions: 1, config, created_ms: 7, deleting: false }
}

pub(crate) fn orphan(id: u64, offsets: Range<i64>) -> Orphan {
    Orphan {
        ledger: LedgerId(id),
        bytes: 300,
        entries: 3,
        holders: ids(&[1]),
        origin: Some((name("t"), 1)),
        reason: "it has no header".into(),
        records: Some(OrphanRecords {
            base_offset: Offset(offsets.start),
            end: Offset(offsets.end),
            last_entry: EntryId(2),
            length: 300,
            fragments: fragments(&[1]),
            last_append_ms: 5,
            max_timestamp_ms: 4,
        }),
    }
}

pub(crate) fn adopt(ledgers: &[u64], topic: &str) -> RebuildCommand {
    let ledgers = ledgers.iter().copied().map(LedgerId).collect();
    RebuildCommand::Adopt { ledgers, topic: name(topic), replication: Replication::default() }
}

pub(crate) fn progress() -> RebuildProgress {
    RebuildProgress {
        broker: "broker-0".into(),
        activity: "waiting for bookies".into(),
        joined: 3,
        missing: vec![MissingBookie { id: member(4), name: "bookie-4".into() }],
        unnamed: 1,
        at_risk: vec!["topic t".into()],
    }
}

fn plan() -> RebuildPlan {
    let finding =
        Finding { kind: FindingKind::Gap, topic: name("t"), partition: Some(0), text: "10 to 14".into() };
    RebuildPlan {
        topics: vec![found_topic("found")],
        partitions: vec![
            chain(p(0), vec![ledger(1, p(0), 0..10), gap(10..15), ledger(3, p(0), 15..20)]),
            chain(FOUND, vec![ledger(4, FOUND, 0..7)]),
        ],
        orphans: vec![orphan(7, 10..20), orphan(8, 30..40), orphan(9, 15..25)],
        surveyed: ids(&[1, 2, 3]),
        lost_bookies: ids(&[4]),
        report: RebuildReport { ledgers: 2, findings: vec![finding], ..RebuildReport::default() },
        ..RebuildPlan::default()
    }
}

fn installed(c: &Cluster, plan: RebuildPlan) -> State {
    let mut state = c.state.clone();
    state.install_rebuild(plan).unwrap();
    state
}

fn finish(c: &mut Cluster, plan: RebuildPlan) -> Vec<Change> {
    let result = installed(c, plan);
    import(c, &result, ImportScope::Rebuild).unwrap()
}

pub(crate) fn rebuilt_cluster() -> Cluster {
    let mut c = rebuilding(backup().state);
    rebuild(&mut c, RebuildCommand::ContinueWithout(progress().waiver())).unwrap();
    finish(&mut c, plan());
    c
}

#[test]
fn a_rebuilding_quorum_changes_no_topic_and_gives_up_no_bookie() {
    let mut c = rebuilding(backup().state);
    let session = c.session(11);
    for command in [
        Command::CreateTopic { name: name("new"), partitions: 1, config: TopicConfig::default() },
        crate::permit().delete_topic(TopicId(1)),
        Command::StartRecovery { ledger: LedgerId(1), version: Version(1) },
        Command::Restore(RestoreCommand::AddWriterToken { current: 0, next: 1 }),
        Command::Restore(RestoreCommand::Rebuild(RebuildCommand::Surveyed(member(1)))),
    ] {
        assert_eq!(c.no(session, command), Rejection::Rebuilding);
    }
    assert_eq!(c.no(SessionId::NONE, Command::Assign(Vec::new())), Rejection::Rebuilding);
    assert_eq!(c.set_state(4, BookieState::Lost), Err(Rejection::Rebuilding));
    assert_eq!(c.set_state(1, BookieState::Draining), Err(Rejection::Rebuilding));
    assert!(c.set_state(1, BookieState::Ro).is_ok() && c.set_state(11, BookieState::Draining).is_ok());
    c.control(ControlAction::RaiseFeatureLevel { level: FEATURE_LEVEL });
    assert!(kept(&c, 1).contains(LedgerId(1)) && kept(&c, 1).contains(LedgerId(1 << 40)));
}

#[test]
fn unknown_bookies_join_only_a_restored_quorum_and_empty_ones_are_noted() {
    assert_conflict(&backup().no(SessionId::NONE, Command::BookieBoot(boot_spec(5, Some(100), 200))), "know");
    let mut c = rebuilding(State::without_backup(CLUSTER));
    c.bookie(5);
    let record = c.state.rebuild_record().unwrap();
    assert_eq!(
        (record.backup_ms, record.first_unknown, &record.empty_bookies),
        (None, LedgerId(1), &ids(&[5]))
    );
    assert_eq!(c.member(1).state, BookieState::Rw);

    // One that reports a loss stays in limbo, although no ledger record names it.
    let damaged = tidemill_types::meta::BookieSpec { found_loss: true, ..boot_spec(6, Some(100), 200) };
    c.lead(Command::BookieBoot(damaged));
    c.open(6, MemberRole::Bookie, 200);
    assert_eq!(c.set_state(6, BookieState::Rw), Err(Rejection::Rebuilding));

    finish(&mut c, RebuildPlan { surveyed: ids(&[1, 2, 3, 5, 6]), ..RebuildPlan::default() });
    rejoin(&mut c, 7);
    assert_eq!(c.state.rebuild_status().unsurveyed, ids(&[7]));
    assert!(kept(&c, 7).contains(LedgerId(2)));
    rebuild(&mut c, RebuildCommand::Surveyed(member(7))).unwrap();
    assert!(!kept(&c, 7).contains(LedgerId(2)));
}

#[test]
fn the_result_is_imported_once_and_keeps_what_members_did_meanwhile() {
    let mut c = rebuilding(backup().state);
    let (result, rival) = (installed(&c, plan()), installed(&c, RebuildPlan::default()));
    let late = c.broker(12);
    // The quorum restarts from a snapshot.
    c.state = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    let changes = import(&mut c, &result, ImportScope::Rebuild).unwrap();
    assert!(changes.contains(&Change::Topic(found_topic("found"))));
    assert!(changes.contains(&Change::Partition(c.partition(0))));
    assert!(c.state.is_live(late) && !c.state.is_rebuilding());
    assert_eq!(c.member(4).state, BookieState::Lost);

    let rebuilt = c.partition(0);
    assert!(rebuilt.epoch > Epoch(100_000));
    assert_eq!(
        rebuilt.chain.iter().map(|e| c.ledger(e.ledger).is_gap()).collect::<Vec<_>>(),
        [false, true, false]
    );
    assert_eq!((c.state.closed_end(p(0)), c.state.closed_end(FOUND)), (Some(Offset(20)), Some(Offset(7))));
    assert_eq!(kept(&c, 1), KeptLedgers::Orphans([7, 8, 9].map(LedgerId).to_vec()));
    assert_eq!((c.state.rebuild_status().orphans, c.state.rebuild_status().orphan_bytes), (3, 900));

    assert_eq!(import(&mut c, &result, ImportScope::Rebuild), Ok(Vec::new()));
    assert_conflict(&import(&mut c, &rival, ImportScope::Rebuild).unwrap_err(), "already in use");
    c.acquire(12, 0);
    assert!(c.create(0) > rebuilt.chain[1].ledger);
    // A gap has no object to delete.
    c.ok(late, crate::permit().delete_topic(TopicId(1)));
    assert_eq!(c.state.garbage().count(), 0);
}

#[test]
fn an_inconsistent_plan_and_the_result_of_another_restore_are_refused() {
    let mut c = rebuilding(backup().state);
    let hole = chain(p(0), vec![ledger(1, p(0), 0..10), ledger(3, p(0), 15..20)]);
    for wrong in [
        RebuildPlan { partitions: vec![hole], ..plan() },
        RebuildPlan { topics: vec![found_topic("t")], ..plan() },
        RebuildPlan { topics: Vec::new(), ..plan() },
    ] {
        assert!(c.state.clone().install_rebuild(wrong).is_err());
    }
    let other = installed(&restore(backup().state, NOW_MS + 60_000), RebuildPlan::default());
    for state in [other, c.state.clone()] {
        assert_conflict(&import(&mut c, &state, ImportScope::Rebuild).unwrap_err(), "not the result");
    }
    assert!(c.state.is_rebuilding());
}

#[test]
fn a_newer_topic_takes_the_name_and_a_manifest_takes_the_topic() {
    let mut c = rebuilding(backup().state);
    let replacing = RebuildPlan {
        removed_topics: vec![TopicId(1)],
        topics: vec![found_topic("t")],
        ..RebuildPlan::default()
    };
    let changes = finish(&mut c, replacing);
    let at = |change: Change| changes.iter().position(|c| *c == change).unwrap();
    assert!(at(Change::TopicRemoved(TopicId(1))) < at(Change::Topic(found_topic("t"))));

    let (config, claim) = (TopicConfig::unknown(Replication::default()), Some(claim(1)));
    let wish = TopicWish { name: name("t"), partitions: 1, config, claim, adoption: Adoption::Fail };
    let ControlReply::Applied(applied) = c.control(ControlAction::ApplyTopics(vec![wish])) else { panic!() };
    let topic = &applied[0].as_ref().unwrap().topic;
    assert_eq!((topic.id, topic.config.is_unknown()), (FOUND.topic, false));
}

#[test]
fn a_backup_of_an_unfinished_rebuild_knows_no_more_than_the_first_one() {
    let first = rebuilding(backup().state);
    let second = restore(first.state.clone(), NOW_MS + 60_000);
    let record = second.state.rebuild_record().unwrap();
    assert_eq!((record.backup_ms, record.first_unknown), (Some(1_000_000), LedgerId(2)));
    let again = restore(rebuilt_cluster().state, NOW_MS + 60_000);
    assert!(again.state.is_rebuilding() && kept(&again, 1).contains(LedgerId(2)));
}

/// A quorum of this level that has imported `state` and waits for the rebuild.
fn restore_at(level: u32, mut state: State) -> Cluster {
    let mut c = Cluster::empty();
    c.lead(Command::Init { cluster: CLUSTER });
    c.control(ControlAction::RaiseFeatureLevel { level });
    state.prepare_rebuild_at(level, NOW_MS, Some(4));
    import(&mut c, &state, ImportScope::Quorum).unwrap();
    c
}

#[test]
fn no_epoch_falls_and_only_an_intact_partition_gets_the_small_gap() {
    let before = backup().partition(0).epoch;
    let listed = |is_intact: bool| RebuildPlan {
        partitions: vec![RebuiltPartition { epoch: before, ..chain(p(0), vec![ledger(1, p(0), 0..10)]) }],
        intact: is_intact.then_some(p(0)).into_iter().collect(),
        ..RebuildPlan::default()
    };
    let mut newer = backup();
    newer.control(ControlAction::RaiseFeatureLevel { level: FEATURE_LEVEL });
    let unfinished = restore_at(FEATURE_LEVEL, backup().state);
    // The rises after the restore, and after a rebuild in which the partition is intact, not intact and not listed.
    for (level, state, expected) in [
        (FEATURE_LEVEL, newer.state.clone(), [8_192, 8_192, 65_536, 65_536]),
        (FEATURE_LEVEL, backup().state, [8_192, 8_192, 65_536, 65_536]),
        (17, backup().state, [65_536; 4]),
        (17, newer.state, [65_536; 4]),
        (FEATURE_LEVEL, unfinished.state, [73_728, 73_728, 131_072, 131_072]),
    ] {
        let c = restore_at(level, state);
        let rise = |state: &State| state.partition(p(0)).unwrap().epoch.0 - before.0;
        let after = |plan: RebuildPlan| rise(&installed(&c, plan));
        let rises =
            [rise(&c.state), after(listed(true)), after(listed(false)), after(RebuildPlan::default())];
        assert_eq!(rises, expected, "level {level}");
    }
}

#[test]
fn queues_keep_their_state_unless_it_cannot_be_trusted() {
    let mut old = backup();
    let (session, config) = (old.session(11), TopicConfig::default());
    old.ok(session, Command::CreateTopic { name: name(QUEUE_STATE_TOPIC), partitions: 1, config });
    let config =
        GroupConfig { mode: GroupMode::Queue, start_at: Some(StartAt::Latest), ..GroupConfig::default() };
    old.ok(session, Command::ConfigureGroup { name: group_name("q"), version: None, config });
    let id = PartitionId { topic: TopicId(2), index: 0 };
    for (elements, restart_queues, expected) in [
        (vec![ledger(5, id, 0..5)], false, (true, Some(StartAt::Latest))),
        (vec![ledger(5, id, 0..5), gap(5..9)], false, (true, None)),
        (vec![gap(0..5), ledger(5, id, 5..9)], false, (false, None)),
        (vec![ledger(5, id, 0..5)], true, (false, None)),
    ] {
        let mut c = rebuilding(old.state.clone());
        finish(
            &mut c,
            RebuildPlan { partitions: vec![chain(id, elements)], restart_queues, ..RebuildPlan::default() },
        );
        let start_at = c.state.group(&group_name("q")).unwrap().config.start_at;
        assert_eq!((c.state.topic(id.topic).is_some(), start_at), expected);
    }
}

#[test]
fn orphans_are_adopted_at_their_offsets_or_discarded() {
    let mut c = rebuilt_cluster();
    assert_conflict(&rebuild(&mut c, adopt(&[7, 9], "x")).unwrap_err(), "both have offset 15");
    assert_invalid(&rebuild(&mut c, adopt(&[7], "__x")).unwrap_err(), "topic");
    assert_invalid(&rebuild(&mut c, adopt(&[], "x")).unwrap_err(), "ledgers");
    assert!(matches!(rebuild(&mut c, adopt(&[7], "t")), Err(Rejection::Exists { .. })));
    assert!(matches!(rebuild(&mut c, adopt(&[6], "x")), Err(Rejection::NotFound { .. })));
    for _ in 0..2 {
        rebuild(&mut c, adopt(&[8, 7], "x")).unwrap();
    }
    let topic = c.state.topics().last().unwrap().clone();
    let adopted = c.state.partition(PartitionId { topic: topic.id, index: 0 }).unwrap().clone();
    assert!(topic.name == name("x") && topic.config.is_unknown() && adopted.log_start == Offset(10));
    let elements = adopted.chain.iter().map(|e| (e.base_offset.0, c.ledger(e.ledger).is_gap()));
    assert_eq!(elements.collect::<Vec<_>>(), [(10, false), (20, true), (30, false)]);

    rebuild(&mut c, RebuildCommand::AddOrphans(vec![orphan(3, 15..30)])).unwrap();
    assert_conflict(&rebuild(&mut c, adopt(&[3], "y")).unwrap_err(), "already has a part");
    rebuild(&mut c, RebuildCommand::Discard([3, 9, 99].map(LedgerId).to_vec())).unwrap();
    assert_eq!(kept(&c, 1), KeptLedgers::Orphans(Vec::new()));
}

#[test]
fn the_last_holder_of_an_orphan_is_not_retired() {
    let mut c = rebuilding(State::without_backup(CLUSTER));
    finish(&mut c, RebuildPlan { orphans: vec![orphan(7, 0..5)], ..RebuildPlan::default() });
    c.set_state(1, BookieState::Draining).unwrap();
    assert_conflict(&c.set_state(1, BookieState::Retired).unwrap_err(), "orphaned ledger 7");
    rebuild(&mut c, RebuildCommand::Discard(vec![LedgerId(7)])).unwrap();
    c.set_state(1, BookieState::Retired).unwrap();
}

#[test]
fn what_a_broker_reports_is_limited_and_needs_the_level() {
    let mut c = rebuilding(backup().state);
    let long = RebuildProgress {
        activity: "€".repeat(MAX_TEXT_LEN),
        at_risk: vec!["t".into(); 5_000],
        ..progress()
    };
    rebuild(&mut c, RebuildCommand::Progress(long)).unwrap();
    let stored = &c.state.rebuild_record().unwrap().progress;
    assert_eq!((stored.activity.len(), stored.at_risk.len()), (MAX_TEXT_LEN - 1, MAX_FINDINGS));

    let discard = || RebuildCommand::Discard(Vec::new());
    assert_eq!(needed_level(&Command::Restore(RestoreCommand::Rebuild(discard()))), 17);
    assert!(matches!(rebuild(&mut Cluster::new(), discard()), Err(Rejection::FeatureLevel { .. })));
    assert_conflict(&rebuild(&mut backup(), discard()).unwrap_err(), "never restored");
    let waiver = RebuildCommand::ContinueWithout(Waiver::default());
    assert_conflict(&rebuild(&mut rebuilt_cluster(), waiver).unwrap_err(), "no rebuild is running");
}

#[test]
fn a_rebuild_lowers_marks_to_the_ends_and_accepts_the_partitions_that_it_adds() {
    let mut c = backup();
    c.control(ControlAction::RaiseFeatureLevel { level: FEATURE_LEVEL });
    let grow = Command::AlterTopic { topic: TopicId(1), version: None, partitions: Some(3), config: None };
    c.ok(c.session(11), grow);
    c.control(crate::growth::store(2, &[(0, 8), (1, 7)]));
    c.state.prepare_rebuild(NOW_MS, Some(4));
    let mut old_quorum = Cluster::empty();
    old_quorum.lead(Command::Init { cluster: CLUSTER });
    let refusal = import(&mut at_level(old_quorum), &c.state, ImportScope::Quorum);
    assert!(matches!(refusal, Err(Rejection::FeatureLevel { needed: 20, .. })), "{refusal:?}");

    // The topic grew once more after the backup.
    let topics = vec![TopicRecord { partitions: 5, ..c.state.topic(TopicId(1)).unwrap().clone() }];
    let partitions =
        vec![chain(p(0), vec![ledger(1, p(0), 0..10)]), chain(p(1), vec![ledger(3, p(1), 0..4)])];
    let state = installed(&c, RebuildPlan { topics, partitions, ..RebuildPlan::default() });
    let growths = &state.topic_control(TopicId(1)).unwrap().growths;
    assert_eq!(growths.0[0].marks, [Some(Offset(8)), Some(Offset(4))]);
    assert_eq!(growths.admit(5, 5), tidemill_types::growth::Admission::Accept);
}
