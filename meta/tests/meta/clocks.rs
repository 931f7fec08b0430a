//! A member's wrong clock changes nothing, and is reported.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use tidemill_meta_client::{MetaClient, MetaClientConfig, RenewalReport};
use tidemill_runtime::{Clock, SystemClock};
use tidemill_types::meta::{Command, ControlAction, ControlCommand, Rejection};

use crate::common::{Member, PATIENCE, Three, broker, until};

const DAY_MS: i64 = 86_400_000;

#[derive(Debug)]
struct WrongClock(AtomicI64);

impl Clock for WrongClock {
    fn boottime(&self) -> Duration {
        SystemClock.boottime()
    }

    fn realtime_ms(&self) -> i64 {
        SystemClock.realtime_ms() + self.0.load(Ordering::Relaxed)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_with_a_wrong_clock_uses_the_quorums_time_and_is_named() {
    let three = Three::start().await;
    let machine = Arc::new(WrongClock(AtomicI64::new(8 * DAY_MS + 60_000)));
    let addresses = three.members.iter().map(Member::address).collect();
    let config = MetaClientConfig {
        clock: machine.clone(),
        give_up_after: PATIENCE,
        ..MetaClientConfig::new(addresses)
    };
    let client = MetaClient::connect(config, &three.client.sup);
    let _session = client.open_session(broker(1), Arc::new(RenewalReport::default)).await.unwrap();
    let clock_warnings = || async {
        let warnings = client.warnings().await?.into_iter().filter(|(reason, _)| reason == "ClockSkew");
        Some(warnings.map(|(_, message)| message).collect::<Vec<_>>())
    };

    for (sign, words) in [(1, "ahead of"), (-1, "behind")] {
        machine.0.store(sign * (8 * DAY_MS + 60_000), Ordering::Relaxed);
        let assert_right =
            || assert!(client.clock().realtime_ms().abs_diff(SystemClock.realtime_ms()) < 60_000);
        assert_right();
        let expected = [format!("the clock of broker broker-1 is 8 days {words} the cluster's time")];
        until("the warning", || async { clock_warnings().await.filter(|warnings| *warnings == expected) })
            .await;
        assert_right();
    }
    until("the metric", || async {
        let series = r#"peer_role="broker",peer="broker-1"} -691"#;
        three.members.iter().any(|member| member.metrics.encode().contains(series)).then_some(())
    })
    .await;
    machine.0.store(0, Ordering::Relaxed);
    until("the end of the warning", || async { clock_warnings().await.filter(Vec::is_empty) }).await;
    three.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_does_not_lower_the_time_below_the_clocks() {
    let three = Three::start().await;
    let addresses = three.members.iter().map(Member::address).collect();
    let config = MetaClientConfig { give_up_after: PATIENCE, ..MetaClientConfig::new(addresses) };
    let client = MetaClient::connect(config, &three.client.sup);
    let session = client.open_session(broker(1), Arc::new(RenewalReport::default)).await.unwrap();
    let lower = |by_ms: i64| {
        let action = ControlAction::LowerTime { wall_ms: SystemClock.realtime_ms() - by_ms };
        session.propose(Command::Control(ControlCommand { epoch: None, action }))
    };
    until("a time that is accepted", || async { lower(0).await.unwrap().ok() }).await;
    assert!(matches!(lower(DAY_MS).await.unwrap(), Err(Rejection::Conflict { .. })));
    three.stop().await;
}
