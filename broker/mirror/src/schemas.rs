//! Keeps this cluster's registry in step with that of a mirror's source.
//!
//! No registry reports its changes. An ordinary pass therefore reads the new subjects, those of the next ids, and a few others in
//! turn, so its requests do not grow with the registry.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_auth::login::RegistryLogin;
use tidemill_broker_core::{
    Memory, Mirrors,
    api::{
        schema_import::{ImportProblem, ImportProblemKind, RegistrySnapshot},
        schemas::{SchemaId, WhichSchema},
    },
};
use tidemill_kafka_client::registry::{Names, Outlines, Registry};
use tidemill_types::{
    mirror::MirrorRecord,
    schema::{GLOBAL, MAX_NUMBER, SchemaPosition},
};
use tokio::time::{Instant, sleep_until};

type Result<T> = std::result::Result<T, String>;

/// The subjects that a pass checks in turn.
const ROTATION: usize = 10;
/// With more new ids than this, a pass checks all subjects.
const MAX_PROBES: usize = 100;
/// Subjects that are read and stored together.
const CHUNK: usize = 100;

#[derive(Default)]
struct Follower {
    /// Of the subjects that were copied completely.
    outlines: Outlines,
    /// An entry for every subject that was read.
    problems: BTreeMap<Arc<str>, Vec<ImportProblem>>,
    global_problems: Vec<ImportProblem>,
    highest_id: u32,
    turn: usize,
}

/// Runs on the mirror's leader, until the future is dropped.
pub(crate) fn run(
    mirrors: Arc<Mirrors>,
    mirror: Arc<MirrorRecord>,
    login: RegistryLogin,
    memory: Arc<Memory>,
    interval: Duration,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (mut follower, mut last, mut due, mut logged) = (Follower::default(), None, Instant::now(), None);
        let mut revisions = mirrors.revisions();
        loop {
            let (duty, start) = (mirrors.schema_duty(&mirror.name), Instant::now());
            let before = std::mem::replace(&mut last, duty);
            if duty.map(|duty| duty.is_standby) != before.map(|duty| duty.is_standby) {
                (follower, due) = (Follower::default(), start);
            }
            if let Some(duty) = duty.filter(|now| start >= due || (now.needs_final_pass && duty != before)) {
                let failure =
                    Box::pin(follower.pass(&mirrors, &mirror, &login, &memory, duty.needs_final_pass))
                        .await
                        .err();
                let failure = failure.map(|why| {
                    ImportProblemKind::Conflict.at(
                        GLOBAL,
                        0,
                        &format!("cannot copy the source's registry: {why}"),
                    )
                });
                let problems: Vec<_> = failure
                    .iter()
                    .chain(follower.problems.values().flatten())
                    .chain(&follower.global_problems)
                    .collect();
                let first = problems.iter().find(|problem| problem.blocks()).map(ToString::to_string);
                if let Some(error) = first.as_ref().filter(|_| first != logged) {
                    tracing::warn!(mirror = %mirror.name, error, "cannot copy all schemas; retrying");
                }
                mirrors.report_schemas(&mirror.name, duty.needs_final_pass.then_some(start), problems);
                (due, logged) = (Instant::now() + interval, first);
                // The pass may have changed the duty.
                continue;
            }
            tokio::select! {
                biased;
                changed = revisions.changed() => if changed.is_err() { return },
                () = sleep_until(due), if duty.is_some() => {}
            }
        }
    })
}

/// Copies the subjects of one schema, on any broker, and returns whether the source has it.
pub(crate) fn fetch<'a>(
    mirrors: &'a Mirrors,
    mirror: &'a MirrorRecord,
    login: &'a RegistryLogin,
    memory: &'a Memory,
    which: WhichSchema,
) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let registry = Registry::open_charged(login, memory.registry_reader()).await?;
        let Some(mut names) = registry.subjects_of(which).await? else { return Ok(false) };
        let read_at = mirrors.schema_position().await.map_err(|e| e.to_string())?;
        let index = registry.index().await?;
        // If the registry does not name the subjects, the leader's next pass finds them in a large one.
        if names.is_empty() && index.subjects.len() <= CHUNK {
            names.clone_from(&index.subjects);
        }
        let (snapshot, _) = registry.read(&index, names, &Outlines::new()).await?;
        store(mirrors, mirror, &snapshot, read_at).await.map(|_| true)
    })
}

async fn store(
    mirrors: &Mirrors,
    mirror: &MirrorRecord,
    snapshot: &RegistrySnapshot,
    read_at: SchemaPosition,
) -> Result<Vec<ImportProblem>> {
    mirrors.follow_schemas(mirror, snapshot, read_at).await.map_err(|e| e.to_string())
}

impl Follower {
    async fn pass(
        &mut self,
        mirrors: &Mirrors,
        mirror: &MirrorRecord,
        login: &RegistryLogin,
        memory: &Memory,
        is_final: bool,
    ) -> Result<()> {
        let read_at = mirrors.schema_position().await.map_err(|e| e.to_string())?;
        let registry = Registry::open_charged(login, memory.registry_reader()).await?;
        let index = registry.index().await?;
        self.global_problems = store(mirrors, mirror, &index.global, read_at).await?;
        let (highest_id, changed) =
            if is_final || self.problems.is_empty() { (0, None) } else { self.probe(&registry).await? };
        let mut changed = changed.unwrap_or_else(|| index.subjects.clone());
        // A manifest's revert adds no id.
        for (name, outline) in &self.outlines {
            if outline.reverted_to != index.reverted.get(name).copied() {
                changed.insert(name.clone());
            }
        }
        let names = self.select(&index.subjects, changed);
        for names in names.chunks(CHUNK) {
            let (snapshot, outlines) =
                registry.read(&index, names.iter().cloned().collect(), &self.outlines).await?;
            self.note(store(mirrors, mirror, &snapshot, read_at).await?, outlines);
        }
        self.problems.retain(|name, _| index.subjects.contains(name));
        self.outlines.retain(|name, _| index.subjects.contains(name));
        self.highest_id = self.highest_id.max(highest_id);
        Ok(())
    }

    /// The last of the next ids that exist, and their subjects if those are all known.
    async fn probe(&self, registry: &Registry) -> Result<(u32, Option<Names>)> {
        let mut all = Names::new();
        for id in (self.highest_id + 1..=MAX_NUMBER).take(MAX_PROBES) {
            match registry.subjects_of(WhichSchema::Id(SchemaId(id))).await? {
                None => return Ok((id - 1, Some(all))),
                Some(names) if names.is_empty() => return Ok((id, None)),
                Some(names) => all.extend(names),
            }
        }
        Ok((self.highest_id, None))
    }

    /// Adds the subjects that have appeared or disappeared, and those whose turn it is.
    fn select(&mut self, listed: &Names, mut names: Names) -> Vec<Arc<str>> {
        names.extend(listed.iter().filter(|name| !self.problems.contains_key(*name)).cloned());
        names.extend(self.problems.keys().filter(|name| !listed.contains(*name)).cloned());
        let failing = self.problems.keys().filter(|name| !self.outlines.contains_key(*name));
        names.extend(
            listed.iter().cycle().skip(self.turn).take(ROTATION).chain(failing.take(ROTATION)).cloned(),
        );
        self.turn = (self.turn + ROTATION) % listed.len().max(1);
        names.into_iter().collect()
    }

    fn note(&mut self, problems: Vec<ImportProblem>, outlines: Outlines) {
        for name in outlines.keys().chain(problems.iter().map(|problem| &problem.key.subject)) {
            self.problems.insert(name.clone(), Vec::new());
        }
        self.highest_id = outlines.values().map(|outline| outline.highest_id).fold(self.highest_id, u32::max);
        self.outlines.extend(outlines);
        for problem in problems {
            if problem.blocks() {
                self.outlines.remove(&problem.key.subject);
            }
            self.problems.entry(problem.key.subject.clone()).or_default().push(problem);
        }
    }
}
