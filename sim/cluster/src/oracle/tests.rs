use std::time::Duration;

use super::*;

const TOLERANCE: Duration = Duration::from_millis(250);
const HOUR_MS: u64 = 3_600_000;

/// A request of 100 ms at this second.
fn at(second: u64) -> Span {
    let began = Duration::from_secs(second);
    Span { began, ended: began + Duration::from_millis(100), is_final: true }
}

/// An account with records that were acknowledged at these seconds, from offset 0 on.
fn written(settings: &[(Setting, u64)], seconds: &[u64]) -> Account {
    let record = |(offset, second): (i64, &u64)| Record {
        sent: at(*second),
        offset: Some(offset),
        ..Record::sent_at(Duration::ZERO)
    };
    Account { records: (0..).zip(seconds).map(record).collect(), ..Account::created_with(settings) }
}

fn changed(mut account: Account, setting: Setting, value: u64, span: Span) -> Account {
    account.begin_change(setting, value, span.began);
    account.confirm_change(setting, span);
    account
}

fn observed(account: &Account, second: u64, present: &[i64]) -> Account {
    let (mut account, span) = (account.clone(), at(second));
    let present = present.iter().copied().collect();
    account.observations.push(Observation { during: span.began..span.ended, present, end: i64::MAX });
    account
}

/// The reasons, and the offsets without one, if a reader finds only `present` at this second.
fn finds(account: &Account, second: u64, present: &[i64]) -> (Vec<Reason>, Vec<i64>) {
    let verdict = observed(account, second, present).verdict(TOLERANCE);
    let offsets = verdict.violations.iter().map(|violation| match violation {
        Violation::Deleted { offset, .. } => *offset,
        Violation::DeliveredEarly { .. } => panic!("{violation}"),
    });
    (verdict.removed.keys().copied().collect(), offsets.collect())
}

#[test]
fn only_a_record_that_was_acknowledged_before_a_read_is_missed() {
    let mut account = written(&[], &[1, 2, 5]);
    account.records.push(Record::sent_at(Duration::from_secs(3)));
    assert_eq!(finds(&account, 5, &[0]), (vec![], vec![1]));

    let mut unfinished = observed(&account, 9, &[0]);
    unfinished.observations[0].end = 1;
    assert_eq!(unfinished.verdict(TOLERANCE), Verdict::default());
}

#[test]
fn retention_removes_a_record_only_at_its_true_age() {
    let account = written(&[(Setting::Retention, 10_000)], &[1, 2]);
    assert_eq!(finds(&account, 11, &[]), (vec![Reason::Retention], vec![1]));
    // The first read that missed it counts, although it is old enough at the second.
    assert_eq!(finds(&observed(&account, 10, &[1]), 20, &[]), (vec![Reason::Retention], vec![0]));
}

#[test]
fn a_shorter_retention_applies_from_its_request_even_without_a_response() {
    let mut account = written(&[(Setting::Retention, HOUR_MS)], &[1]);
    account.begin_change(Setting::Retention, 2_000, Duration::from_secs(10));
    assert_eq!(finds(&account, 9, &[]), (vec![], vec![0]));
    assert_eq!(finds(&account, 10, &[]), (vec![Reason::Retention], vec![]));
}

#[test]
fn a_retention_that_was_lifted_removes_nothing_more() {
    let short = written(&[(Setting::Retention, 5_000)], &[1, 9]);
    let lifted = changed(short.clone(), Setting::Retention, HOUR_MS, at(10));
    assert_eq!(finds(&lifted, 60, &[]), (vec![Reason::Retention], vec![1]));
    // The first record was old enough before the change, but a reader has found it since.
    assert_eq!(finds(&observed(&lifted, 20, &[0, 1]), 60, &[]), (vec![], vec![0, 1]));

    let disturbed = changed(short, Setting::Retention, HOUR_MS, Span { is_final: false, ..at(10) });
    assert_eq!(finds(&disturbed, 60, &[]), (vec![Reason::Retention], vec![]));
}

#[test]
fn a_size_limit_keeps_the_newest_bytes() {
    let mut account = written(&[(Setting::RetentionBytes, 200)], &[1, 2, 3, 20]);
    account.records.iter_mut().for_each(|record| record.bytes = 100);
    assert_eq!(finds(&account, 9, &[2]), (vec![Reason::Size], vec![1]));
}

#[test]
fn compaction_needs_a_later_record_of_the_key_and_waits_for_the_lag() {
    let mut account = written(&[(Setting::CompactionLag, 5_000)], &[1, 2, 3]);
    for (record, key) in account.records.iter_mut().zip([7, 8, 7]) {
        record.key = Some(key);
    }
    assert_eq!(finds(&account, 5, &[1, 2]), (vec![], vec![0]));
    assert_eq!(finds(&account, 60, &[]), (vec![Reason::Replaced], vec![1, 2]));

    account.records.push(Record { key: Some(8), ..Record::sent_at(Duration::from_secs(4)) });
    assert_eq!(finds(&account, 60, &[2]), (vec![Reason::Replaced], vec![]));
    account.settings.remove(&Setting::CompactionLag);
    assert_eq!(finds(&account, 60, &[2]), (vec![], vec![0, 1]));
}

#[test]
fn a_tombstone_stays_for_its_retention() {
    let mut account = written(&[(Setting::CompactionLag, 0), (Setting::TombstoneRetention, 5_000)], &[1]);
    (account.records[0].key, account.records[0].is_tombstone) = (Some(7), true);
    assert_eq!(finds(&account, 5, &[]), (vec![], vec![0]));
    assert_eq!(finds(&account, 6, &[]), (vec![Reason::Tombstone], vec![]));
}

#[test]
fn a_message_expires_by_its_own_time_to_live_or_that_of_its_send() {
    let mut account = changed(written(&[(Setting::Ttl, HOUR_MS)], &[1, 2, 9]), Setting::Ttl, 3_000, at(5));
    account.records[1].ttl_ms = Some(4_000);
    assert_eq!(finds(&account, 5, &[0]), (vec![], vec![1]));
    assert_eq!(finds(&account, 11, &[0]), (vec![Reason::Expired], vec![2]));
    assert_eq!(finds(&account, 12, &[]), (vec![Reason::Expired], vec![0]));
}

#[test]
fn a_removal_covers_only_its_offsets_and_its_time() {
    let mut account = written(&[], &[1, 2, 9]);
    account.removals.push(Removal { offsets: 1..i64::MAX, span: at(5) });
    assert_eq!(finds(&account, 4, &[0]), (vec![], vec![1]));
    assert_eq!(finds(&account, 10, &[]), (vec![Reason::Requested], vec![0, 2]));
}

#[test]
fn a_delivery_waits_for_the_delay_of_its_message_or_else_of_its_queue() {
    let mut account = changed(written(&[], &[1, 9, 9]), Setting::Delay, 5_000, at(5));
    account.records[2].delay_ms = Some(2_000);
    let delivered = |record, second| {
        let deliveries = vec![Delivery { record, at: Duration::from_secs(second) }];
        let verdict = Account { deliveries, ..account.clone() }.verdict(TOLERANCE);
        (verdict.delayed, verdict.violations.len())
    };
    assert_eq!(delivered(0, 2), (0, 0));
    assert_eq!([delivered(1, 13), delivered(1, 14)], [(0, 1), (1, 0)]);
    assert_eq!([delivered(2, 10), delivered(2, 11)], [(0, 1), (1, 0)]);
}
