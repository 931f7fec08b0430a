//! The operator of one case, who places the obstacle and applies the remedy.

use std::collections::{BTreeSet, HashMap};

use tidemill_client::{ClientError, Settlement, v1};

use super::{
    SPARE,
    case::{DEAD_LETTER_EXCHANGE, Obstacle, Remedy, Route, TARGET_BYTES},
    check::Purge,
    driver::Driver,
    local_queue,
};
use crate::load::mixed::queue::{DEAD_LETTER_TOPIC, setting};

impl Driver {
    /// Whether the remedy can be applied and reverted while faults occur, without losing messages.
    pub(super) fn is_remedy_reversible(&self) -> bool {
        !matches!(
            (self.case.remedy, self.case.obstacle),
            (Remedy::Rebind, _)
                | (Remedy::FixTarget, Obstacle::Full | Obstacle::Missing)
                | (Remedy::Redirect, Obstacle::Missing)
        )
    }

    /// Makes the target refuse dead letters, and reverts the remedy.
    pub(super) async fn obstruct(&mut self) {
        let (progress, target) = (self.progress.clone(), self.case.target());
        let (run, admin) = (&progress.run, progress.run.client.admin());
        let config = match self.case.obstacle {
            Obstacle::ReadOnly => Some(vec![setting("read.only", true)]),
            Obstacle::SmallAndReadOnly => {
                Some(vec![setting("read.only", true), setting("max.message.bytes", 1_024)])
            }
            Obstacle::Full | Obstacle::Missing => None,
        };
        if let Some(config) = config {
            let (span, _) = run.timed(Box::pin(admin.alter_topic(&target, 0, config))).await;
            self.obstacle_may_return |= !span.is_final && self.case.remedy == Remedy::FixTarget;
        }
        if self.case.obstacle == Obstacle::Full {
            self.target_refuses().await;
        }
        if self.case.remedy == Remedy::Redirect && self.is_remedy_reversible() {
            let (span, _) =
                run.timed(run.queues.alter(&self.case.name, self.case.route_settings().into())).await;
            self.obstacle_may_return |= !span.is_final;
        }
    }

    /// Sends the target a message that is large enough to fill it, and returns whether it was refused for good.
    pub(super) async fn target_refuses(&self) -> bool {
        let sent = self.progress.send(&self.case.target(), "filler", " ".repeat(TARGET_BYTES)).await;
        sent.is_err_and(|error| !error.retryable && !error.outcome_unknown())
    }

    /// Applies the remedy to the dead letters that are stuck now, unless it has been applied to them already.
    pub(super) async fn remedy_once(&mut self) -> Result<(), ClientError> {
        match self.case.remedy {
            Remedy::Redirect | Remedy::Rebind | Remedy::FixTarget => {
                if !self.is_remedied || self.obstacle_may_return {
                    self.reconfigure().await?;
                }
            }
            Remedy::DeleteMessages | Remedy::Purge => self.remove_stuck_messages().await?,
            Remedy::DrainTarget => self.drain_target().await?,
        }
        self.is_remedied = true;
        Ok(())
    }

    async fn reconfigure(&self) -> Result<(), ClientError> {
        let (run, case, target) = (&self.progress.run, &self.case, self.case.target());
        let config = match (case.remedy, case.obstacle) {
            (Remedy::Redirect, _) => {
                let settings = [setting(DEAD_LETTER_TOPIC, SPARE), setting(DEAD_LETTER_EXCHANGE, "")];
                return run.queues.alter(&case.name, HashMap::from(settings)).await.map(drop);
            }
            (Remedy::Rebind, _) => {
                let exchanges = run.client.exchanges();
                if case.route == Route::Exchange {
                    exchanges.bind(case.binding(SPARE)).await?;
                }
                return exchanges.unbind(case.binding(&target)).await.map(drop);
            }
            (_, Obstacle::Missing) => {
                let request = v1::CreateQueueRequest { if_not_exists: true, ..local_queue(&target) };
                return run.queues.create(request).await.map(drop);
            }
            (_, Obstacle::Full) => setting("retention.bytes", 1_u64 << 30),
            (_, Obstacle::ReadOnly | Obstacle::SmallAndReadOnly) => setting("read.only", false),
        };
        run.client.admin().alter_topic(&target, 0, [config]).await.map(drop)
    }

    /// A message for which a request has reported success gets no second one.
    async fn remove_stuck_messages(&mut self) -> Result<(), ClientError> {
        let (progress, name) = (self.progress.clone(), self.case.name.clone());
        let run = &progress.run;
        let mut stuck = self.peek(&name).await?;
        let held = self.indexes(&stuck);
        stuck.retain(|peeked| peeked.state == "moving" && !self.removed.contains(&peeked.position));
        let mut positions: BTreeSet<String> = stuck.iter().map(|peeked| peeked.position.clone()).collect();
        if positions.is_empty() {
            return Ok(());
        }
        if self.case.remedy == Remedy::Purge {
            let (span, purged) = run.timed(run.queues.purge(&name)).await;
            self.history.purges.push(Purge { held, began: span.began, until: span.horizon() });
            purged?;
        } else {
            self.history.deleted.extend(self.indexes(&stuck));
            let response = run.queues.delete_messages(&name, positions.iter().cloned().collect()).await?;
            for skipped in response.skipped {
                run.trace.line(format_args!("mixed: a deletion skipped {skipped:?}"));
                positions.remove(&skipped.position);
            }
        }
        self.removed.extend(positions);
        Ok(())
    }

    fn indexes(&self, peeked: &[v1::PeekedMessage]) -> BTreeSet<usize> {
        peeked.iter().filter_map(|peeked| self.case.index_of(&peeked.message.as_ref()?.body)).collect()
    }

    async fn drain_target(&mut self) -> Result<(), ClientError> {
        let (progress, target) = (self.progress.clone(), self.case.target());
        let queues = &progress.run.queues;
        let messages = queues.receive(&target, 100, std::time::Duration::ZERO).await?.messages;
        if messages.is_empty() {
            return Ok(());
        }
        for message in &messages {
            self.history.add_dead_letter(&self.case, &target, message);
        }
        let receipts = messages.into_iter().map(|message| message.receipt).collect();
        queues.settle_all(&target, receipts, Settlement::Acknowledge).await.map(drop)
    }

    /// All messages of a queue.
    pub(super) async fn peek(&self, queue: &str) -> Result<Vec<v1::PeekedMessage>, ClientError> {
        let (mut all, mut from) = (Vec::new(), String::new());
        loop {
            let request = v1::PeekMessagesRequest { queue: queue.to_owned(), from, ..Default::default() };
            let page = self.progress.run.queues.peek(request).await?;
            all.extend(page.messages);
            if page.next.is_empty() {
                return Ok(all);
            }
            from = page.next;
        }
    }
}
