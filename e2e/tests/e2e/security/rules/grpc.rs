//! Every gRPC method, on both brokers of a cluster.

mod table;
mod wire;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Result, ensure};
use prost::Message;
use prost_types::FileDescriptorSet;
use tidemill_e2e::security::SecureCluster;
use tidemill_runtime::net::{
    self, Dialer,
    tls::{ClientTls, Pem},
};
use tonic::{Code, transport::Channel};

use self::{
    table::{Expect, Fixture, INTERNAL, Rule, rules},
    wire::{Outcome, call},
};
use crate::security::grants::brokers;

/// Every method as `package.Service/Method`.
fn methods() -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for file in FileDescriptorSet::decode(tidemill_proto::DESCRIPTORS).unwrap().file {
        for service in &file.service {
            all.extend(
                service.method.iter().map(|m| format!("{}.{}/{}", file.package(), service.name(), m.name())),
            );
        }
    }
    all
}

/// The member that serves the method, if no broker does.
fn member_of(method: &str) -> Option<&'static str> {
    INTERNAL.iter().find(|(service, _)| method.split('/').next() == Some(service)).map(|(_, member)| *member)
}

#[test]
fn every_method_has_a_rule() {
    let ruled: BTreeSet<String> = rules(&Fixture::default()).into_iter().map(|rule| rule.method).collect();
    let (internal, public): (BTreeSet<_>, BTreeSet<_>) =
        methods().into_iter().partition(|m| member_of(m).is_some());
    assert_eq!(ruled.symmetric_difference(&public).collect::<Vec<_>>(), Vec::<&String>::new());
    for (service, _) in INTERNAL {
        assert!(internal.iter().any(|method| method.starts_with(service)), "{service} does not exist");
    }
}

/// The sets of grants that must not be enough: none, each one missing, each one with only `describe`, and every grant with
/// a denial of one.
fn insufficient(rule: &Rule) -> BTreeSet<Vec<String>> {
    let mut sets = BTreeSet::from([Vec::new()]);
    for (i, grant) in rule.grants.iter().enumerate() {
        let mut others = rule.grants.clone();
        others.remove(i);
        if let Some((_, resource)) = grant.split_once(':').filter(|(permission, _)| *permission != "describe")
        {
            others.push(format!("describe:{resource}"));
            sets.insert(others.clone());
            others.pop();
        }
        sets.insert(others);
        let mut denied = super::everything_but(grant);
        if rule.method.contains(".Queues/") && grant == "manage:topic:jobs" {
            // Whoever manages a queue's group needs only `read` on its topic.
            denied.push("deny:read:topic:jobs".to_owned());
        } else if rule.method.ends_with("/InitProducer") {
            denied.extend(super::NO_PRODUCER.map(str::to_owned));
        }
        sets.insert(denied);
    }
    sets
}

type Tokens = BTreeMap<Vec<String>, String>;

async fn call_each(rule: &Rule, brokers: &[Channel], token: &str) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for broker in brokers {
        outcomes.push(call(broker, &rule.method, Some(token), &rule.request).await);
    }
    outcomes
}

async fn check(rule: &Rule, brokers: &[Channel], tokens: &Tokens) -> Result<()> {
    for broker in brokers {
        let outcome = call(broker, &rule.method, None, &rule.request).await;
        ensure!(outcome.code() == Code::Unauthenticated, "anonymous: {outcome:?}");
    }
    for grants in insufficient(rule).into_iter().filter(|_| rule.expect != Expect::Open) {
        let outcomes = call_each(rule, brokers, &tokens[&grants]).await;
        let is_refused = match rule.expect {
            Expect::Lists(item) => outcomes.iter().all(|o| o.is_success() && !o.mentions(item)),
            _ => {
                outcomes.iter().any(Outcome::is_denied)
                    && outcomes.iter().all(|o| o.is_denied() || o.is_for_coordinator())
            }
        };
        ensure!(is_refused, "{grants:?}: {outcomes:?}");
    }
    let started = Instant::now();
    loop {
        let outcomes = call_each(rule, brokers, &tokens[&rule.grants]).await;
        if rule.expect == Expect::BrokersOnly {
            ensure!(outcomes.iter().all(Outcome::is_denied), "with every grant: {outcomes:?}");
            return Ok(());
        }
        ensure!(!outcomes.iter().any(Outcome::is_denied), "with its grants: {outcomes:?}");
        let is_done = match rule.expect {
            Expect::Lists(item) => outcomes.iter().all(|outcome| outcome.mentions(item)),
            Expect::Passes => true,
            // Only the owner serves some methods, and others succeed only once.
            _ => outcomes.iter().any(Outcome::is_success),
        };
        if is_done {
            return Ok(());
        }
        ensure!(started.elapsed() < Duration::from_secs(30), "no success with its grants: {outcomes:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn check_internal(secure: &SecureCluster, broker: &Channel) -> Result<()> {
    let own = secure.authority()?.issue_client("admin", SystemTime::now() + Duration::from_secs(3_600))?;
    let tls =
        ClientTls { certificate: Some((Pem::Text(own.certificate), Pem::Text(own.key.0))), ..secure.tls() };
    let dialers = [Dialer::default(), Dialer::with_tls(&secure.tls())?, Dialer::with_tls(&tls)?];
    for method in methods() {
        let Some(member) = member_of(&method) else { continue };
        let outcome = call(broker, &method, Some(&secure.admin), &[]).await;
        ensure!(outcome.code() == Code::Unimplemented, "{method} on a broker: {outcome:?}");
        let endpoint = net::endpoint(&format!("127.0.0.1:{}", secure.cluster.port(member)?))?;
        for dialer in &dialers {
            let outcome = call(&dialer.lazy(&endpoint), &method, Some(&secure.admin), &[]).await;
            ensure!(outcome.is_shut_out(), "{method} on {member}: {outcome:?}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_method_follows_its_rule() -> Result<()> {
    let secure = SecureCluster::small(2, &[])?;
    let mut tokens = Tokens::new();
    let sets = rules(&Fixture::default())
        .into_iter()
        .flat_map(|rule| insufficient(&rule).into_iter().chain([rule.grants]));
    for (i, grants) in sets.collect::<BTreeSet<_>>().into_iter().enumerate() {
        let texts: Vec<&str> = grants.iter().map(String::as_str).collect();
        let token = secure.user(&format!("user-{i}"), &texts).await?;
        tokens.insert(grants, token);
    }
    let consumer = &tokens[&table::CONSUMER.map(str::to_owned).to_vec()];
    // Each connection is opened just before its use, because a broker closes one that has not authenticated in time.
    let first = secure.channel().await?;
    let (fixture, _membership) = Fixture::create(&first, &secure.admin, consumer).await?;
    let brokers = brokers(&secure).await?;
    let mut failures = Vec::new();
    for rule in rules(&fixture) {
        if let Err(error) = check(&rule, &brokers, &tokens).await {
            failures.push(format!("{}: {error}", rule.method));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    check_internal(&secure, &brokers[0]).await
}
