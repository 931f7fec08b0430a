//! What each change of the source leads to.

use tidemill_kafka_wire::messages::{FetchedPartition, WithheldOffsets};

use super::*;
use crate::copy::batches::tests::{data, response};

const ROUTE: Route = Route { leader: 1, epoch: 5 };
const PATIENCE: Duration = Duration::from_secs(10);
const HOUR: u64 = 3_600;
const COMPACTED: Cleanup =
    Cleanup { tombstone_retention: Some(Duration::from_secs(HOUR)), deletes_on_ack: false };

/// A partition whose log ends at 10, in leader epoch 3. Its clock starts at the timestamp of the test's records.
struct Case {
    follower: Follower,
    position: MirrorPosition,
    start: Instant,
}

impl Case {
    fn new(cleanup: Cleanup) -> Self {
        Self::opened(10, None, cleanup)
    }

    fn opened(end: i64, backlog: Option<&Backlog>, cleanup: Cleanup) -> Self {
        let (start, end) = (Instant::now(), Offset(end));
        let mut follower = Follower::new(2, end, None, backlog, start);
        follower.set_route(ROUTE, cleanup);
        let source_epoch = (end.0 > 0).then_some(3);
        let position =
            MirrorPosition { log_start: Offset(0), durable_end: end, next_offset: end, source_epoch };
        Self { follower, position, start }
    }

    fn at(&self, secs: u64) -> Instant {
        self.start + Duration::from_secs(secs)
    }

    fn moment(&self, secs: u64) -> Moment {
        Moment { now: self.at(secs), wall_ms: 1_000 + 1_000 * secs.cast_signed() }
    }

    /// Stores the note that is due, if any.
    fn note(&mut self, secs: u64) -> Option<Note> {
        let (durable, at) = (self.position.next_offset, self.moment(secs));
        let note = self.follower.next_note(durable, Sharing { in_topic: 1, on_broker: 1 }, at)?;
        self.follower.noted(&note);
        Some(note)
    }

    /// The next owner, which starts at `secs` with the note that was due at `noted`.
    fn taken_over(mut self, noted: u64, secs: u64) -> Self {
        let Some(Note::Store(backlog)) = self.note(noted) else { panic!("no note is due") };
        let (end, at) = (self.position.next_offset, self.moment(secs));
        self.follower = Follower::new(2, end, Some(at.wall_ms), Some(&backlog), at.now);
        self.follower.set_route(ROUTE, COMPACTED);
        self
    }

    fn validate(&mut self, route: Route, leader_epoch: i32, end_offset: i64, secs: u64) {
        let (found, now) = (EpochEnd { leader_epoch, end_offset, ..Default::default() }, self.at(secs));
        self.follower.on_epoch_end(&self.position, (route, 7), &found, PATIENCE, now);
    }

    /// Applies the append that results, if any.
    fn fetch(&mut self, fetched: &FetchedPartition, secs: u64) {
        let at = self.moment(secs);
        if let Some(Write::Append(append)) = self.follower.on_fetch(&self.position, fetched, at) {
            assert_eq!(append.expected_offset, self.position.next_offset);
            self.position.next_offset = append.next_offset;
        }
    }

    fn out_of_range(&mut self, start: i64, end: i64) -> Option<Write> {
        self.validate(ROUTE, 3, 10, 0);
        self.fetch(&FetchedPartition { error: Code::OFFSET_OUT_OF_RANGE, ..Default::default() }, 0);
        assert_eq!(self.step(ROUTE, 7), Step::Locate);
        self.follower.on_range(&self.position, (Offset(start), Offset(end)), self.start)
    }

    fn step(&self, route: Route, connection: u64) -> Step {
        self.follower.step(&self.position, route, connection)
    }

    fn reason(&self) -> Option<StopReason> {
        self.follower.verdict().map(|(reason, _)| *reason)
    }

    fn detail(&self) -> &str {
        &self.follower.verdict().unwrap().1
    }
}

#[test]
fn the_end_is_validated_after_a_takeover_a_reconnection_a_leader_change_or_an_error() {
    let mut case = Case::new(Cleanup::default());
    assert_eq!(case.step(ROUTE, 1), Step::Validate);
    case.validate(ROUTE, 3, 10, 0);
    assert_eq!((case.step(ROUTE, 1), case.step(ROUTE, 7), case.reason()), (Step::Fetch, Step::Fetch, None));
    assert_eq!(case.step(ROUTE, 8), Step::Validate);
    assert_eq!(case.step(Route { epoch: 6, ..ROUTE }, 7), Step::Validate);
    case.fetch(&FetchedPartition { error: Code::NOT_LEADER_OR_FOLLOWER, ..Default::default() }, 0);
    assert_eq!((case.follower.route(), case.step(ROUTE, 7)), (None, Step::Validate));
}

#[test]
fn a_truncated_source_stops_the_topic_and_names_the_offset() {
    let mut case = Case::new(Cleanup::default());
    case.validate(ROUTE, 3, 8, 0);
    assert_eq!(case.reason(), Some(StopReason::Diverged));
    assert_eq!(case.detail(), "partition 2: the source was truncated to offset 8, but the copy ends at 10");

    let mut case = Case::new(Cleanup::default());
    assert_eq!((case.out_of_range(0, 9), case.reason()), (None, Some(StopReason::Diverged)));
}

#[test]
fn a_source_whose_quorum_was_restored_has_diverged_even_if_its_log_is_longer() {
    let mut case = Case::new(Cleanup::default());
    case.validate(Route { epoch: 1_000, ..ROUTE }, 3, 50, 0);
    assert_eq!(case.reason(), None);
    // The backup is from epoch 1.
    case.validate(Route { epoch: 1 + 65_536, ..ROUTE }, 3, 50, 0);
    assert_eq!(case.reason(), Some(StopReason::Diverged));
    assert!(
        case.detail().contains("from 3 to 65537") && case.detail().ends_with("offset 10"),
        "{}",
        case.detail()
    );
}

#[test]
fn an_unclean_leader_with_a_longer_log_of_an_earlier_epoch_has_diverged() {
    let mut case = Case::new(Cleanup::default());
    case.validate(ROUTE, 2, 50, 0);
    assert_eq!(case.reason(), Some(StopReason::Diverged));
}

#[test]
fn a_source_that_lacks_the_epoch_has_diverged_only_if_that_lasts() {
    for (route, leader_epoch, end) in [(ROUTE, -1, -1), (Route { epoch: 2, ..ROUTE }, 2, 4)] {
        let mut case = Case::new(Cleanup::default());
        case.validate(route, leader_epoch, end, 0);
        case.validate(ROUTE, 3, 10, 5);
        case.validate(route, leader_epoch, end, 20);
        assert_eq!((case.reason(), case.step(route, 7)), (None, Step::Validate));
        case.validate(route, leader_epoch, end, 30);
        assert_eq!(case.reason(), Some(StopReason::Diverged));
    }
}

#[test]
fn an_offset_that_is_in_range_again_is_validated_before_it_is_fetched() {
    let mut case = Case::new(Cleanup::default());
    assert_eq!((case.out_of_range(0, 20), case.reason()), (None, None));
    assert_eq!(case.step(ROUTE, 7), Step::Validate);
}

#[test]
fn retention_that_overtakes_the_mirror_is_a_loss_unless_the_records_were_acknowledged() {
    assert_eq!(Case::new(Cleanup::default()).out_of_range(25, 40), Some(Write::Lost(Offset(25))));
    let gap = MirroredAppend {
        expected_offset: Offset(10),
        batches: Vec::new(),
        next_offset: Offset(25),
        source_epoch: None,
    };
    let mut queue = Case::new(Cleanup { deletes_on_ack: true, ..Cleanup::default() });
    assert_eq!(queue.out_of_range(25, 40), Some(Write::Append(gap)));
}

#[test]
fn what_a_tidemill_source_has_lost_or_withholds_is_counted_within_the_offsets_that_are_passed() {
    let write = |lost_until, withheld: &[(i64, i64)]| {
        let withheld = withheld.iter().map(|&(from, to)| WithheldOffsets { from, to }).collect();
        let fetched = FetchedPartition { lost_until, withheld, ..response(40, vec![data(20, None)]) };
        let mut case = Case::new(Cleanup::default());
        let at = case.moment(0);
        case.follower.on_fetch(&case.position, &fetched, at).unwrap()
    };
    assert_eq!(write(20, &[]), Write::Lost(Offset(20)));
    assert!([-1, 10, 41].into_iter().all(|lost_until| matches!(write(lost_until, &[]), Write::Append(_))));
    let Write::Incomplete(append, parts) = write(-1, &[(8, 12), (11, 14), (19, 17), (22, i64::MAX)]) else {
        panic!("nothing is counted")
    };
    assert_eq!(append.next_offset, Offset(22));
    assert_eq!(parts, [Offset(10)..Offset(12), Offset(12)..Offset(14)]);
}

#[test]
fn only_a_partition_that_has_not_followed_its_source_yet_starts_at_the_log_start() {
    let mut new = Case::opened(0, None, Cleanup::default());
    assert_eq!(new.step(ROUTE, 1), Step::Fetch);
    assert_eq!(new.out_of_range(25, 40), Some(Write::Start(Offset(25))));

    let mut was_empty = Case::opened(0, None, Cleanup::default());
    was_empty.fetch(&response(0, Vec::new()), 0);
    assert_eq!(was_empty.out_of_range(25, 40), Some(Write::Lost(Offset(25))));
}

#[test]
fn the_start_of_an_empty_partition_is_stored_once_so_that_its_next_owner_counts_a_loss() {
    let mut first = Case::opened(0, None, Cleanup::default());
    assert!(!first.follower.must_store_start(Offset(0)));
    first.fetch(&response(0, Vec::new()), 0);
    assert_eq!([0, 1].map(|end| first.follower.must_store_start(Offset(end))), [true, false]);
    first.follower.start_stored();
    assert!(!first.follower.must_store_start(Offset(0)));

    let mut next = Case::opened(0, None, Cleanup::default());
    next.follower.start_stored();
    assert_eq!(next.out_of_range(15, 20), Some(Write::Lost(Offset(15))));
}

#[test]
fn an_idle_partition_follows_the_log_start_without_a_write() {
    let mut case = Case::new(Cleanup::default());
    case.fetch(&FetchedPartition { log_start: 6, ..response(10, Vec::new()) }, 1);
    assert_eq!((case.follower.source_start(), case.position.next_offset), (Offset(6), Offset(10)));
}

#[test]
fn a_compacted_topic_stops_if_it_lags_by_more_than_the_tombstones_live() {
    for (cleanup, outage, reason) in [
        (COMPACTED, HOUR - 1, None),
        (COMPACTED, HOUR + 1, Some(StopReason::TombstonesMissed)),
        (Cleanup::default(), HOUR + 1, None),
    ] {
        let mut case = Case::new(cleanup);
        case.fetch(&response(10, Vec::new()), 0);
        case.fetch(&response(22, vec![data(20, None)]), outage);
        assert_eq!(case.reason(), reason);
        assert_eq!(case.position.next_offset, Offset(if reason.is_some() { 10 } else { 22 }));
    }
}

#[test]
fn a_backlog_without_gaps_has_lost_no_tombstone_however_old_it_is() {
    let missed = Some(StopReason::TombstonesMissed);
    for (second, high_watermark, reason) in [(12, 14, None), (13, 15, missed), (12, 20, None)] {
        let mut case = Case::new(COMPACTED);
        case.fetch(&response(10, Vec::new()), 0);
        case.fetch(&response(high_watermark, vec![data(10, None), data(second, None)]), 5 * HOUR);
        assert_eq!(case.reason(), reason);
    }
}

#[test]
fn an_overdue_backlog_is_copied_up_to_its_first_gap_once_the_next_owner_can_know_its_age() {
    let mut case = Case::new(COMPACTED);
    case.fetch(&response(10, Vec::new()), 0);
    case.fetch(&response(20, vec![data(10, None)]), 5 * HOUR);
    assert_eq!((case.reason(), case.position.next_offset), (None, Offset(10)));
    let mut case = case.taken_over(5 * HOUR, 5 * HOUR);
    for base in [10, 12, 14] {
        case.fetch(&response(20, vec![data(base, None)]), 5 * HOUR);
    }
    assert_eq!((case.reason(), case.position.next_offset), (None, Offset(16)));
    case.fetch(&response(20, vec![data(18, None)]), 5 * HOUR);
    assert_eq!(case.reason(), Some(StopReason::TombstonesMissed));
}

/// A partition that is current, and was last written five hours ago.
fn quiet() -> Case {
    let mut case = Case::new(COMPACTED);
    case.follower.waiting = Waiting::new(Offset(10), Some(1_000), None);
    case.fetch(&response(10, Vec::new()), 5 * HOUR);
    case
}

#[test]
fn the_next_owner_of_a_quiet_partition_counts_from_its_note_unless_a_restore_has_shortened_the_log() {
    let missed = Some(StopReason::TombstonesMissed);
    for (end, outage, reason) in [(10, 60, None), (10, HOUR + 1, missed), (8, 60, missed)] {
        let mut case = quiet();
        let Some(Note::Store(note)) = case.note(5 * HOUR) else { panic!("no note is due") };
        case.position.next_offset = Offset(end);
        case.follower = Follower::new(2, Offset(end), Some(1_000), Some(&note), case.at(5 * HOUR + outage));
        case.follower.set_route(ROUTE, COMPACTED);
        case.fetch(&response(90, vec![data(10, None), data(13, None)]), 5 * HOUR + outage);
        assert_eq!(case.reason(), reason);
    }
}

#[test]
fn a_quiet_partition_renews_its_note_rarely_and_clears_it_after_a_write() {
    let mut case = quiet();
    let crowded = Sharing { in_topic: 1, on_broker: 3_600 };
    assert_eq!(case.follower.next_note(Offset(10), crowded, case.moment(5 * HOUR)), None);
    let notes = (5 * HOUR..6 * HOUR).filter_map(|secs| {
        case.fetch(&response(10, Vec::new()), secs);
        case.note(secs)
    });
    assert_eq!(notes.count(), 4);
    case.fetch(&response(12, vec![data(10, None)]), 6 * HOUR);
    assert_eq!(case.note(6 * HOUR), Some(Note::Clear));
}

#[test]
fn a_skip_takes_the_stop_back_and_passes_exactly_one_batch() {
    let corrupt = |base| {
        let mut batch = data(base, None);
        batch.rest = [&batch.rest[..], b"!"].concat().into();
        response(20, vec![batch])
    };
    let mut case = Case::new(Cleanup::default());
    case.fetch(&corrupt(10), 0);
    case.follower.set_local(Local { lost_end: Offset(11), is_compacted: false });
    let write = case.follower.on_fetch(&case.position, &corrupt(10), case.moment(0));
    assert_eq!((write, case.reason()), (Some(Write::Lost(Offset(12))), None));
    case.position.next_offset = Offset(12);
    case.follower.set_local(Local { lost_end: Offset(12), is_compacted: false });
    case.fetch(&corrupt(12), 0);
    assert!(case.detail().contains("offset 12"), "{}", case.detail());
}

#[test]
fn an_outage_without_writes_misses_no_tombstones() {
    let mut case = Case::new(COMPACTED);
    for secs in [0, 5 * HOUR] {
        case.fetch(&response(10, Vec::new()), secs);
    }
    case.fetch(&response(22, vec![data(20, None)]), 5 * HOUR + 1);
    assert_eq!(case.reason(), None);
}

#[test]
fn the_first_copy_of_a_compacted_topic_may_take_any_time() {
    let mut case = Case::opened(0, None, COMPACTED);
    for (base, secs) in [(4, 0), (10, 2 * HOUR), (20, 4 * HOUR)] {
        case.fetch(&response(22, vec![data(base, None)]), secs);
    }
    case.fetch(&response(26, vec![data(24, None)]), 4 * HOUR + 1);
    assert_eq!((case.reason(), case.position.next_offset), (None, Offset(26)));
    case.fetch(&response(32, vec![data(30, None)]), 6 * HOUR);
    assert_eq!(case.reason(), Some(StopReason::TombstonesMissed));
}

#[test]
fn a_new_owner_counts_the_lag_from_the_last_append_or_the_next_record() {
    let day_ms = 24 * 3_600_000;
    for (base, record_age_ms, reason) in [
        (10, 5_000, None),
        (20, day_ms, Some(StopReason::TombstonesMissed)),
        (20, 5_000, Some(StopReason::TombstonesMissed)),
    ] {
        let mut case = Case::new(COMPACTED);
        let at = Moment { now: case.start, wall_ms: 1_000 + record_age_ms };
        case.follower.waiting = Waiting::new(Offset(10), Some(at.wall_ms - day_ms), None);
        let write = case.follower.on_fetch(&case.position, &response(22, vec![data(base, None)]), at);
        assert_eq!((write.is_some(), case.reason()), (reason.is_none(), reason));
    }
}

#[test]
fn a_takeover_does_not_restart_the_wait_of_a_partition_that_is_copied_slowly() {
    for (secs, reason) in [(HOUR - 1, None), (HOUR + 1, Some(StopReason::TombstonesMissed))] {
        let mut case = Case::new(COMPACTED);
        case.fetch(&response(90, vec![data(20, None)]), 0);
        case.fetch(&response(90, vec![data(30, None)]), HOUR - 10);
        let mut case = case.taken_over(HOUR - 10, HOUR - 10);
        case.fetch(&response(90, vec![data(40, None)]), HOUR - 9);
        case.fetch(&response(90, vec![data(50, None)]), secs);
        assert_eq!(case.reason(), reason);
    }
}

#[test]
fn records_that_the_source_got_after_the_note_count_from_the_note() {
    for (secs, reason) in [(HOUR + 599, None), (HOUR + 601, Some(StopReason::TombstonesMissed))] {
        let mut case = Case::new(COMPACTED);
        case.fetch(&response(32, vec![data(20, None)]), 0);
        case.fetch(&response(32, Vec::new()), 600);
        let mut case = case.taken_over(600, 1_800);
        case.fetch(&response(90, vec![data(30, None)]), 1_800);
        case.fetch(&response(90, vec![data(50, None)]), secs);
        assert_eq!(case.reason(), reason);
    }
}

#[test]
fn a_first_copy_stays_exempt_after_a_takeover() {
    let mut case = Case::opened(0, None, COMPACTED);
    case.fetch(&response(90, vec![data(20, None)]), 0);
    let mut case = case.taken_over(1, 2);
    case.fetch(&response(90, vec![data(88, None)]), 5 * HOUR);
    assert_eq!((case.reason(), case.note(5 * HOUR)), (None, Some(Note::Clear)));
}

#[test]
fn only_a_compacted_partition_that_stays_behind_writes_notes() {
    let behind = |cleanup| {
        let mut case = Case::new(cleanup);
        case.fetch(&response(32, vec![data(20, None)]), 0);
        case
    };
    assert_eq!(behind(Cleanup::default()).note(HOUR), None);
    let mut case = behind(COMPACTED);
    let stored = |contact_ms| {
        Some(Note::Store(Backlog { is_first_copy: false, contact_ms, samples: vec![(Offset(32), 1_000)] }))
    };
    // Without news from the source, the note has nothing to add.
    assert_eq!([29, 30, 300].map(|secs| case.note(secs)), [None, stored(1_000), None]);
    case.fetch(&response(32, Vec::new()), 300);
    assert_eq!([300, 301].map(|secs| case.note(secs)), [stored(301_000), None]);
    case.fetch(&response(32, vec![data(30, None)]), 302);
    assert_eq!([302, 303].map(|secs| case.note(secs)), [Some(Note::Clear), None]);
}

#[test]
fn a_batch_that_cannot_be_stored_stops_the_topic() {
    let mut old = data(10, None);
    old.rest = [&[1_u8][..], &old.rest[1..]].concat().into();
    for fetched in
        [response(12, vec![old]), FetchedPartition { error: Code::CORRUPT_MESSAGE, ..Default::default() }]
    {
        let mut case = Case::new(Cleanup::default());
        case.fetch(&fetched, 0);
        assert_eq!(case.reason(), Some(StopReason::UnsupportedBatch));
        assert!(case.detail().contains("offset 10"), "{}", case.detail());
    }
}

#[test]
fn only_a_lasting_failure_is_shown() {
    let mut case = Case::new(Cleanup::default());
    let denied = FetchedPartition { error: Code::TOPIC_AUTHORIZATION_FAILED, ..Default::default() };
    let mut shown = Vec::new();
    for (secs, fetched) in [(1, &denied), (5, &denied), (6, &response(10, Vec::new()))] {
        case.fetch(fetched, secs);
        let now = case.at(secs);
        let progress = case.follower.progress(Offset(10), now);
        shown.push((progress.error, progress.behind_since));
    }
    let why = "the source returns TOPIC_AUTHORIZATION_FAILED".to_owned();
    assert_eq!(shown, [(None, Some(case.start)), (Some(why), Some(case.start)), (None, None)]);
}
