//! Rebalances, fast leave and static members.

use futures::StreamExt;
use tidemill_proto::v1::subscribe_request::Request;

use super::*;

/// A member of `Groups.Subscribe` whose session outlasts the test. Dropping the result breaks its stream.
async fn subscribe(
    b: &Broker,
    member: &str,
    instance: &str,
    leave_on_disconnect: bool,
) -> impl Sized + use<> {
    let join = v1::JoinGroupRequest {
        group: GROUP.into(),
        member: member.into(),
        instance: instance.into(),
        subscription: Some(v1::Subscription { topics: vec![TOPIC.into()], pattern: String::new() }),
        session_timeout_ms: 3_600_000,
        rebalance_timeout_ms: 3_600_000,
        ..Default::default()
    };
    let request =
        v1::SubscribeRequest { request: Some(Request::Join(join)), leave_on_disconnect, exclusive: false };
    let (open, closed) = tokio::sync::oneshot::channel::<()>();
    let requests = futures::stream::iter([request]).chain(futures::stream::pending()).take_until(closed);
    let mut assignments = GroupsClient::new(b.channel()).subscribe(requests).await.unwrap().into_inner();
    assignments.message().await.unwrap().unwrap();
    (open, assignments)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_stream_removes_only_a_dynamic_member_that_opted_in() {
    let mut t = Three::start().await;
    let b = t.take_coordinator().await;
    let fast = subscribe(&b, "fast", "", true).await;
    drop(subscribe(&b, "plain", "", false).await);
    drop(subscribe(&b, "static", "pod-0", true).await);
    // The others broke first, so they would be removed first.
    drop(fast);
    let group = group_when(&b, |g| g.members.iter().all(|m| m.id != "fast")).await;
    assert_eq!(group.members.iter().map(|m| m.id.as_str()).collect::<Vec<_>>(), ["plain", "static"]);
    b.kill().await;
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_partition_waits_for_its_commit_and_then_its_token_is_stale() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    publish(b, numbered(0..100)).await;
    let mut first =
        consume(&t.brokers[1], v1::ConsumeRequest { revoke_timeout_ms: 600_000, ..in_group() }).await;
    let (_, token) = receive(&mut first, 100).await;
    let mut second = consume(&t.brokers[2], in_group()).await;
    group_when(b, |g| g.members.iter().any(|m| m.revoking.len() == 3)).await;
    assert_eq!(commit(b, token.clone()).await, []);
    stable_with(b, 2).await;

    let refused = commit(b, token).await;
    let moved: BTreeSet<u32> = refused.iter().map(|r| r.partition).collect();
    assert_eq!(moved.len(), 3);
    let error = refused[0].error.as_ref().unwrap();
    assert!(error.code == "FENCED_MEMBER" && error.message.starts_with("token"), "{error:?}");

    // Nothing is repeated.
    let for_second =
        publish(b, numbered(100..200)).await.iter().filter(|r| moved.contains(&r.partition)).count();
    let (mut records, token) = receive(&mut second, for_second).await;
    records.extend(receive(&mut first, 100 - for_second).await.0);
    assert_numbered(&records, 100..200);

    // What the second member did not commit goes back to the first.
    drop(second);
    assert!(
        receive(&mut first, for_second)
            .await
            .0
            .iter()
            .all(|r| moved.contains(&r.partition) && number(r) >= 100)
    );
    assert!(commit(b, token).await.iter().map(|r| &r.error.as_ref().unwrap().code).eq(["UNKNOWN_MEMBER"; 3]));
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_never_commits_loses_partitions_after_the_revoke_timeout() {
    let t = Three::start().await;
    publish(&t.brokers[0], numbered(0..100)).await;
    let mut first = consume(&t.brokers[1], v1::ConsumeRequest { revoke_timeout_ms: 1, ..in_group() }).await;
    receive(&mut first, 100).await;
    let mut second = consume(&t.brokers[2], in_group()).await;
    assert_eq!(next(&mut second).await.records[0].offset, 0);
    stable_with(&t.brokers[0], 2).await;
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_static_member_keeps_its_partitions_and_replaces_its_old_stream() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    let pod = v1::ConsumeRequest { instance: "pod-0".into(), ..in_group() };
    let partitions = |g: &v1::DescribeGroupResponse| -> Vec<Vec<u32>> {
        g.members.iter().map(|m| m.assigned.iter().map(|p| p.partition).collect()).collect()
    };
    let stream = consume(&t.brokers[1], pod.clone()).await;
    let _other = consume(&t.brokers[2], in_group()).await;
    let group = stable_with(b, 2).await;
    assert_eq!(group.members[0].client.matches("127.0.0.1").count(), 1, "{group:?}");
    let before = partitions(&group);
    drop(stream);
    assert_eq!(partitions(&group_when(b, |g| g.members.iter().any(|m| m.away)).await), before);

    let mut old = consume(b, pod.clone()).await;
    group_when(b, |g| g.members.iter().all(|m| !m.away)).await;
    let _new = consume(&t.brokers[1], pod).await;
    let end = within("the end", old.message()).await.unwrap_err();
    assert_eq!(crate::harness::code(&end), tidemill_types::ErrorCode::FencedMember);
    assert_eq!(partitions(&stable_with(b, 2).await), before);
    t.stop().await;
}
