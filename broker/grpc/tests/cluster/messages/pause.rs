//! A paused group's streams release their partitions, and continue from a reset once it is resumed.

use tidemill_proto::v1::PartitionAction::Release;

use super::{resumption::first, *};

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_outlasts_a_new_configuration_and_lets_a_reset_rewind_the_members() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    publish(b, numbered(0..60)).await;
    let mut s = Session::open(b, first()).await;
    s.process(60, None).await;
    let address = coordinator(b).await;
    let mut groups = GroupsClient::new(t.brokers.iter().find(|b| b.address == address).unwrap().channel());
    let set = |group: &str, paused| v1::SetGroupPausedRequest { group: group.into(), paused };
    let error = groups.set_group_paused(set("other", true)).await.unwrap_err();
    assert!(error.message().contains("does not exist"), "{error}");

    groups.set_group_paused(set(GROUP, true)).await.unwrap();
    s.until(|s| s.seen.revoked.len() == PARTITIONS as usize).await;
    let config = Some(v1::GroupConfig::default());
    groups
        .configure_group(v1::ConfigureGroupRequest { group: GROUP.into(), config, version: None })
        .await
        .unwrap();
    let to = Some(v1::reset_offsets_request::To::Earliest(true));
    let rewind = v1::ResetOffsetsRequest { group: GROUP.into(), execute: true, to, ..Default::default() };
    let release = |id: &u64| acting(Release, v1::PartitionUpdate { assignment: *id, ..Default::default() });
    let releases = s.seen.revoked.iter().map(release).collect();
    let (reset, ()) = tokio::join!(groups.reset_offsets(rewind), async { s.report(releases) });
    reset.unwrap();
    let summary = group_when(b, |_| true).await.summary.unwrap();
    assert_eq!((summary.state.as_str(), summary.paused, summary.members), ("paused", true, 1));

    groups.set_group_paused(set(GROUP, false)).await.unwrap();
    assert_numbered(&s.process(60, None).await, 0..60);
    t.stop().await;
}
