//! Rule 17: Topics by the thousand are ready soon, quiet afterwards, and cost little memory.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use tidemill_e2e::kube::{
    Namespace, Operator, Size, Turn, goal, kubectl, kubectl_with, list, seen, together, topic, until,
};

/// Whatever happens to all Topics: ten thousand of them take minutes to apply.
const LIMIT: Duration = Duration::from_secs(1_200);
/// Processes that apply Topics at once.
const PARTS: usize = 4;

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn a_hundred_topics_are_ready_and_quiet_afterwards() -> Result<()> {
    ready_and_quiet(100, 128).map(drop)
}

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn a_thousand_topics_are_ready_soon_and_quiet_afterwards() -> Result<()> {
    let took = ready_and_quiet(1_000, 128)?;
    goal("a thousand Topics from kubectl apply to Ready", took, Duration::from_secs(60))
}

#[test]
#[ignore = "a benchmark: cargo xtask e2e --full ten_thousand"]
fn ten_thousand_topics_are_ready_and_quiet_afterwards() -> Result<()> {
    ready_and_quiet(10_000, 512).map(drop)
}

/// So many Topics at once; the operator may hold so many MiB. Answers how long it took until all were Ready.
fn ready_and_quiet(count: usize, memory: u64) -> Result<Duration> {
    let _alone = Turn::alone()?;
    let namespace = Namespace::with_cluster("thousand", Size::SMALL)?;
    let ns = namespace.name();
    // Of this process alone, so that its counters begin at nothing.
    Operator::restart()?;
    let firsts = || Operator::sum("time_to_ready_seconds_count{kind=\"topic\"");
    let started = Instant::now();
    apply_all(ns, count)?;
    let applied = started.elapsed();
    // Cheaper than the list as long as they are many. An operator that lost its lead on a busy machine counts from nothing
    // again, and never comes there.
    let mut most = 0;
    until("every Topic to become Ready once", LIMIT, || {
        let were = firsts()?;
        let restarted = were < most;
        most = most.max(were);
        ensure!(restarted || were >= count as u64, "{were} of {count} were");
        Ok(Some(()))
    })?;
    // The counter counts a Topic twice that got a pass before its first status came back: the list decides.
    namespace.wait_topics(count, LIMIT)?;
    let took = started.elapsed();
    let peak = Operator::sum("peak_resident_bytes")?;

    wait_for_deleted_namespaces()?;
    let before = settled(ns, count)?;
    // A new process lists and judges every one of them.
    Operator::restart()?;
    until("a pass over every Topic", LIMIT, || {
        let passes = Operator::sum("reconciles_total{kind=\"topic\"")?;
        ensure!(passes >= count as u64, "{passes} passes");
        Ok(Some(()))
    })?;
    let writes = Operator::sum("status_writes_total{kind=\"topic\"")?;
    let after = versions(ns, count)?;
    let moved = before.iter().filter(|(name, version)| after.get(*name) != Some(version)).count();
    let again = Operator::sum("peak_resident_bytes")?;
    seen(format!(
        "{count} Topics: kubectl apply took {:.1} s, all were Ready after {:.1} s; \
         a restarted operator looked at all of them again and wrote {writes} times, {moved} objects moved; \
         most memory {} MiB, after the restart {} MiB",
        applied.as_secs_f64(),
        took.as_secs_f64(),
        peak >> 20,
        again >> 20
    ))?;
    ensure!(moved == 0 && writes == 0, "{writes} writes without need, {moved} objects moved");
    ensure!(peak.max(again) < memory << 20, "the operator held {peak} and {again} bytes");
    Ok(took)
}

/// Applies them all, by several processes: kubectl itself sends only so many requests per second.
fn apply_all(ns: &str, count: usize) -> Result<()> {
    let apply = |part: usize| {
        let topics = (0..count).filter(|n| n % PARTS == part);
        let manifests = together(topics.map(|n| topic(&format!("orders-{n:04}"), 1))).to_string();
        let args = ["apply", "--server-side", "-n", ns, "-f", "-"];
        kubectl_with(&args, manifests.as_bytes(), LIMIT)?.ok()
    };
    thread::scope(|scope| {
        let parts: Vec<_> = (0..PARTS).map(|part| scope.spawn(move || apply(part))).collect();
        parts.into_iter().try_for_each(|part| part.join().map_err(|_| anyhow!("a part panicked"))?.map(drop))
    })
}

/// The operator's counters cover all namespaces. A Topic in one that an earlier test deleted gets a new status when its Cluster goes.
fn wait_for_deleted_namespaces() -> Result<()> {
    until("the Topics of deleted namespaces to go", LIMIT, || {
        let deleted =
            kubectl(&["get", "namespaces", "--field-selector=status.phase=Terminating", "-o", "name"])?
                .ok()?
                .stdout;
        for name in deleted.lines().filter_map(|line| line.strip_prefix("namespace/")) {
            ensure!(list(name, "topics", "")?.is_empty(), "{name} still has Topics");
        }
        Ok(Some(()))
    })
}

fn versions(ns: &str, count: usize) -> Result<BTreeMap<String, String>> {
    let mut versions = BTreeMap::new();
    for object in list(ns, "topics", "")? {
        let text = |key: &str| object["metadata"][key].as_str().map(str::to_owned).context("metadata");
        versions.insert(text("name")?, text("resourceVersion")?);
    }
    ensure!(versions.len() == count, "{} Topics", versions.len());
    Ok(versions)
}

/// The versions, once no pass is under way and two readings are equal.
fn settled(ns: &str, count: usize) -> Result<BTreeMap<String, String>> {
    until("the Topics to settle", LIMIT, || {
        let first = versions(ns, count)?;
        // Counted before: the pass may be over as soon as the command is.
        let passes = Operator::passes()?;
        kubectl(&["annotate", "topic", "orders-0000", "-n", ns, "--overwrite", &mark()])?.ok()?;
        until("a pass", LIMIT, || Ok((Operator::passes()? > passes).then_some(())))?;
        let second = versions(ns, count)?;
        let same =
            first.iter().all(|(name, version)| name == "orders-0000" || second.get(name) == Some(version));
        Ok(same.then_some(second))
    })
}

fn mark() -> String {
    format!("example.org/look={}", uuid::Uuid::new_v4())
}
