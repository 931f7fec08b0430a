use std::sync::atomic::{AtomicU64, Ordering};

use futures::FutureExt;
use tidemill_types::ErrorCode;

use super::*;
use crate::logs::{
    MAX_FIELD_BYTES,
    tests::{Logged, messages},
};

fn deletion() -> Change {
    Change::new("delete topic", "topic:orders".to_owned())
}

#[tokio::test]
async fn both_destinations_get_a_change_and_its_outcome() {
    let logged = Logged::start();
    deletion().with("partitions", 3).begin(Actor::internal()).await.finish(&Outcome::Changed).await;
    for lines in [logged.stderr(), logged.file()] {
        assert_eq!(messages(&lines), ["change requested", "changed"]);
        assert_eq!(lines[0]["change"], lines[1]["change"]);
        assert_eq!(
            (&lines[1]["resource"], &lines[1]["details"], &lines[1]["target"]),
            (&"topic:orders".into(), &"partitions: 3".into(), &"audit".into())
        );
    }
}

#[tokio::test]
async fn an_abandoned_change_has_an_unknown_outcome() {
    let logged = Logged::start();
    drop(deletion().begin(Actor::internal()).await);
    assert_eq!(messages(&logged.file()), ["change requested", "change outcome unknown"]);
}

#[tokio::test]
async fn an_unexpected_change_is_logged_unless_it_had_no_effect() {
    let logged = Logged::start();
    let error = |code| Outcome::of_error(code, "why".to_owned());
    let (refused, unknown) = (error(ErrorCode::TopicExists), error(ErrorCode::DeadlineExceeded));
    for outcome in [Outcome::Unchanged, refused, unknown, Outcome::Changed] {
        Change { is_expected: false, ..deletion() }.begin(Actor::internal()).await.finish(&outcome).await;
    }
    assert_eq!(messages(&logged.file()), ["change outcome unknown", "changed"]);
}

#[tokio::test]
async fn many_details_are_spread_over_bounded_lines() {
    let logged = Logged::start();
    let change = (0..1_000).fold(deletion(), |change, i| change.with("grant", format_args!("t{i}.")));
    let change = Change { is_expected: false, ..change.with("long", "é\n".repeat(5_000)) };
    change.begin(Actor::internal()).await.finish(&Outcome::Changed).await;
    let audit = logged.file();
    let details: Vec<_> = audit.iter().map(|line| line["details"].as_str().unwrap()).collect();
    assert!(details.iter().all(|text| text.len() <= MAX_FIELD_BYTES && !text.contains('\n')));
    assert_eq!(details.concat().matches("grant: t").count(), 1_000);
    assert_eq!(audit[0]["part"], format!("1/{}", audit.len()));
}

#[test]
fn a_thinned_change_has_at_most_one_line_and_never_waits() {
    static ASKED: AtomicU64 = AtomicU64::new(0);
    let logged = Logged::start();
    let every_third = || (ASKED.fetch_add(1, Ordering::Relaxed) % 3 == 2).then_some(2);
    for outcome in [&Outcome::Changed, &Outcome::Unchanged].repeat(6) {
        let pending = PendingChanges::thinned(vec![deletion()], &Actor::internal, Box::new(every_third));
        assert_eq!(pending.finish(outcome).now_or_never(), Some(()));
    }
    let audit = logged.file();
    assert_eq!(messages(&audit), ["changed", "changed"]);
    assert!(audit.iter().all(|line| line["suppressed"] == 2));
}
