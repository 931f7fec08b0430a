//! The window in records, announced revocations and partial commits.

use super::*;
use crate::harness::field;

/// Only a commit ends a revocation.
fn patient() -> v1::ConsumeRequest {
    v1::ConsumeRequest { revoke_timeout_ms: 600_000, ..in_group() }
}

async fn commit_progress(b: &Broker, token: &[u8], partition: u32, offset: i64) -> Result<(), tonic::Status> {
    let pending = vec![v1::PartitionOffset { topic: TOPIC.into(), partition, offset }];
    let request = v1::CommitProgressRequest { token: token.to_vec(), pending };
    assert_eq!(stub(b).commit_progress(request).await?.into_inner().refused, []);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_behind_hands_over_without_a_repeat_or_a_refused_token() {
    const RECORDS: usize = 100;
    let t = Three::start().await;
    let b = &t.brokers[0];
    publish(b, numbered(0..RECORDS)).await;
    let request = v1::ConsumeRequest { max_uncommitted_records: 40, report_revocations: true, ..patient() };
    let mut first = consume(&t.brokers[1], request.clone()).await;
    let (mut responses, mut records) = (Vec::new(), Vec::new());
    while records.len() < 40 {
        let response = next(&mut first).await;
        records.extend(response.records);
        responses.push(response.token);
    }
    assert_eq!(records.len(), 40);

    // The announcement passes the full window.
    let mut second = consume(&t.brokers[2], request).await;
    let announcement = next(&mut first).await;
    assert_eq!(announcement.records, []);
    assert!(!announcement.revoked.is_empty());
    for revoked in &announcement.revoked {
        let delivered = records.iter().filter(|r| r.partition == revoked.partition).count();
        assert_eq!((revoked.topic.as_str(), revoked.offset), (TOPIC, i64::try_from(delivered).unwrap()));
    }
    for token in responses {
        assert_eq!(commit(b, token).await, []);
    }

    while records.len() < RECORDS {
        let response = tokio::select! {
            response = next(&mut first) => {
                let is_revoked = |r: &v1::ConsumedRecord| announcement.revoked.iter().any(|p| p.partition == r.partition);
                assert!(!response.records.iter().any(is_revoked));
                response
            }
            response = next(&mut second) => response,
        };
        records.extend(response.records);
        assert_eq!(commit(b, response.token).await, []);
    }
    assert_numbered(&records, 0..RECORDS);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn progress_is_committed_in_steps_and_never_moves_back() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    let partition = publish(b, vec![record("k", "v"); 20]).await[0].partition;
    let committed = async || {
        let group = group_when(b, |_| true).await;
        group.offsets.iter().find(|o| o.partition == partition).unwrap().committed
    };
    let request = v1::ConsumeRequest { max_records: 10, max_uncommitted_records: 1_000, ..in_group() };
    let mut stream = consume(&t.brokers[1], request).await;
    let ((_, first), (_, second)) = (receive(&mut stream, 10).await, receive(&mut stream, 10).await);
    let other = &t.brokers[2];
    for (token, pending, expected) in
        [(&first, 3, 3), (&first, 7, 7), (&first, 3, 7), (&second, 12, 12), (&first, 9, 12)]
    {
        commit_progress(other, token, partition, pending).await.unwrap();
        assert_eq!(committed().await, expected);
    }
    assert_eq!(commit(other, first).await, []);
    for (partition, offset, name) in [
        (partition, 9, "pending[0].offset"),
        (partition, 21, "pending[0].offset"),
        (PARTITIONS, 15, "pending[0].partition"),
    ] {
        assert_eq!(field(&commit_progress(other, &second, partition, offset).await.unwrap_err()).0, name);
    }
    assert_eq!(committed().await, 12);
    assert_eq!(commit(other, second.clone()).await, []);
    commit_progress(other, &second, partition, 19).await.unwrap();
    assert_eq!(committed().await, 20);
    t.stop().await;
}
