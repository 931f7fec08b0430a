//! Lets a command that acts on everything in a partition wait for the transactions that hide a part of it.

use std::time::Duration;

use tidemill_broker_base::{access::RequestContext, api::Isolation, error::RequestError};
use tidemill_partition_log::OffsetSpec;
use tidemill_types::{ErrorCode, PartitionId};

use super::Reads;

/// Long enough for the transactions of a producer that commits continuously.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two checks.
const POLL: Duration = Duration::from_millis(100);

impl Reads {
    /// Waits briefly until the last stable offsets have passed every record that was appended before the call. `action`
    /// names the command in the error.
    pub async fn wait_for_transactions(
        &self,
        ctx: &RequestContext,
        ids: &[PartitionId],
        action: &str,
    ) -> Result<(), RequestError> {
        let patience = ctx.deadline.at_most_half(TIMEOUT);
        let queries: Vec<_> = ids.iter().map(|id| (*id, OffsetSpec::Latest)).collect();
        let ends = self.partition_offsets_with(ctx, &queries, Isolation::ReadUncommitted).await;
        let ends = ends.into_iter().collect::<Result<Vec<_>, _>>()?;
        // The caller's quota pays for one lookup, and not for the waiting.
        let ctx = &ctx.elevated();
        loop {
            let stable = self.partition_offsets(ctx, &queries).await;
            let stable = stable.into_iter().collect::<Result<Vec<_>, _>>()?;
            if stable.iter().zip(&ends).all(|(stable, end)| stable >= end) {
                return Ok(());
            }
            if patience.passed() {
                let why = format!(
                    "cannot {action}: an open transaction hides earlier messages, so nothing was changed; retry when it \
                     has ended, or find it with `tidemill transaction list` and abort it"
                );
                return Err(RequestError::new(ErrorCode::WrongState, why));
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
