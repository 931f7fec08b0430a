//! Changes of topics from a revision on, for those who keep their own table (operators).

use futures::future::BoxFuture;
use tidemill_metadata::codec;
use tidemill_proto::meta::{WatchEvent, WatchRequest, watch_event::Event};
use tidemill_types::{
    Revision, TopicControl, TopicRecord,
    meta::{Change, Watched},
};
use tonic::Streaming;

use super::follow::{SILENCE, open};
use crate::{MetaClient, MetaError};

/// One event of the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicsEvent {
    /// Forget what you knew: a view begins, in pieces.
    Reload,
    /// A part of the view.
    Piece {
        /// Topics.
        topics: Vec<TopicRecord>,
        /// Claims and tombstones.
        controls: Vec<TopicControl>,
    },
    /// The view is whole, as of this revision.
    Synced(Revision),
    /// The changes of one command; nothing in it is about anything but topics.
    Changes(Watched),
    /// Nothing else changed up to this revision.
    At(Revision),
}

/// A watch of topics at one member. It ends with an error when that member falls silent: begin another one from the last
/// revision.
#[derive(Debug)]
pub struct TopicsWatch {
    stream: Streaming<WatchEvent>,
    address: String,
    in_view: bool,
    ready: std::collections::VecDeque<TopicsEvent>,
}

impl MetaClient {
    /// Every change of topics after `from`; `Revision(0)` begins with a view.
    ///
    /// # Errors
    /// [`MetaError::Unavailable`] when the member that was asked does not answer: ask again, the next one is asked then.
    pub fn watch_topics(&self, from: Revision) -> BoxFuture<'_, Result<TopicsWatch, MetaError>> {
        Box::pin(async move {
            let request = || WatchRequest {
                cluster: self.inner.cluster_bytes(),
                from_revision: from.0,
                topics_only: true,
                tables: false,
            };
            let (address, stream) = open(&self.inner, request).await?;
            Ok(TopicsWatch { stream, address, in_view: false, ready: std::collections::VecDeque::new() })
        })
    }
}

impl TopicsWatch {
    /// The next event.
    ///
    /// # Errors
    /// [`MetaError::Unavailable`] when the stream broke or fell silent, [`MetaError::Malformed`].
    #[expect(clippy::should_implement_trait, reason = "it returns a future")]
    pub fn next(&mut self) -> BoxFuture<'_, Result<TopicsEvent, MetaError>> {
        Box::pin(async move {
            loop {
                if let Some(event) = self.ready.pop_front() {
                    return Ok(event);
                }
                let broken = |why: &str| MetaError::Unavailable { why: format!("{}: {why}", self.address) };
                let message = match tokio::time::timeout(SILENCE, self.stream.message()).await {
                    Err(_) => return Err(broken("silence")),
                    Ok(Err(status)) => return Err(broken(status.message())),
                    Ok(Ok(None)) => return Err(broken("the stream ended")),
                    Ok(Ok(Some(message))) => message,
                };
                self.take(message)?;
            }
        })
    }

    fn take(&mut self, message: WatchEvent) -> Result<(), MetaError> {
        match message.event {
            Some(Event::View(bytes)) => {
                self.begin_view();
                let view = codec::decode_view(&bytes).map_err(MetaError::malformed)?;
                if !view.topics.is_empty() {
                    self.ready.push_back(TopicsEvent::Piece { topics: view.topics, controls: Vec::new() });
                }
                if !message.more {
                    self.in_view = false;
                    self.ready.push_back(TopicsEvent::Synced(view.revision));
                }
            }
            Some(Event::Controls(bytes)) => {
                self.begin_view();
                let controls = codec::decode_controls(&bytes).map_err(MetaError::malformed)?;
                self.ready.push_back(TopicsEvent::Piece { topics: Vec::new(), controls });
            }
            Some(Event::Changes(bytes)) => {
                let mut watched = codec::decode_watched(&bytes).map_err(MetaError::malformed)?;
                watched.changes.retain(|c| {
                    matches!(c, Change::Topic(_) | Change::TopicRemoved(_) | Change::TopicControl(_))
                });
                self.ready.push_back(TopicsEvent::Changes(watched));
            }
            Some(Event::AtRevision(revision)) => self.ready.push_back(TopicsEvent::At(Revision(revision))),
            Some(Event::Routing(_) | Event::Tables(_)) | None => {}
        }
        Ok(())
    }

    fn begin_view(&mut self) {
        if !self.in_view {
            self.in_view = true;
            self.ready.push_back(TopicsEvent::Reload);
        }
    }
}
