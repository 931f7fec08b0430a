//! Lets a topic continue without a batch that cannot be copied.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::StoppedBatch,
    error::{RequestError, quoted},
};
use tidemill_types::{
    ErrorCode,
    mirror::{LostOffsets, MirrorState, MirrorStep, StopReason, check_mirror_name},
};

use super::{Mirrors, admin::unknown_mirror};

/// Whether the topic waits for `batch` to be skipped. False if its lost offsets already reach beyond that, as after a skip.
fn is_due(state: &MirrorState, lost: &[LostOffsets], batch: StoppedBatch) -> Result<bool, RequestError> {
    let stopped_at = match state {
        MirrorState::Stopped { reason: StopReason::UnsupportedBatch, detail } => {
            StoppedBatch::from_detail(detail)
        }
        _ => None,
    };
    let is_passed = lost
        .iter()
        .any(|lost| lost.partition == batch.partition && (0..lost.end.0).contains(&batch.offset.0));
    let allowed = |at: StoppedBatch| {
        format!("partition {} and offset {}, where the topic has stopped", at.partition, at.offset)
    };
    match stopped_at {
        Some(at) if at == batch => Ok(true),
        _ if is_passed => Ok(false),
        Some(at) if at.partition != batch.partition => {
            Err(RequestError::invalid("partition", batch.partition, &allowed(at)))
        }
        Some(at) => Err(RequestError::invalid("offset", batch.offset, &allowed(at))),
        None => {
            let why = format!("the topic is {}, and no batch of it can be skipped", state.name());
            Err(RequestError::new(ErrorCode::WrongState, why))
        }
    }
}

impl Mirrors {
    /// Continues a topic that has stopped at `batch`, whose offsets then count as lost. It also works for a claimed mirror.
    /// Returns false if the copy has passed that offset, so a repeated request never skips a second batch.
    ///
    /// # Errors
    /// `UNKNOWN_MIRROR`, `UNKNOWN_TOPIC`, `INVALID_ARGUMENT` if the topic has stopped at another batch,
    /// or `WRONG_STATE` if at none.
    pub fn skip_batch<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        topic: &'a str,
        batch: StoppedBatch,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Manage, Resource::Cluster)?;
            check_mirror_name(name)?;
            let table = self.read_table(ctx).await?;
            if !table.mirrors.contains_key(name) {
                return Err(unknown_mirror(name));
            }
            let own = self.topics_of(&table, name).into_iter().find(|own| own.record.name.as_str() == topic);
            let Some(copy) = own.map(|own| own.copy) else {
                let why = format!("mirror {name} has no topic {}", quoted(topic));
                return Err(RequestError::new(ErrorCode::UnknownTopic, why));
            };
            if !is_due(&copy.state, &copy.lost, batch)? {
                return Ok(false);
            }
            let StoppedBatch { partition, offset } = batch;
            let step = MirrorStep::SkipBatch { topic: copy.topic, version: copy.version, partition, offset };
            for result in self.take_steps(ctx, (name, None), vec![step]).await? {
                result.map_err(|rejection| RequestError::rejected("skip a batch", &rejection))?;
            }
            tracing::warn!(mirror = name, topic, partition, %offset, "a mirror skips a batch on request");
            Ok(true)
        })
    }
}
