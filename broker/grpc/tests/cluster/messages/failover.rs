//! A broker dies while others serve `Publish` and `Consume`.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_dies_during_publish_and_consume_and_nothing_is_lost_or_repeated() {
    const RECORDS: usize = 3_000;
    let mut t = Three::start().await;
    // It owns two partitions and coordinates the group.
    let victim = t.take_coordinator().await;
    let mut stream = consume(&t.brokers[1], in_group()).await;
    let publishing = async {
        for start in (0..RECORDS).step_by(50) {
            publish(&t.brokers[0], numbered(start..start + 50)).await;
        }
    };
    let (kill, killed) = tokio::sync::oneshot::channel();
    let killing = async {
        killed.await.unwrap();
        victim.kill().await;
    };
    let consuming = async {
        let (mut records, mut kill) = (Vec::new(), Some(kill));
        while records.len() < RECORDS {
            let response = next(&mut stream).await;
            records.extend(response.records);
            if let Some(kill) = kill.take() {
                kill.send(()).unwrap();
            }
            assert_eq!(commit(&t.brokers[0], response.token).await, []);
        }
        records
    };
    let ((), (), records) = tokio::join!(publishing, killing, consuming);
    assert_numbered(&records, 0..RECORDS);
    let group = group_when(&t.brokers[0], |g| g.offsets.iter().all(|o| o.lag == 0)).await;
    assert_eq!(group.offsets.iter().map(|o| o.log_end).sum::<i64>(), 3_000);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_failover_causes_no_rebalance() {
    let mut t = Three::start().await;
    let coordinator = t.take_coordinator().await;
    let mut streams = Vec::new();
    for b in t.brokers.iter().chain(&t.brokers) {
        streams.push(consume(b, in_group()).await);
    }
    let b = &t.brokers[0];
    let before = stable_with(b, 4).await;
    coordinator.kill().await;
    assert_eq!(stable_with(b, 4).await.summary.unwrap().epoch, before.summary.as_ref().unwrap().epoch);

    // One more member makes every other acknowledge the new coordinator, under its old id.
    streams.push(consume(b, in_group()).await);
    let after = stable_with(b, 5).await;
    assert_eq!(after.summary.unwrap().epoch, before.summary.unwrap().epoch + 1);
    assert!(before.members.iter().all(|old| after.members.iter().any(|m| m.id == old.id)));
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_partitions_of_a_dead_brokers_stream_move() {
    let mut t = Three::start().await;
    let coordinator = t.take_coordinator().await;
    let victim = t.brokers.remove(0);
    let _lost = consume(&victim, in_group()).await;
    let mut survivor = consume(&t.brokers[0], in_group()).await;
    stable_with(&coordinator, 2).await;
    victim.kill().await;
    publish(&coordinator, numbered(0..100)).await;
    assert_numbered(&receive(&mut survivor, 100).await.0, 0..100);
    coordinator.kill().await;
    t.stop().await;
}
