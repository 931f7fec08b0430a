//! Proposals: one request id over all tries, and what each error means.

use std::{sync::Arc, time::Duration};

use tidemill_meta_client::{MetaClient, MetaClientConfig, MetaError, Session};
use tidemill_proto::meta::LeaderHint;
use tidemill_types::{
    TopicConfig, TopicName,
    meta::{Command, Rejection},
};

use crate::member::{Fault, broker, client, connect, serve};

/// No renewal but the first comes within a test: one that fails makes the client forget its leader.
fn config(addresses: &[String]) -> MetaClientConfig {
    MetaClientConfig { session_renewal: Duration::from_hours(1), ..MetaClientConfig::new(addresses.to_vec()) }
}

async fn session(config: MetaClientConfig) -> (MetaClient, Session) {
    let client = connect(config);
    let session = client.open_session(broker(1), Arc::new(Default::default)).await.unwrap();
    (client, session)
}

fn name(n: &str) -> TopicName {
    TopicName::new(n).unwrap()
}

#[tokio::test]
async fn a_retry_carries_the_same_request_and_is_executed_once() {
    let (member, addr) = serve().await;
    let (_client, session) = session(config(&[addr.to_string()])).await;
    {
        let mut s = member.inner.lock().unwrap();
        s.proposals.clear();
        s.faults.extend([Fault::NotReady, Fault::LoseAnswer, Fault::LoseAnswer]);
    }
    let topic = session.create_topic(name("a"), 2, TopicConfig::default()).await.unwrap().unwrap();
    let s = member.inner.lock().unwrap();
    assert_eq!(s.proposals.len(), 4);
    assert!(s.proposals.iter().all(|p| *p == s.proposals[0]), "{:?}", s.proposals);
    assert_eq!(s.state.topics().collect::<Vec<_>>(), [&topic]);
}

#[tokio::test]
async fn only_a_command_that_was_never_sent_is_unavailable() {
    let (member, addr) = serve().await;
    let impatient = MetaClientConfig { give_up_after: Duration::from_secs(2), ..config(&[addr.to_string()]) };
    let (_client, session) = session(impatient).await;
    let lost = std::iter::repeat_n(Fault::LoseAnswer, 1_000);
    member.inner.lock().unwrap().faults.extend(lost);
    let e = session.create_topic(name("a"), 1, TopicConfig::default()).await.unwrap_err();
    assert!(matches!(e, MetaError::OutcomeUnknown { .. }), "{e}");
    assert_eq!(member.inner.lock().unwrap().state.topics().count(), 1, "it was applied, once");
    let later = std::iter::repeat_n(Fault::NotReady, 1_000);
    {
        let mut s = member.inner.lock().unwrap();
        s.faults.clear();
        s.faults.extend(later);
    }
    // On a busy machine the deadline can cut off the last attempt before it is answered: then the outcome is unknown, rightly.
    let mut errors = Vec::new();
    while !errors.iter().any(|e| matches!(e, MetaError::Unavailable { .. })) {
        assert!(errors.len() < 10, "{errors:?}");
        errors.push(session.create_topic(name("b"), 1, TopicConfig::default()).await.unwrap_err());
    }
    member.inner.lock().unwrap().faults.clear();
    let again = session.create_topic(name("a"), 1, TopicConfig::default()).await.unwrap();
    assert!(matches!(again, Err(Rejection::Exists { .. })), "a new call is a new command: {again:?}");
}

#[tokio::test]
async fn hints_are_followed_and_a_dead_member_is_passed_by() {
    let (_leader, leader_addr) = serve().await;
    let (follower, addr) = serve().await;
    follower.inner.lock().unwrap().leader = Some(LeaderHint { node: 1, address: leader_addr.to_string() });
    // Nobody listens there, and no other test gets the port.
    let dead = tokio::net::TcpSocket::new_v4().unwrap();
    dead.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    // The second address is tried first.
    let addresses = [addr.to_string(), dead.local_addr().unwrap().to_string()];
    let patient = MetaClientConfig { attempt_timeout: Duration::from_secs(15), ..config(&addresses) };
    let (_client, session) = session(patient).await;
    session.create_topic(name("a"), 1, TopicConfig::default()).await.unwrap().unwrap();
    assert_eq!(follower.inner.lock().unwrap().state.topics().count(), 0);
    assert_eq!(follower.inner.lock().unwrap().proposals.len(), 1, "the leader is remembered");
}

#[tokio::test]
async fn without_a_session_nothing_is_sent() {
    let (member, addr) = serve().await;
    let client = client(&[addr.to_string()]);
    let e = client.propose(Command::AllocateProducerIds { count: 1 }).await.unwrap_err();
    assert_eq!(e, MetaError::SessionExpired);
    assert!(member.inner.lock().unwrap().proposals.is_empty());
}

#[tokio::test]
async fn requests_that_start_or_fail_together_share_one_connection() {
    let (member, addr) = serve().await;
    let patient = MetaClientConfig { attempt_timeout: Duration::from_mins(1), ..config(&[addr.to_string()]) };
    let client = connect(patient);
    futures::future::try_join_all((0..200).map(|_| client.progress())).await.unwrap();
    assert_eq!(member.inner.lock().unwrap().connections, 1);

    let session = client.open_session(broker(1), Arc::new(Default::default)).await.unwrap();
    member.inner.lock().unwrap().faults.extend(std::iter::repeat_n(Fault::LoseAnswer, 20));
    let create = |index| session.create_topic(name(&format!("t{index}")), 1, TopicConfig::default());
    futures::future::try_join_all((0..20).map(create)).await.unwrap();
    // A retry can overtake a first attempt and take its fault, which costs the new connection too.
    let connections = member.inner.lock().unwrap().connections;
    assert!((2..10).contains(&connections), "{connections}");
}
