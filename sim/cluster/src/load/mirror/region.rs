//! One of the two clusters, as an administrator uses it. Every request is repeated until it succeeds.

use anyhow::{Context, Result, ensure};
use futures::future::LocalBoxFuture;
use tidemill_client::{Client, v1};
use tidemill_types::{
    ClusterId,
    mirror::{PromotionMode, READ_ONLY},
};

use super::{MOVED, ORDERS, PAYMENTS, eventually};
use crate::{
    clients,
    hosts::{PORT, Role, SOURCE},
    load::{self, Topic, record::mix, transactions::high_watermarks},
};

/// The name of each cluster's only mirror.
const MIRROR: &str = "m";

/// What tells the clusters apart.
#[derive(Clone, Copy)]
pub(crate) struct Names {
    pub(crate) meta: &'static str,
    pub(crate) bookie: &'static str,
    pub(crate) brokers: &'static [&'static str],
    /// The topics that its mirror copies.
    copies: &'static str,
    number: u64,
}

pub(crate) const EAST: Names = Names {
    meta: "east-meta",
    bookie: "east-bookie",
    brokers: &["east-broker-0", "east-broker-1"],
    copies: MOVED,
    number: 1,
};
pub(crate) const WEST: Names = Names {
    meta: "west-meta",
    bookie: "west-bookie",
    brokers: &["west-broker-0", "west-broker-1"],
    copies: "*",
    number: 2,
};

impl Names {
    pub(crate) fn hosts(self) -> Vec<(&'static str, Role)> {
        let brokers = self.brokers.iter().map(|name| (*name, Role::Broker));
        [(self.meta, Role::Meta), (self.bookie, Role::Bookie)].into_iter().chain(brokers).collect()
    }
}

pub(super) struct Region {
    pub(super) names: Names,
    brokers: Vec<String>,
    admin: Client,
}

#[derive(Debug)]
pub(super) struct Status(v1::MirrorStatus);

impl Status {
    fn topic(&self, topic: &Topic) -> Option<&v1::MirrorTopic> {
        self.0.topics.iter().find(|found| found.name == topic.name)
    }

    pub(super) fn state(&self, topic: &Topic) -> Option<&str> {
        self.topic(topic).map(|found| found.state.as_str())
    }

    pub(super) fn has_left_source(&self, topic: &Topic) -> bool {
        matches!(self.state(topic), Some("Promoting" | "Promoted"))
    }

    /// Whether its promotion is requested, has begun or is finished.
    pub(super) fn has_promotion(&self, topic: &Topic) -> bool {
        self.topic(topic).is_some_and(|found| !found.promotion.is_empty())
    }

    pub(super) fn lost(&self, topic: &Topic) -> u64 {
        self.topic(topic).map_or(0, |found| found.lost_offsets)
    }

    pub(super) fn has_diverged(&self, topic: &Topic) -> bool {
        self.0.problems.iter().any(|problem| problem.reason == "Diverged" && problem.topic == topic.name)
    }
}

impl Region {
    pub(super) async fn form(names: Names, seed: u64) -> Result<Self> {
        // The first half is part of every topic's id, so the clusters must differ in it.
        let id = ClusterId(uuid::Uuid::from_u64_pair(mix(seed) ^ names.number, names.number));
        clients::form(vec![format!("{}:{PORT}", names.meta)], id)
            .await
            .context("a quorum does not come up")?;
        let brokers: Vec<String> = names.brokers.iter().map(|name| format!("{name}:{PORT}")).collect();
        let admin = clients::connect(&brokers, 1).await.context("no broker serves")?;
        Ok(Self { names, brokers, admin })
    }

    /// A new client, as after an application's restart. It remembers no topic that has been created again.
    pub(super) fn client(&self) -> LocalBoxFuture<'_, Result<Client>> {
        Box::pin(eventually("a connection", async move || load::client(&self.brokers).await))
    }

    pub(super) fn ends<'a>(&'a self, topic: &'a Topic) -> LocalBoxFuture<'a, Result<Vec<i64>>> {
        Box::pin(eventually("a topic's ends", async move || {
            high_watermarks(&self.client().await?, topic).await
        }))
    }

    /// The broker that owns the first partition.
    pub(super) async fn owner(&self, topic: &Topic) -> Result<String> {
        eventually("an owner", async || {
            let described = self.admin.admin().describe([topic.name]).await?;
            let partition = described.topics.first().and_then(|topic| topic.partitions.first());
            partition.map(|p| p.owner_name.clone()).filter(|name| !name.is_empty()).context("there is none")
        })
        .await
    }

    /// Changes the topics that move, and waits until their owners apply that.
    pub(super) fn set_read_only(&self, value: bool) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (admin, mirrors) = (self.admin.admin(), self.admin.mirrors());
            for name in [ORDERS.name, PAYMENTS.name] {
                let config = [(READ_ONLY.to_owned(), value.to_string())];
                eventually(READ_ONLY, async || Ok(admin.alter_topic(name, 0, config.clone()).await?)).await?;
                let applied = eventually("the owners to apply read.only", async || {
                    let blockers = mirrors.check_read_only(vec![name.to_owned()]).await?;
                    ensure!(matches!(blockers[..], [Ok(None)]), "{name}: {blockers:?}");
                    Ok(())
                });
                applied.await?;
            }
            Ok(())
        })
    }

    /// Declares the whole mirror, as a manifest does.
    pub(super) fn apply_mirror(
        &self,
        promote: Option<PromotionMode>,
        resync: &[&str],
    ) -> LocalBoxFuture<'_, Result<()>> {
        let topics: Vec<String> = resync.iter().copied().map(str::to_owned).collect();
        let config = v1::MirrorConfig {
            source: SOURCE.to_owned(),
            topics: Some(v1::MirrorFilter {
                include: vec![self.names.copies.to_owned()],
                exclude: Vec::new(),
            }),
            promote: promote.map(|mode| v1::MirrorPromotion {
                topics: vec![MOVED.to_owned()],
                forced: mode == PromotionMode::Forced,
            }),
            resync: (!topics.is_empty()).then(|| v1::MirrorResync { id: "1".to_owned(), topics }),
            ..Default::default()
        };
        let request =
            v1::ApplyMirrorRequest { name: MIRROR.to_owned(), config: Some(config), ..Default::default() };
        Box::pin(async move {
            let mirrors = self.admin.mirrors();
            eventually("the mirror", async || Ok(mirrors.apply(request.clone()).await?)).await.map(drop)
        })
    }

    /// Requests or cancels a planned promotion, as the command does.
    pub(super) fn request_promotion(&self, topics: &[&str], cancel: bool) -> LocalBoxFuture<'_, Result<()>> {
        let topics = topics.iter().copied().map(str::to_owned).collect();
        let request = v1::PromoteTopicsRequest { name: MIRROR.to_owned(), topics, forced: false, cancel };
        Box::pin(async move {
            let mirrors = self.admin.mirrors();
            eventually("the request", async || Ok(mirrors.promote(request.clone()).await?)).await.map(drop)
        })
    }

    /// One attempt.
    pub(super) async fn status(&self) -> Result<Status> {
        Ok(Status(self.admin.mirrors().describe(MIRROR).await?))
    }
}
