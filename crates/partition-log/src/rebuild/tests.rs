//! The planner's decisions about bookies, topics, orphans and replicas. The model in `sim` explores the histories of one chain.

use tidemill_metadata::State;
use tidemill_types::{
    CleanupPolicy, EntryId, EntryRange, LedgerId, Offset, TopicConfig, TopicId, TopicName, TopicRecord,
    Version,
    meta::{Answer, Query},
    mirror::MIRROR_STATE,
    rebuild::{
        FindingKind, NO_BOOKIE_DATA, RebuildAnswer, RebuildPlan, RebuildProgress, RebuildQuery,
        RebuildRecord, RebuiltElement, Waiver,
    },
    restore::{RestoreAnswer, RestoreQuery},
};

use super::{
    Evidence, Needs, Objects, Planned, Setup, fixture::*, late_orphans, plan, promotion::Stamped, replicas,
};
use crate::{
    OFFSETS_GIVEN_UP,
    envelope::{Kind, LedgerEnd, LedgerHeader, TopicStamp},
};

const ALL: [u8; 3] = [0, 1, 2];
/// The first ledger after the backup.
const NEW: u64 = 10;

fn named(id: u64, name: &str) -> TopicRecord {
    topic(id, TopicName::new(name).unwrap())
}

struct Case {
    state: State,
    record: RebuildRecord,
    evidence: Evidence,
    setup: Setup,
}

impl Case {
    /// A cluster of three bookies, of which these have joined.
    fn new(backup: RebuildPlan, live: &[u8]) -> Self {
        let record = RebuildRecord {
            first_unknown: LedgerId(NEW),
            expected_bookies: Some(3),
            ..RebuildRecord::default()
        };
        Self {
            state: restored(backup, live).unwrap(),
            record,
            evidence: Evidence::default(),
            setup: Setup::default(),
        }
    }

    /// A snapshot and so many records on these bookies. All entries but the last are confirmed.
    fn store(&mut self, ledger: u64, header: Option<&LedgerHeader>, base: i64, records: i64, on: &[u8]) {
        for entry in 0..=records {
            let (kind, offset) =
                if entry == 0 { (Kind::State, base) } else { (Kind::Data, base + entry - 1) };
            self.evidence
                .heads
                .insert((LedgerId(ledger), EntryId(entry)), Some(head(entry, kind, offset, header)));
        }
        self.evidence
            .ledgers
            .insert(LedgerId(ledger), on.iter().map(|n| replica(*n, 0, records, records - 1)).collect());
    }

    /// A ledger with a header, on all bookies.
    fn append(&mut self, ledger: u64, topic: &TopicRecord, after: Option<LedgerEnd>, records: i64) {
        let base = after.map_or(0, |end| end.next_offset.0);
        self.store(ledger, Some(&header(topic, base, &ALL, after)), base, records, &ALL);
    }

    fn planned(&mut self) -> Planned {
        run(&self.state, &self.record, &mut self.evidence, &self.setup).unwrap()
    }

    fn waiting(&mut self) -> RebuildProgress {
        match self.planned() {
            Planned::Waiting(progress) => progress,
            other => panic!("{other:?}"),
        }
    }

    /// The plan, which the state accepts.
    fn ready(&mut self) -> RebuildPlan {
        match self.planned() {
            Planned::Ready(plan) => {
                self.state.clone().install_rebuild(RebuildPlan::clone(&plan)).unwrap();
                *plan
            }
            other => panic!("{other:?}"),
        }
    }
}

/// The first chain, as the ledger (0 for a gap) and the offsets of each element.
fn chain(plan: &RebuildPlan) -> Vec<(u64, i64, i64)> {
    let span = |element: &RebuiltElement| match element {
        RebuiltElement::Ledger { base_offset, record, .. } => {
            (record.id.0, base_offset.0, base_offset.0.saturating_add_unsigned(record.records.unwrap()))
        }
        RebuiltElement::Gap { base_offset, end, .. } => (0, base_offset.0, end.0),
        RebuiltElement::Manifest(segment) => panic!("{segment:?}"),
    };
    plan.partitions[0].chain.iter().map(span).collect()
}

fn orphans(plan: &RebuildPlan) -> Vec<u64> {
    plan.orphans.iter().map(|orphan| orphan.ledger.0).collect()
}

fn findings(plan: &RebuildPlan) -> Vec<(FindingKind, &str)> {
    plan.report.findings.iter().map(|finding| (finding.kind, finding.topic.as_str())).collect()
}

fn with_open_ledger(topic: &TopicRecord) -> RebuildPlan {
    backup(topic, 0, vec![element(1, 0, &ALL, None)])
}

#[test]
fn only_first_entries_and_the_last_one_of_the_chain_are_read() {
    let (t, mut case) = (named(1, "t"), Case::new(RebuildPlan::default(), &ALL));
    case.append(NEW, &t, None, 5);
    case.append(NEW + 1, &t, Some(end(NEW, 4, 4)), 3);
    let (mut all, mut read) = (std::mem::take(&mut case.evidence.heads), Vec::new());
    while let Err(Needs::Heads(wanted)) = plan(&case.state, &case.record, &case.evidence, &case.setup) {
        read.extend(wanted.iter().map(|(ledger, entry)| (ledger.0, entry.0)));
        case.evidence.heads.extend(wanted.into_iter().map(|key| (key, all.remove(&key).unwrap())));
    }
    assert_eq!(read, [(NEW, 0), (NEW + 1, 0), (NEW + 1, 3)]);
    let plan = case.ready();
    assert_eq!(chain(&plan), [(NEW, 0, 4), (NEW + 1, 4, 7)]);
    assert_eq!((plan.report.ledgers, plan.report.bytes, orphans(&plan)), (2, 9, vec![]));
}

#[test]
fn b1_it_waits_for_every_bookie_and_says_what_continuing_would_lose() {
    let mut single = named(1, "single");
    single.config.replication.ack_quorum = 1;
    let (safe, mut case) = (named(2, "safe"), Case::new(RebuildPlan::default(), &[0, 1]));
    case.record.expected_bookies = Some(4);
    case.store(NEW, Some(&header(&single, 0, &ALL, None)), 0, 3, &[0, 1]);
    case.store(NEW + 1, Some(&header(&safe, 0, &ALL, None)), 0, 3, &[0, 1]);
    let progress = case.waiting();
    assert_eq!((progress.joined, progress.waiver()), (2, Waiver { bookies: vec![bookie(2)], unnamed: 1 }));
    assert!(progress.at_risk[0].ends_with("topics: safe, single"), "{progress:?}");

    join(&mut case.state, 3, "bookie-3").unwrap();
    let progress = case.waiting();
    assert!(progress.at_risk[0].ends_with("topics: single"), "{progress:?}");
    case.record.waived = progress.waiver();
    let plan = case.ready();
    assert_eq!(chain(&plan), [(NEW, 0, 2), (0, 2, 2 + OFFSETS_GIVEN_UP)]);
    assert_eq!((orphans(&plan), plan.report.without.len()), (vec![NEW], 1));
    assert_eq!(plan.partitions[1].chain.len(), 1);
}

#[test]
fn b1_only_a_bookie_with_its_disks_stands_in_for_one_of_the_backup() {
    let mut case = Case::new(RebuildPlan::default(), &ALL);
    case.state.install_rebuild(RebuildPlan::default()).unwrap();
    case.state.prepare_rebuild(2_000, None);
    case.record.expected_bookies = None;
    join(&mut case.state, 0, "bookie-0").unwrap();
    join(&mut case.state, 3, "bookie-1").unwrap();
    join(&mut case.state, 4, "bookie-2").unwrap();
    case.record.empty_bookies = vec![bookie(4)];
    let names: Vec<String> = case.waiting().missing.into_iter().map(|bookie| bookie.name).collect();
    assert_eq!(names, ["bookie-2"]);

    case.record.expected_bookies = Some(2);
    let plan = case.ready();
    assert_eq!((plan.lost_bookies, plan.report.without), (vec![bookie(1), bookie(2)], vec![]));
}

#[test]
fn b6_a_later_rebuild_skips_further() {
    let (t, mut case) = (named(1, "t"), Case::new(RebuildPlan::default(), &[]));
    case.state.prepare_rebuild(61_000, None);
    join(&mut case.state, 0, "bookie-0").unwrap();
    case.record.waived.unnamed = 2;
    case.store(NEW, Some(&header(&t, 0, &[0], None)), 0, 1, &[0]);
    assert_eq!(chain(&case.ready()), [(NEW, 0, 0), (0, 0, OFFSETS_GIVEN_UP + 60_000_000)]);
}

#[test]
fn a_topic_that_the_backup_lacks_keeps_its_records_unless_it_is_internal() {
    let mut case = Case::new(RebuildPlan::default(), &ALL);
    let mut internal = named(2, "__offsets");
    internal.config.cleanup.policy = CleanupPolicy::Compact;
    case.setup.internal_topics =
        vec![("__offsets", TopicConfig::default()), ("__offsets", internal.config.clone())];
    case.append(NEW, &TopicRecord { partitions: 3, ..named(1, "t") }, None, 1);
    case.append(NEW + 1, &internal, None, 1);
    let plan = case.ready();
    assert!(plan.topics[0].config.is_unknown() && plan.topics[0].partitions == 3);
    assert_eq!(
        (&plan.topics[1].config, findings(&plan)),
        (&internal.config, vec![(FindingKind::TopicFound, "t")])
    );
}

#[test]
fn changed_retention_is_suspended_and_more_partitions_are_added() {
    let mut old = named(1, "t");
    (old.config.retention_bytes, old.config.roll_bytes) = (Some(1 << 20), Some(1 << 20));
    for (retention_bytes, is_unknown) in [(Some(1 << 20), false), (Some(1 << 30), true)] {
        let config = TopicConfig { retention_bytes, ..old.config.clone() };
        let mut case = Case::new(backup(&old, 0, Vec::new()), &ALL);
        case.append(NEW, &TopicRecord { version: Version(5), partitions: 2, config, ..old.clone() }, None, 1);
        let TopicRecord { config, partitions, .. } = case.ready().topics.remove(0);
        assert_eq!((config.is_unknown(), config.retention_bytes.is_none()), (is_unknown, is_unknown));
        assert_eq!((partitions, config.roll_bytes), (2, old.config.roll_bytes));
        let digest = crate::envelope::cleanup_digest(&TopicConfig { retention_bytes, ..old.config.clone() });
        let former: Option<u32> = config.settings.parse(tidemill_types::rebuild::FORMER_CLEANUP);
        assert_eq!(former, is_unknown.then_some(digest));
    }
}

#[test]
fn a_topic_that_was_created_again_replaces_the_old_one_and_its_ledgers() {
    let old = named(1, "t");
    let mut case = Case::new(with_open_ledger(&old), &ALL);
    case.append(1, &old, None, 4);
    case.append(NEW, &named(7, "t"), None, 2);
    let plan = case.ready();
    assert_eq!((&plan.removed_topics, plan.topics[0].id), (&vec![TopicId(1)], TopicId(7)));
    assert_eq!((chain(&plan), orphans(&plan)), (vec![(NEW, 0, 2)], vec![]));
}

#[test]
fn a_topic_without_ledgers_was_deleted_only_if_nothing_else_explains_it() {
    let t = named(1, "t");
    assert_eq!(Case::new(with_open_ledger(&t), &ALL).ready().removed_topics, [TopicId(1)]);
    assert_eq!(Case::new(backup(&t, 0, Vec::new()), &ALL).ready().removed_topics, []);

    let mut away = Case::new(with_open_ledger(&t), &[0, 1]);
    away.record.waived.unnamed = 1;
    assert_eq!(away.ready().removed_topics, []);

    let mut released = Case::new(with_open_ledger(&t), &ALL);
    released.store(NEW, None, 50, 5, &ALL);
    let plan = released.ready();
    assert_eq!((chain(&plan), orphans(&plan)), (vec![(0, 0, 55)], vec![NEW]));
}

#[test]
fn ledgers_of_a_released_version_are_orphans_and_their_offsets_are_not_used_again() {
    let t = named(1, "t");
    let with_orphan_at = |base| {
        let mut case = Case::new(with_open_ledger(&t), &ALL);
        case.store(1, None, 0, 5, &ALL);
        case.store(NEW, None, base, 3, &ALL);
        case.ready()
    };
    let plan = with_orphan_at(5);
    assert_eq!((chain(&plan), findings(&plan)), (vec![(1, 0, 5), (0, 5, 8)], vec![(FindingKind::Gap, "t")]));
    let (orphan, records) = (&plan.orphans[0], plan.orphans[0].records.as_ref().unwrap());
    assert_eq!(
        (orphan.bytes, orphan.holders.len(), records.base_offset, records.end),
        (4, 3, Offset(5), Offset(8))
    );
    // The last entry may have been after the ledger's end.
    assert_eq!(chain(&with_orphan_at(4)), [(1, 0, 4), (0, 4, 7)]);
    assert_eq!(chain(&with_orphan_at(9)), [(1, 0, 5)]);
}

#[test]
fn a_header_adopts_a_predecessor_without_one() {
    let t = named(1, "t");
    let mut case = Case::new(backup(&t, 0, Vec::new()), &ALL);
    case.store(NEW, None, 0, 2, &ALL);
    case.store(NEW + 1, None, 2, 4, &ALL);
    case.append(NEW + 2, &t, Some(end(NEW + 1, 3, 5)), 1);
    let plan = case.ready();
    assert_eq!(
        (chain(&plan), orphans(&plan)),
        (vec![(0, 0, 2), (NEW + 1, 2, 5), (NEW + 2, 5, 6)], vec![NEW])
    );
}

#[test]
fn a_ledger_is_adopted_up_to_a_damaged_entry_and_the_rest_is_kept() {
    let (t, mut case) = (named(1, "t"), Case::new(RebuildPlan::default(), &ALL));
    case.append(NEW, &t, None, 6);
    case.append(NEW + 1, &t, Some(end(NEW, 6, 6)), 1);
    for n in ALL {
        case.evidence.note_damage(bookie(n), LedgerId(NEW), EntryId(3));
    }
    let plan = case.ready();
    assert_eq!((chain(&plan), orphans(&plan)), (vec![(NEW, 0, 2), (0, 2, 6), (NEW + 1, 6, 7)], vec![NEW]));
    assert_eq!((&plan.orphans[0].records, plan.orphans[0].bytes), (&None, 4));
    assert!(plan.orphans[0].reason.contains("offsets 2 to 5"), "{:?}", plan.orphans);

    for n in ALL {
        case.evidence.note_damage(bookie(n), LedgerId(NEW + 1), EntryId(0));
    }
    assert!(matches!(chain(&case.ready())[..], [(NEW, 0, 2), (0, 2, to)] if to >= 7));
}

#[test]
fn a_half_collected_front_leaves_a_gap_except_in_an_internal_topic() {
    let rebuilt = |name| {
        let (t, mut case) = (named(1, name), Case::new(RebuildPlan::default(), &ALL));
        case.append(NEW + 1, &t, Some(end(NEW, 2, 2)), 2);
        case.append(NEW + 2, &t, Some(end(NEW + 1, 2, 4)), 0);
        case.append(NEW + 4, &t, Some(end(NEW + 3, 2, 6)), 1);
        let plan = case.ready();
        (plan.partitions[0].log_start.0, chain(&plan), orphans(&plan))
    };
    assert_eq!(rebuilt("t"), (2, vec![(NEW + 1, 2, 4), (0, 4, 6), (NEW + 4, 6, 7)], vec![]));
    assert_eq!(rebuilt("__state"), (6, vec![(NEW + 4, 6, 7)], vec![]));
}

#[test]
fn fragments_follow_the_entries_and_not_the_backup() {
    let layout = |held: &[(u8, i64, i64)]| {
        let held: Vec<_> = held.iter().map(|&(n, first, last)| replica(n, first, last, -1)).collect();
        let (fragments, unchecked) = replicas::fragments(&held, EntryId(9), 3);
        (fragments.into_iter().map(|f| (f.first_entry.0, f.ensemble)).collect::<Vec<_>>(), unchecked)
    };
    let on = |ensemble: [u8; 3]| ensemble.map(bookie).to_vec();
    assert_eq!(layout(&[(1, 0, 9), (2, 0, 12), (3, 0, 9), (4, 10, 12)]), (vec![(0, on([1, 2, 3]))], false));
    assert_eq!(layout(&[(1, 0, 9), (2, 0, 9), (3, 0, 4)]), (vec![(0, on([1, 2, 3]))], true));
    let changed = layout(&[(1, 0, 9), (2, 0, 9), (3, 0, 4), (4, 5, 9)]);
    assert_eq!(changed, (vec![(0, on([1, 2, 3])), (5, on([1, 2, 4]))], false));
}

#[test]
fn b5_only_unconfirmed_entries_with_too_few_replicas_are_copied() {
    let held = [replica(0, 0, 9, 5), replica(1, 0, 2, 1), replica(2, 0, 7, 4)];
    let copies = replicas::write_backs(LedgerId(1), &held, EntryId(9), 2, &[bookie(3)]);
    let copies: Vec<_> = copies.into_iter().map(|copy| (copy.entries, copy.from, copy.to)).collect();
    assert_eq!(copies, [(EntryRange { first: EntryId(8), last: EntryId(9) }, bookie(0), vec![bookie(1)])]);
}

#[test]
fn b11_a_bookie_that_returns_keeps_what_the_gaps_lack() {
    let t = named(1, "t");
    let mut case = Case::new(backup(&t, 0, vec![element(1, 0, &[1, 2], Some(end(1, 2, 2)))]), &[0]);
    case.record.waived.unnamed = 2;
    case.store(NEW + 1, Some(&header(&t, 2, &[0, 1], Some(end(1, 2, 2)))), 2, 3, &[0]);
    let plan = case.ready();
    assert_eq!(chain(&plan)[..2], [(0, 0, 2), (NEW + 1, 2, 4)]);
    case.state.install_rebuild(plan).unwrap();

    // The backup's ledger, one that was closed empty, and one after the last that was found.
    case.store(1, Some(&header(&t, 0, &[1, 2], None)), 0, 2, &[1]);
    case.store(NEW, Some(&header(&t, 2, &[1, 2], Some(end(1, 2, 2)))), 2, 1, &[1]);
    case.store(NEW + 2, Some(&header(&t, 5, &[1, 2], Some(end(NEW + 1, 3, 5)))), 5, 1, &[1]);
    let found = late_orphans(&case.state, &case.evidence).unwrap();
    let found: Vec<_> = found.iter().map(|orphan| (orphan.ledger.0, orphan.records.is_some())).collect();
    assert_eq!(found, [(1, true), (NEW + 1, false), (NEW + 2, true)]);
}

#[test]
fn b12_offloaded_records_are_never_taken_for_deleted_ones() {
    let (t, mut case) = (named(1, "t"), Case::new(RebuildPlan::default(), &ALL));
    let after_upload = LedgerHeader { has_bucket: true, ..header(&t, 4, &ALL, Some(end(NEW, 4, 4))) };
    case.store(NEW + 1, Some(&after_upload), 4, 1, &ALL);
    for has_another_bucket in [false, true] {
        case.setup.has_bucket = has_another_bucket;
        assert_eq!(case.planned(), Planned::NeedsBucket(None));
    }

    case.setup.accepts_gaps = true;
    assert_eq!(chain(&case.ready()), [(0, 0, 4), (NEW + 1, 4, 5)]);

    (case.setup.accepts_gaps, case.evidence.objects) = (false, Some(Objects::default()));
    assert_eq!(chain(&case.ready()), [(NEW + 1, 4, 5)]);
}

#[test]
fn b13_a_header_shows_a_promotion_unless_the_settings_changed_too() {
    let in_state = |state: Option<&str>, retention_ms| {
        let mut topic = named(1, "t");
        topic.config.retention_ms = retention_ms;
        topic.config.settings.set(MIRROR_STATE, state.map(str::to_owned));
        topic
    };
    let backup = in_state(Some("mirroring"), None).config;
    let stamped = |topic: TopicRecord| Stamped::of(&backup, &TopicStamp::of(CLUSTER, &topic));
    assert_eq!(stamped(in_state(None, None)), Stamped::Promoted);
    assert_eq!(stamped(in_state(Some("stopped"), None)), Stamped::Unchanged);
    assert_eq!(stamped(in_state(None, Some(1_000))), Stamped::Unknown);
}

#[test]
fn b14_only_a_partition_that_lost_nothing_lets_its_mirrors_continue() {
    let epoch = |live: &[u8]| {
        let t = named(1, "t");
        let mut case = Case::new(with_open_ledger(&t), live);
        case.record.waived.unnamed = 2;
        case.store(1, Some(&header(&t, 0, live, None)), 0, 3, live);
        let before = case.state.partition(PARTITION).unwrap().epoch.0;
        let plan = case.ready();
        case.state.install_rebuild(plan).unwrap();
        // The restore had added 8,192 to the backup's epoch.
        case.state.partition(PARTITION).unwrap().epoch.0 + 8_192 - before
    };
    assert_eq!((epoch(&ALL), epoch(&[0, 1]), epoch(&[0])), (8_192, 8_192, 65_536));
}

#[test]
fn b15_there_is_no_plan_if_the_cluster_had_records_and_no_bookie_has_data() {
    let t = named(1, "t");
    let with = |backup, live: &[u8]| {
        let mut case = Case::new(backup, live);
        case.setup.needs_data = true;
        case
    };
    // Bookies that have served since an earlier attempt do not count as empty.
    assert_eq!(with(with_open_ledger(&t), &[3, 4, 5]).planned(), Planned::NoData);
    assert_eq!(with(with_open_ledger(&t), &ALL).ready().removed_topics, [TopicId(1)]);
    assert_eq!(with(backup(&t, 0, Vec::new()), &[3, 4, 5]).ready().removed_topics, []);

    let mut case = with(with_open_ledger(&t), &[3]);
    case.record.empty_bookies = vec![bookie(3)];
    let progress = case.waiting();
    assert_eq!(progress.at_risk[0], NO_BOOKIE_DATA);
    case.record.waived = progress.waiver();
    assert_eq!(case.planned(), Planned::NoData);
}

#[test]
fn every_topic_that_may_have_returned_is_listed_beyond_the_limit_on_findings() {
    let mut case = Case::new(backup(&named(1, "empty"), 0, Vec::new()), &ALL);
    case.record.backup_ms = Some(2_000);
    case.append(NEW, &named(2, "__internal"), None, 1);
    // In these tests, an entry's append time is its offset.
    case.store(NEW + 1, Some(&header(&named(3, "late"), 3_000, &ALL, None)), 3_000, 5, &ALL);
    for id in 100..1_200 {
        case.append(id, &named(id, &format!("t{id}")), None, 1);
    }
    let plan = case.ready();
    let times = |at: usize| {
        let entry = &plan.returned[at];
        (entry.name.as_str(), entry.deleted_after_ms, entry.truncated_after_ms)
    };
    assert_eq!([times(0), times(1)], [("empty", 2_000, None), ("late", 3_004, Some(3_000))]);

    case.state.install_rebuild(plan).unwrap();
    let state = State::decode(&case.state.snapshot().encode().unwrap()).unwrap();
    let query = Query::Restore(RestoreQuery::Rebuild(RebuildQuery::Returned { from: 1_100 }));
    let Answer::Restore(RestoreAnswer::Rebuild(RebuildAnswer::Returned(rest))) = state.query(&query) else {
        panic!("another response")
    };
    assert_eq!(rest.len(), 2);
}
