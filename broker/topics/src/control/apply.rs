//! Creates and updates topics from their desired state.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{AppliedTopic, TopicSpec},
    error::RequestError,
    limits,
    metadata::gate,
    topic_config,
};
use tidemill_types::{
    TopicId, Version,
    gate::{Cause, Guard},
    meta::{ControlAction, ControlReply, TopicApplied, TopicDone, TopicWish},
    protection::TOPIC_KEY,
};

use super::{
    Control, differences,
    topic::{EFFECT_TIMEOUT, check_names, in_request_order, without_owner},
};

/// Longest wait for owners, ms.
const MAX_WAIT_MS: u32 = 30_000;
const ACTION: &str = "apply topics";

/// The record of a protected topic that a spec was checked against.
type Checked = Option<(TopicId, Version)>;

impl Control {
    /// Applies each spec and returns one result for each. It then waits up to `wait_ms` for all partitions to have owners.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `STALE_OPERATOR_EPOCH`, or the quorum is unavailable.
    pub fn apply_topics<'a>(
        &'a self,
        ctx: &'a RequestContext,
        specs: Vec<TopicSpec>,
        dry_run: bool,
        wait_ms: u32,
    ) -> BoxFuture<'a, Result<Vec<Result<AppliedTopic, RequestError>>, RequestError>> {
        Box::pin(async move {
            check_names("topics", specs.iter().map(|t| t.name.as_str()))?;
            if wait_ms > MAX_WAIT_MS {
                return Err(RequestError::invalid("wait_ms", wait_ms, &format!("0 to {MAX_WAIT_MS}")));
            }
            if ctx.deadline.passed() {
                return Err(RequestError::deadline_not_written());
            }
            let (mut results, mut valid, mut applied) = (Vec::new(), Vec::new(), Vec::new());
            let (mut added, mut checked) = (0, vec![None; specs.len()]);
            // Another broker may just have turned a topic's protection on or off. The quorum rejects what was checked against an
            // old record, so an election that outlasts this read need not fail the request.
            if let Err(error) = self.metadata.refresh_metadata(ctx).await {
                tracing::debug!(%error, "topics are checked against metadata that may be out of date");
            }
            for (position, spec) in specs.into_iter().enumerate() {
                let spec = Box::pin(self.validate_spec(ctx, spec)).await;
                match spec.and_then(|spec| self.check_memory(&spec.0, &mut added).map(|()| spec)) {
                    Ok((spec, record)) => {
                        checked[position] = record;
                        valid.push((position, spec));
                    }
                    Err(e) => results.push((position, Err(e))),
                }
            }
            for batch in batches(valid) {
                let names: Vec<_> =
                    batch.iter().map(|(position, spec)| (*position, spec.name.clone())).collect();
                let command = command(batch, &checked);
                let each = match self.metadata.control_or_dry_run(ctx, ACTION, command, dry_run).await? {
                    ControlReply::Applied(each) if each.len() == names.len() => each,
                    _ => return Err(RequestError::unexpected_response(ACTION)),
                };
                for ((position, name), result) in names.into_iter().zip(each) {
                    match result {
                        Ok(a) => applied.push((position, a)),
                        Err(r) => results.push((
                            position,
                            Err(RequestError::rejected(&format!("apply topic {name}"), &r)),
                        )),
                    }
                }
            }
            if !dry_run {
                self.wait_for_applied(ctx, &applied, wait_ms).await;
            }
            results
                .extend(applied.iter().map(|(position, a)| (*position, Ok(self.applied_topic(a, dry_run)))));
            Ok(in_request_order(results))
        })
    }

    async fn validate_spec(
        &self,
        ctx: &RequestContext,
        spec: TopicSpec,
    ) -> Result<(TopicWish, Checked), RequestError> {
        authorize(ctx, Permission::Manage, Resource::Topic(&spec.name))?;
        let (name, config) = self.admin.validate_topic(&spec.name, spec.partitions, &spec.config)?;
        self.admin.admit_config(ctx, &spec.name, &spec.config)?;
        let old = self.metadata.mirror().table().topic_by_name(&name).cloned();
        // A manifest has no annotations, and they must not keep it from matching the topic that it adopts.
        let mut config = match &old {
            Some(old) => topic_config::with_annotations_of(config, &old.config),
            None => config,
        };
        let stored = old.as_ref().map(|old| old.config.clone()).unwrap_or_default();
        config.settings.inherit_protection(&stored.settings, TOPIC_KEY);
        config.set_retention_floor(stored.default_retention_ms(self.node.config().retention_ms));
        // A spec with the hold repeats the stored settings, as an undeletion does, and so confirms nothing.
        let hold = tidemill_types::hold::RESTORE_HOLD;
        if let Some(old) = old.as_ref().filter(|_| spec.config.get(hold).is_some_and(|v| !v.is_empty())) {
            config.settings.set_held_since_ms(old.config.settings.held_since_ms());
        }
        let is_guarded = |old: &&std::sync::Arc<tidemill_types::TopicRecord>| {
            self.metadata.topic_guard(None, old, &old.config).protector.is_some()
        };
        let guarded = old.as_ref().filter(is_guarded);
        let permit = match guarded {
            // After a rebuild, a topic with unknown settings keeps everything only until its manifest is applied again.
            Some(old) if old.config.is_unknown() => {
                let guard = self.metadata.topic_guard(Some(ctx), old, &config);
                gate::permit("apply topic", &guard, Cause::Reinstatement)?
            }
            Some(old) => self.admin.permit_change(ctx, old, &config).await?,
            None => gate::permit("apply topic", &Guard::default(), Cause::Change)?,
        };
        self.admin.check_queues(ctx, &name, old.as_deref(), (spec.partitions, &config)).await?;
        if let Some(old) = &old {
            self.admin.check_compacted_growth(ctx, old, (spec.partitions, &config)).await?;
        }
        let TopicSpec { partitions, claim, adoption, .. } = spec;
        Ok((
            permit.apply_topic(name, partitions, config, claim, adoption),
            guarded.map(|old| (old.id, old.version)),
        ))
    }

    /// Adds the new partitions of `spec` to `added`, unless there is no memory for them all.
    fn check_memory(&self, spec: &TopicWish, added: &mut u64) -> Result<(), RequestError> {
        let old = self.metadata.mirror().table().topic_by_name(&spec.name).map_or(0, |old| old.partitions);
        if spec.partitions > old {
            let sum = *added + u64::from(spec.partitions - old);
            self.metadata.check_memory_for_partitions("topics and partitions", sum)?;
            *added = sum;
        }
        Ok(())
    }

    /// Waits for this broker to see the changes, and then for owners. The results say how many partitions still have none.
    async fn wait_for_applied(&self, ctx: &RequestContext, applied: &[(usize, TopicApplied)], wait_ms: u32) {
        let visible = || {
            let table = self.metadata.mirror().table();
            applied.iter().all(|(_, a)| {
                let control = table.topic_control(a.topic.id).map(|c| c.version).unwrap_or_default();
                table.topic(a.topic.id).is_some_and(|t| t.version >= a.topic.version)
                    && control >= a.control.version
            })
        };
        if !self.metadata.wait_until(ctx.deadline.at_most(EFFECT_TIMEOUT), visible).await {
            tracing::warn!(topics = applied.len(), "applied topics have not reached this broker yet");
        }
        let owned = || {
            let table = self.metadata.mirror().table();
            applied.iter().all(|(_, a)| without_owner(&a.topic, &table) == 0)
        };
        if wait_ms > 0 {
            self.metadata
                .wait_until(ctx.deadline.at_most(Duration::from_millis(wait_ms.into())), owned)
                .await;
        }
    }

    fn applied_topic(&self, a: &TopicApplied, dry_run: bool) -> AppliedTopic {
        let state = self.topic_state(
            &a.topic,
            Some(&a.control),
            (!dry_run).then_some(&*self.metadata.mirror().table()),
        );
        let changes = a.before.as_ref().map_or_else(Vec::new, |before| {
            // If the topic is reported as changed and its record is the same, the claim changed.
            let only_claim = a.done == TopicDone::Changed && *before == a.topic;
            let old = differences::claim_before(!only_claim && a.done != TopicDone::Undeleted, &a.control);
            differences::between(before, &a.topic, (old, a.control.claim.as_ref()), self.node.config())
        });
        AppliedTopic { state, done: a.done, changes }
    }
}

/// The command for a batch. `checked` is indexed by position. Only a cluster with a protected topic is known to have the feature
/// level of the checked form.
fn command(batch: Vec<(usize, TopicWish)>, checked: &[Checked]) -> ControlAction {
    if batch.iter().all(|(position, _)| checked[*position].is_none()) {
        return ControlAction::ApplyTopics(batch.into_iter().map(|(_, spec)| spec).collect());
    }
    ControlAction::ApplyCheckedTopics(
        batch.into_iter().map(|(position, spec)| (spec, checked[position])).collect(),
    )
}

/// Splits the specs so that one command creates at most 100 000 partitions.
fn batches(specs: Vec<(usize, TopicWish)>) -> Vec<Vec<(usize, TopicWish)>> {
    let mut all: Vec<Vec<(usize, TopicWish)>> = Vec::new();
    let mut room = 0;
    for spec in specs {
        let needs = spec.1.partitions;
        match all.last_mut() {
            Some(batch) if needs <= room => {
                room -= needs;
                batch.push(spec);
            }
            _ => {
                room = limits::MAX_PARTITIONS.saturating_sub(needs);
                all.push(vec![spec]);
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use tidemill_types::{TopicConfig, meta::Adoption};

    use super::*;

    #[test]
    fn a_batch_makes_a_bounded_number_of_partitions() {
        let wish = |partitions| {
            (
                0,
                TopicWish {
                    name: tidemill_types::TopicName::new("t").unwrap(),
                    partitions,
                    config: TopicConfig::default(),
                    claim: None,
                    adoption: Adoption::Fail,
                },
            )
        };
        let sizes = |all: Vec<u32>| -> Vec<usize> {
            batches(all.into_iter().map(wish).collect()).iter().map(Vec::len).collect()
        };
        assert_eq!(sizes(vec![1; 1_000]), [1_000]);
        assert_eq!(sizes(vec![60_000, 40_000, 1, 100_000]), [2, 1, 1]);
        assert_eq!(sizes(vec![]), Vec::<usize>::new());
    }
}
