//! Plans random commits, and applies them to a cluster with records in every topic. Whatever is lost, the plan said so, and
//! whatever the plan said is lost, or the broker now has settings under which it will be.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tidemill_client::{ErrorCode, ResetTo, v1};
use tidemill_e2e::full;

use super::{
    LIMIT,
    commit::Commit,
    scene::{Plan, RECORDS, Scene},
};

/// Together they lose records, offsets, messages and access, and one loses nothing.
const FEW_SEEDS: [u64; 4] = [2, 7, 25, 46];
const MANY_SEEDS: u64 = 200;
/// Commits that share a cluster.
const ROUND: usize = 25;

/// Each topic, and the object whose change can delete its records.
const TOPICS: [(&str, &str); 3] = [("orders", "orders"), ("legacy", "legacy"), ("team", "main")];

/// What one commit's part of the cluster has.
#[derive(Debug)]
struct Snapshot {
    /// The topics that are not deleted, with their first offsets.
    topics: BTreeMap<&'static str, (v1::TopicState, i64)>,
    committed: Option<i64>,
    queue: Option<v1::Queue>,
    /// The topics that the user sees, if it can log in.
    visible: Option<Vec<String>>,
}

/// How long a topic keeps a record, in ms, and whether it compacts.
fn limits(topic: &v1::TopicState) -> (u64, bool) {
    let policy = &topic.config["cleanup.policy"];
    let retention = topic.config["retention.ms"].parse().ok().filter(|_| policy.contains("delete"));
    (retention.unwrap_or(u64::MAX), policy.contains("compact"))
}

impl Snapshot {
    async fn take(scene: &Scene, commit: &Commit, token: &str) -> Result<Self> {
        let mut topics = BTreeMap::new();
        for (thing, _) in TOPICS {
            topics.extend(scene.topic(&commit.name(thing)).await?.map(|topic| (thing, topic)));
        }
        let committed = match scene.client.groups().describe(&commit.name("billing")).await {
            Err(error) if error.code == Some(ErrorCode::UnknownGroup) => None,
            described => described?.offsets.first().map(|offset| offset.committed),
        };
        let queue = match scene.client.queues().describe(&commit.name("jobs")).await {
            Err(error) if error.code == Some(ErrorCode::UnknownQueue) => None,
            described => Some(described?),
        };
        let visible =
            scene.visible(token, ["jobs", "team", "legacy"].map(|thing| commit.name(thing)).into()).await?;
        Ok(Self { topics, committed, queue, visible })
    }

    /// The objects whose data or access is lost in `after`, or will be under the settings there.
    fn losses(&self, after: &Self) -> BTreeSet<&'static str> {
        let mut lost = BTreeSet::new();
        for (thing, object) in TOPICS {
            let (kept_ms, compacts) = limits(&self.topics[thing].0);
            let loses = after.topics.get(thing).is_none_or(|(topic, first)| {
                let (keeps_ms, will_compact) = limits(topic);
                *first > 0 || keeps_ms < kept_ms || (will_compact && !compacts)
            });
            lost.extend(loses.then_some(object));
        }
        lost.extend((after.committed != self.committed).then_some("billing"));
        let drops = |queue: &v1::Queue| {
            queue.settings.contains_key("queue.max.length")
                && queue.settings.get("queue.overflow").is_none_or(|overflow| overflow == "drop-head")
        };
        lost.extend(after.queue.as_ref().is_none_or(drops).then_some("jobs"));
        let keeps = |visible: &Vec<String>| self.visible.iter().flatten().all(|name| visible.contains(name));
        lost.extend((!after.visible.as_ref().is_some_and(keeps)).then_some("app"));
        lost
    }
}

/// The objects with a destructive finding.
fn said<'a>(commit: &Commit, plan: &'a Plan) -> BTreeSet<&'a str> {
    let prefix = commit.name("");
    let destructive = plan.findings.iter().filter(|finding| finding["level"] == "destructive");
    destructive.filter_map(|finding| finding["object"]["name"].as_str()?.strip_prefix(&prefix)).collect()
}

/// Applies the bases, and fills them with records and offsets. Returns each commit's token.
async fn prepare(scene: &Scene, commits: &[Commit]) -> Result<Vec<String>> {
    let all: Vec<Value> =
        commits.iter().flat_map(|commit| [commit.base(), commit.elsewhere.clone()].concat()).collect();
    scene.run("apply", &all)?.ok()?;
    let mut tokens = Vec::new();
    for commit in commits {
        let retention = [("retention.ms".to_owned(), commit.legacy_retention.to_owned())];
        scene.client.admin().create_topic(&commit.name("legacy"), 1, retention, true).await?;
        let names = ["orders", "legacy", "team", "jobs"].map(|thing| commit.name(thing));
        scene.fill(&names.each_ref().map(String::as_str), 0).await?;
        scene
            .client
            .groups()
            .reset(&commit.name("billing"), &names[3..], &[], &ResetTo::Latest, true)
            .await?;
        let rotate = ["user", "rotate", &commit.name("app"), "-o", "token"];
        tokens.push(scene.secure.cli(&scene.secure.admin, &rotate, b"")?.ok()?.stdout.trim().to_owned());
    }
    Ok(tokens)
}

/// Waits until retention has emptied a topic, if it keeps its records for only a second.
pub(super) async fn await_expiry(scene: &Scene, name: &str) -> Result<()> {
    let end = Instant::now() + 2 * LIMIT;
    while scene.topic(name).await?.is_some_and(|(topic, first)| limits(&topic).0 <= 1_000 && first < RECORDS)
    {
        ensure!(Instant::now() < end, "topic {name} keeps records beyond its retention");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

/// Returns what each commit has lost.
async fn round(seeds: &[u64]) -> Result<Vec<BTreeSet<&'static str>>> {
    let mut scene = Scene::start().await?;
    let commits: Vec<Commit> = seeds.iter().copied().map(Commit::new).collect();
    let tokens = prepare(&scene, &commits).await?;
    let mut planned = Vec::new();
    for (commit, token) in commits.iter().zip(&tokens) {
        let before = Snapshot::take(&scene, commit, token).await?;
        ensure!(before.committed == Some(RECORDS) && before.losses(&before).is_empty(), "{before:?}");
        let (base, new) = (commit.base(), commit.proposed());
        let live = scene.plan(&base, &new)?;
        let offline = scene.plan_as(&scene.reader, &["--offline"], &base, &new)?;
        let applied = scene.run("apply", &[new, commit.elsewhere.clone()].concat())?;
        let refusal = live.code == Some(2);
        ensure!(refusal == (applied.code != Some(0)), "seed {}: {applied:?} after {live:#?}", commit.seed);
        if !commit.removed().is_empty() {
            scene.run("delete", &commit.removed())?.ok().with_context(|| format!("seed {}", commit.seed))?;
        }
        planned.push((before, live, offline));
    }
    for name in commits.iter().flat_map(|commit| TOPICS.map(|(thing, _)| commit.name(thing))) {
        await_expiry(&scene, &name).await?;
    }
    let mut all = Vec::new();
    for ((commit, token), (before, live, offline)) in commits.iter().zip(&tokens).zip(planned) {
        let lost = before.losses(&Snapshot::take(&scene, commit, token).await?);
        let (base, new) = (Value::from(commit.base()), Value::from(commit.proposed()));
        let shown = format!("TIDEMILL_PLAN_SEED={} loses {lost:?}\nbase: {base}\nnew: {new}", commit.seed);
        ensure!(said(commit, &live) == lost, "{shown}\nwith the cluster: {live:#?}");
        // Without the cluster, the plan cannot know what an adopted topic has, and must assume the worst.
        let guessed = said(commit, &offline);
        let only_guessed = guessed.iter().all(|object| lost.contains(object) || *object == "legacy");
        ensure!(guessed.is_superset(&lost) && only_guessed, "{shown}\nwithout the cluster: {offline:#?}");
        all.push(lost);
    }
    scene.secure.cluster.stop()?;
    Ok(all)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_names_exactly_what_a_random_commit_loses() -> Result<()> {
    if let Ok(seed) = std::env::var("TIDEMILL_PLAN_SEED") {
        return round(&[seed.parse().context("TIDEMILL_PLAN_SEED")?]).await.map(drop);
    }
    let seeds: Vec<u64> = if full() { (1..=MANY_SEEDS).collect() } else { FEW_SEEDS.into() };
    let mut losses = Vec::new();
    for some in seeds.chunks(ROUND) {
        losses.extend(round(some).await?);
    }
    for object in ["orders", "legacy", "main", "billing", "jobs", "app"] {
        ensure!(losses.iter().any(|lost| lost.contains(object)), "no commit loses {object}: {losses:?}");
    }
    ensure!(losses.iter().any(BTreeSet::is_empty), "every commit loses something: {losses:?}");
    Ok(())
}
