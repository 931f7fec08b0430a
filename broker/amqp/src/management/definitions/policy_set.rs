//! Imports the policies of each virtual host as one set, and reports the queues that can lose messages by it.

use std::collections::{BTreeMap, HashSet};

use tidemill_broker_core::{
    Deadline, RequestError,
    api::policies::{Policy, PolicyEffect, PolicyKind, VirtualHostRecord},
};

use super::{
    dead_letters::DeadLetterPaths,
    import::{Import, Plan},
    policy::{PolicyEntry, refusal},
    queue_rules::Ranking,
    report::Report,
    withheld::{Candidate, withhold},
};
use crate::{
    Topology, VirtualHost,
    management::{CONCURRENCY, TIMEOUT, error::Result, policies},
    message::ClientNames,
};

/// The policies that a file has for one virtual host.
#[derive(Clone, Copy)]
struct PolicySet<'a> {
    import: Import<'a>,
    vhost: &'a VirtualHost,
    paths: &'a DeadLetterPaths,
}

/// The policies of a file that were not imported, each as its [`identity`].
pub(super) type Refused = HashSet<(String, &'static str, String)>;

pub(super) fn identity(host: &str, policy: &Policy) -> (String, &'static str, String) {
    (host.to_owned(), policy.kind.as_str(), policy.name.clone())
}

pub(super) fn stored_policies<'a>(hosts: &'a [VirtualHostRecord], name: &str) -> Vec<&'a Policy> {
    let records = hosts.iter().filter(|host| host.name == name).flat_map(|host| &host.policies);
    records.map(|record| &record.policy).collect()
}

pub(super) async fn import(
    import: Import<'_>,
    plan: &Plan<'_>,
    paths: &DeadLetterPaths,
    report: &mut Report,
) -> Result<Refused> {
    let mut by_host: BTreeMap<&str, Vec<&PolicyEntry>> = BTreeMap::new();
    for (vhost, entry) in plan.file.hosts.policies() {
        by_host.entry(vhost.name()).or_default().push(entry);
    }
    let mut refused = Refused::new();
    if by_host.is_empty() {
        return Ok(refused);
    }
    // Policies may have changed while the queues were created.
    let ctx = import.call.ctx.with_deadline(Deadline::within(TIMEOUT));
    let stored_hosts = import.call.broker.policies().virtual_hosts(&ctx).await?;
    for (name, entries) in by_host {
        let vhost = VirtualHost::new(name);
        let stored = stored_policies(&stored_hosts, name);
        let set = PolicySet { import, vhost: &vhost, paths };
        refused.extend(Box::pin(set.import(&entries, &stored, report)).await?);
    }
    Ok(refused)
}

fn accepted(candidates: &[Candidate<'_>]) -> Vec<Policy> {
    candidates.iter().filter(|one| one.refusal.is_none()).map(|one| one.policy.clone()).collect()
}

impl PolicySet<'_> {
    async fn import(
        self,
        entries: &[&PolicyEntry],
        stored: &[&Policy],
        report: &mut Report,
    ) -> Result<Refused> {
        let mut candidates: Vec<Candidate<'_>> = Vec::new();
        for entry in entries {
            // Storing it again could give its routes a new owner.
            if stored.iter().any(|old| policies::reads_the_same(old, &entry.policy)) {
                report.policies += 1;
                continue;
            }
            let mut candidate = Candidate::new(&entry.policy, entry.has_invalid_key, stored);
            candidate.refusal = self.check(entry)?;
            candidates.push(candidate);
            tokio::task::yield_now().await;
        }
        match self.store(&mut candidates, stored).await? {
            Ok(effects) => self.report_effects(&effects, report).await?,
            Err(error) => {
                let reason = refusal(&format!("the policies of vhost '{}'", self.vhost.name()), &error)?;
                for candidate in &mut candidates {
                    candidate.refusal.get_or_insert_with(|| reason.clone());
                }
            }
        }
        let mut refused = Refused::new();
        for Candidate { policy, refusal, .. } in &candidates {
            let kind = policy.kind.as_str();
            if let Some(reason) = refusal {
                report.skip(kind, Some(self.vhost), &policy.name, &format!("not imported: {reason}"));
                refused.insert(identity(self.vhost.name(), policy));
                continue;
            }
            report.policies += 1;
            if stored.iter().any(|old| old.kind == policy.kind && old.name == policy.name) {
                report.change(kind, self.vhost, &policy.name, "it existed, and was replaced");
            } else {
                report.create(kind, Some(self.vhost), &policy.name);
            }
        }
        Ok(refused)
    }

    /// Refuses the candidates that give a limit to a queue whose dead-letter route is incomplete. Returns whether there were any.
    async fn refuse_limits(self, candidates: &mut [Candidate<'_>], stored: &[&Policy]) -> bool {
        let accepted = candidates.iter().filter(|one| one.refusal.is_none());
        let ranking = Ranking::new(stored, accepted.map(|one| one.policy).collect());
        let mut has_refused = false;
        for chunk in self.paths.suspects(self.vhost).chunks(CONCURRENCY) {
            for queue in chunk {
                let rules = ranking.rules(queue);
                let Some(gap) = self.paths.gap_of_queue(self.vhost, &rules) else { continue };
                let limiting = rules.limiting_policies();
                for candidate in &mut *candidates {
                    if candidate.refusal.is_none() && limiting.contains(&candidate.policy) {
                        let name = &queue.name;
                        candidate.refusal =
                            Some(format!("its limit could delete messages in queue '{name}': {gap}"));
                        has_refused = true;
                    }
                }
            }
            tokio::task::yield_now().await;
        }
        has_refused
    }

    /// Why a policy is refused, whatever the others are.
    fn check(self, entry: &PolicyEntry) -> Result<Option<String>> {
        let policy = &entry.policy;
        let call = self.import.call;
        match call.broker.policies().check_policy(call.ctx, self.vhost.name(), policy) {
            Ok(()) => Ok(entry.refusal.clone().or_else(|| self.paths.gap_of_policy(self.vhost, policy))),
            Err(error) => refusal(&self.vhost.label(policy.kind.as_str(), &policy.name), &error).map(Some),
        }
    }

    /// Refuses the candidates that are unsafe, and stores the others. The inner error is the core's, and concerns all of them.
    async fn store(
        self,
        candidates: &mut [Candidate<'_>],
        stored: &[&Policy],
    ) -> Result<Result<Vec<PolicyEffect>, RequestError>> {
        let call = self.import.call;
        // Each round refuses at least one more candidate.
        loop {
            withhold(candidates);
            let policies = accepted(candidates);
            if policies.is_empty() {
                return Ok(Ok(Vec::new()));
            }
            if self.refuse_limits(candidates, stored).await {
                continue;
            }
            let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
            let effects =
                match call.broker.policies().effects(&ctx, self.vhost.name(), policies.clone()).await {
                    Ok(effects) => effects,
                    Err(error) => return Ok(Err(error)),
                };
            let mut is_safe = true;
            for effect in &effects {
                let Some(messages) = effect.over_limit.filter(|_| !effect.is_temporary) else { continue };
                if !self.paths.keeps_dead_letters(call, &ctx, effect).await? {
                    is_safe = false;
                    self.refuse_cause(effect, messages, &policies, candidates);
                }
            }
            if is_safe {
                let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
                let outcome =
                    call.broker.policies().put_all(&ctx, self.vhost.name(), policies, self.import.dry_run);
                return Ok(outcome.await.map(|()| effects));
            }
        }
    }

    /// Refuses the queue's policies among those that were `tried`. If it gets only stored ones, any may have uncovered those.
    fn refuse_cause(
        self,
        effect: &PolicyEffect,
        messages: u64,
        tried: &[Policy],
        candidates: &mut [Candidate<'_>],
    ) {
        let queue = self.client_name(effect);
        let reason = format!(
            "a new length limit would drop some of the {messages} messages in queue '{queue}', whose dead letters have no destination"
        );
        let applies = |policy: &Policy| {
            let name = match policy.kind {
                PolicyKind::Regular => &effect.policies.policy,
                PolicyKind::Operator => &effect.policies.operator_policy,
            };
            name.as_ref() == Some(&policy.name)
        };
        let is_known = tried.iter().any(applies);
        for candidate in candidates.iter_mut().filter(|one| !is_known || applies(one.policy)) {
            candidate.refusal.get_or_insert_with(|| reason.clone());
        }
    }

    async fn report_effects(self, effects: &[PolicyEffect], report: &mut Report) -> Result<()> {
        let call = self.import.call;
        let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
        for effect in effects {
            let keeps = self.paths.keeps_dead_letters(call, &ctx, effect).await?;
            let fate = if keeps { "become dead letters" } else { "are dropped" };
            let is_stream = call.broker.queues().streams().known_stream(&ctx, &effect.queue).is_some();
            let result = match effect.over_limit {
                Some(messages) => format!("some of its {messages} messages {fate} at once"),
                None if is_stream => "the messages beyond that are deleted".to_owned(),
                None if effect.stricter.contains(&"expires") => {
                    "it is deleted with its messages when it is unused".to_owned()
                }
                None => format!("later messages that it gives up {fate}"),
            };
            let reason = match effect.stricter.as_slice() {
                ["dead-letter-exchange"] => format!("it loses its dead-letter exchange, so {result}"),
                keys => {
                    let limits: Vec<&str> =
                        keys.iter().copied().filter(|key| *key != "dead-letter-exchange").collect();
                    format!("it gets a stricter {}, so {result}", limits.join(" and "))
                }
            };
            report.warn(self.vhost, &self.client_name(effect), &reason);
        }
        Ok(())
    }

    fn client_name(self, effect: &PolicyEffect) -> String {
        let call = self.import.call;
        match call.broker.queues().streams().known_stream(call.ctx, &effect.queue) {
            Some(stream) => self.vhost.client_name(&stream.name, &stream.settings),
            None => Topology { broker: call.broker, vhost: self.vhost, ctx: call.ctx }.queue(&effect.queue),
        }
    }
}
