//! Control commands, and the feature level.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_proto::meta::{RaiseFeatureLevelRequest, raise_feature_level_response::Outcome};
use tidemill_types::{
    Revision,
    meta::{Answer, Command, ControlAnswer, ControlCommand, ControlQuery, ControlReply, Query, Reply},
};

use crate::{Applied, MetaClient, MetaError, operate::refusal, retry::BACKOFF};

/// All voters are asked one after the other in the worst case.
const RAISE_TIMEOUT: Duration = Duration::from_secs(20);

/// The feature level in force, and what could be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureLevel {
    /// In force.
    pub level: u32,
    /// The highest that every voter knows; 0 = not all answered.
    pub highest: u32,
}

impl MetaClient {
    /// A control command under the current session.
    ///
    /// # Errors
    /// As [`MetaClient::propose`].
    pub fn control(&self, command: ControlCommand) -> BoxFuture<'_, Applied<ControlReply>> {
        Box::pin(async move {
            match self.propose(Command::Control(command)).await? {
                Ok(Reply::Control(reply)) => Ok(Ok(reply)),
                Ok(other) => Err(MetaError::Malformed { why: format!("unexpected reply: {other:?}") }),
                Err(rejection) => Ok(Err(rejection)),
            }
        })
    }

    /// A control query; a linearizable read.
    ///
    /// # Errors
    /// As [`MetaClient::read`].
    pub fn control_query(
        &self,
        query: ControlQuery,
    ) -> BoxFuture<'_, Result<(ControlAnswer, Revision), MetaError>> {
        Box::pin(async move {
            match self.read(&Query::Control(query)).await? {
                (Answer::Control(answer), revision) => Ok((answer, revision)),
                (other, _) => Err(MetaError::unexpected(&other)),
            }
        })
    }

    /// Raises the feature level, 0 = to the highest that every voter knows; with `dry_run` it only tells the levels.
    ///
    /// # Errors
    /// [`MetaError::Refused`] when a voter does not know the level; [`MetaError::Unavailable`] when not all voters answered;
    /// [`MetaError::OutcomeUnknown`].
    pub fn raise_feature_level(
        &self,
        level: u32,
        dry_run: bool,
    ) -> BoxFuture<'_, Result<FeatureLevel, MetaError>> {
        Box::pin(async move {
            let quorum = &self.inner.quorum;
            let mut backoff = BACKOFF.start_for(self.inner.config.give_up_after);
            let mut sent = false;
            loop {
                let why = match quorum.leader_or_next() {
                    None => "no address of a quorum member is known".to_owned(),
                    Some(address) => match quorum.stub(&address).await {
                        Err(why) => {
                            quorum.failed(&address);
                            why
                        }
                        Ok(mut stub) => {
                            let cluster = self.inner.cluster_bytes();
                            let request = RaiseFeatureLevelRequest { cluster, level, dry_run };
                            match tokio::time::timeout(RAISE_TIMEOUT, stub.raise_feature_level(request)).await
                            {
                                Ok(Ok(answer)) => {
                                    let answer = answer.into_inner();
                                    match answer.outcome {
                                        Some(Outcome::Level(level)) => {
                                            return Ok(FeatureLevel { level, highest: answer.highest });
                                        }
                                        Some(Outcome::Leader(hint)) => {
                                            quorum.hint(&address, &hint);
                                            format!("{address} is not the leader")
                                        }
                                        None => format!("{address}: empty response"),
                                    }
                                }
                                Ok(Err(status)) => {
                                    if let Some(e) = refusal(&status) {
                                        return Err(e);
                                    }
                                    sent = true;
                                    quorum.failed(&address);
                                    format!("{address}: {}", status.message())
                                }
                                Err(_) => {
                                    sent = true;
                                    quorum.failed(&address);
                                    format!("{address}: the request timed out")
                                }
                            }
                        }
                    },
                };
                if !backoff.pause().await {
                    return Err(match sent && !dry_run {
                        true => MetaError::OutcomeUnknown { why },
                        false => MetaError::Unavailable { why },
                    });
                }
            }
        })
    }
}
