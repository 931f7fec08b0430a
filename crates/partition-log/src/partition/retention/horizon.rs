//! Which records retention deletes next, so that their readers can be warned.

use futures::future::BoxFuture;
use tidemill_types::{Offset, TopicConfig, protection::DELETE_ON_ACK};

use super::{Retention, closed_ledgers, pieces_of};
use crate::{
    FetchError, PartitionLog,
    retention::{Decision, OpenPiece, Rule, decide},
};

/// The horizon is where retention would cut if its limits were lower by this part.
const MARGIN_DIVISOR: u8 = 5;

impl PartitionLog {
    /// The offset before which records have used 80% of the topic's retention time or size. It is the log start if none has.
    ///
    /// # Errors
    /// The quorum or a ledger cannot be read.
    pub fn retention_horizon(&self) -> BoxFuture<'_, Result<Offset, FetchError>> {
        Box::pin(async move { self.retention().horizon().await })
    }
}

impl Retention<'_> {
    async fn horizon(&self) -> Result<Offset, FetchError> {
        let (ctx, topic, log_start) = (&self.owner.ctx, self.appender.config(), self.chain.log_start());
        let mut topic = TopicConfig::clone(&topic);
        // Acknowledgements wait for a group only as long as the default retention.
        if topic.settings.parse(DELETE_ON_ACK) == Some(true) {
            let by_default = TopicConfig { retention_ms: None, ..topic.clone() };
            if ctx.retention_ms(&by_default) < ctx.retention_ms(&topic) {
                topic = by_default;
            }
        }
        let rule = ctx.retention_rule(&topic);
        let margin_ms = ctx.retention_ms(&topic).unwrap_or(0) / i64::from(MARGIN_DIVISOR);
        let rule = Rule {
            bytes: rule.bytes.map(|limit| limit - limit / u64::from(MARGIN_DIVISOR)),
            expired_at: rule.expired_at.map(|at| at.saturating_add(margin_ms)),
            ..Rule::default()
        };
        if rule == Rule::default() {
            return Ok(log_start);
        }
        let unfolded = ctx.tier.unfold(&self.appender.refresh().await?, 1).await?;
        let closed: Vec<_> = closed_ledgers(&unfolded.view).collect();
        let mut pieces = pieces_of(&closed);
        // Retention opens a ledger with the producers' state when it needs one.
        let bytes = self.appender.open_ledger().map_or(0, |open| open.bytes);
        let open = OpenPiece { base: self.tail.high_watermark(), bytes, has_state: true };
        loop {
            match decide(&pieces, Some(open), rule, log_start) {
                Decision::NeedTime(i) => {
                    let (ledger, _) = closed[i];
                    let offloaded = unfolded.segments.iter().find(|segment| segment.ledger == ledger.id);
                    pieces[i].last_append_ms = Some(match offloaded {
                        Some(segment) => segment.last_append_ms,
                        None => self.last_append_ms(ledger).await?,
                    });
                }
                Decision::TrimTo(to) => return Ok(to),
                Decision::Keep | Decision::OpenFirst => return Ok(log_start),
            }
        }
    }
}
