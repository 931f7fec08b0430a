//! Streams that set no option. The timing of their responses is tested with the pace, in simulated time.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_commits_at_its_end_gets_its_backlog_in_large_responses() {
    const RECORDS: usize = 10_000;
    let t = Three::start().await;
    let b = &t.brokers[0];
    publish(b, numbered(0..RECORDS)).await;
    for commits_first in [false, true] {
        let group = format!("job-{commits_first}");
        let mut stream = consume(&t.brokers[1], v1::ConsumeRequest { group, ..alone() }).await;
        let mut responses = vec![next(&mut stream).await];
        if commits_first {
            assert_eq!(commit(b, responses[0].token.clone()).await, []);
        }
        let mut records = responses[0].records.clone();
        while records.len() < RECORDS {
            let response = next(&mut stream).await;
            records.extend(response.records.iter().cloned());
            responses.push(response);
        }
        assert_numbered(&records, 0..RECORDS);
        assert!(responses.len() < 300, "{} responses", responses.len());
        assert_eq!(commit(b, responses.pop().unwrap().token).await, []);
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_options_that_keeps_committing_hands_over_without_a_repeat() {
    const RECORDS: usize = 500;
    let t = Three::start().await;
    let b = &t.brokers[0];
    publish(b, numbered(0..RECORDS)).await;
    let request = v1::ConsumeRequest { revoke_timeout_ms: 600_000, ..in_group() };
    let mut first = consume(&t.brokers[1], request.clone()).await;
    let mut response = next(&mut first).await;
    let mut second = consume(&t.brokers[2], request).await;
    group_when(b, |g| g.members.len() == 2).await;
    let mut records = Vec::new();
    loop {
        records.extend(response.records);
        assert_eq!(commit(b, response.token).await, []);
        if records.len() >= RECORDS {
            break;
        }
        response = tokio::select! {
            response = next(&mut first) => response,
            response = next(&mut second) => response,
        };
    }
    assert_numbered(&records, 0..RECORDS);
    stable_with(b, 2).await;
    t.stop().await;
}
