//! Mirrors, which copy topics from another cluster.

use tidemill_proto::v1;

use crate::{
    Client, ClientError,
    call::{Reply, rpc},
    epoch::Epoch,
};

type Blocker = Result<Option<String>, ClientError>;

/// Manages mirrors, on any broker. Each method retries within the client's timeout, and returns the broker's error or
/// `DEADLINE_EXCEEDED` otherwise. A missing mirror gives the subcode `UNKNOWN_MIRROR`.
///
/// A change returns whether there was anything to do. After a retry that can be `false`, although this call made the change.
///
/// ```no_run
/// # async fn f(client: tidemill_client::Client) -> Result<(), tidemill_client::ClientError> {
/// use tidemill_client::v1;
///
/// let mirrors = client.mirrors();
/// let config = Some(v1::MirrorConfig { source: "old".into(), ..Default::default() });
/// mirrors.apply(v1::ApplyMirrorRequest { name: "move".into(), config, ..Default::default() }).await?;
/// for topic in mirrors.describe("move").await?.topics {
///     println!("{} is {} offsets behind", topic.name, topic.lag_offsets);
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Mirrors {
    client: Client,
    epoch: Epoch,
}

impl Client {
    /// Mirrors, which copy topics from another cluster.
    #[must_use]
    pub fn mirrors(&self) -> Mirrors {
        Mirrors { client: self.clone(), epoch: Epoch::default() }
    }
}

impl Mirrors {
    /// Makes every change fail with `STALE_OPERATOR_EPOCH` once another operator has acquired a later epoch.
    #[must_use]
    pub fn with_operator_epoch(mut self, epoch: u64) -> Self {
        self.epoch = Epoch(Some(epoch));
        self
    }

    /// Creates a mirror, or replaces its configuration.
    pub fn apply(&self, request: v1::ApplyMirrorRequest) -> Reply<'_, v1::ApplyMirrorResponse> {
        let what = format!("apply mirror {}", request.name);
        self.client.call_patiently(what, rpc!(self.epoch, mirrors.apply_mirror(request)))
    }

    /// The status of a mirror, with its topics and their partitions.
    pub fn describe<'a>(&'a self, name: &'a str) -> Reply<'a, v1::MirrorStatus> {
        self.status(name, false)
    }

    /// The status of a mirror, without its topics.
    pub fn summary<'a>(&'a self, name: &'a str) -> Reply<'a, v1::MirrorStatus> {
        self.status(name, true)
    }

    fn status<'a>(&'a self, name: &'a str, summary: bool) -> Reply<'a, v1::MirrorStatus> {
        let what = format!("describe mirror {name}");
        let request = v1::DescribeMirrorRequest { name: name.to_owned(), summary };
        self.client.call_patiently(what, rpc!(self.epoch, mirrors.describe_mirror(request)))
    }

    /// The status of all mirrors in order of name, without their topics.
    pub fn list(&self) -> Reply<'_, Vec<v1::MirrorStatus>> {
        let request = v1::ListMirrorsRequest {};
        let response =
            self.client.call_patiently("list mirrors", rpc!(self.epoch, mirrors.list_mirrors(request)));
        Box::pin(async move { Ok(response.await?.mirrors) })
    }

    /// Requests the promotion of topics, or cancels such a request. A topic accepts writes once [`describe`](Self::describe) shows it
    /// as `Promoted` and lists no missing broker.
    pub fn promote(&self, request: v1::PromoteTopicsRequest) -> Reply<'_, ()> {
        let what = format!("promote topics of mirror {}", request.name);
        let response = self.client.call_patiently(what, rpc!(self.epoch, mirrors.promote_topics(request)));
        Box::pin(async move { response.await.map(drop) })
    }

    /// Deletes the local records of topics and copies them again. Nothing happens if the id was used before.
    pub fn resync(&self, request: v1::ResyncTopicsRequest) -> Reply<'_, bool> {
        let what = format!("resync topics of mirror {}", request.name);
        let response = self.client.call_patiently(what, rpc!(self.epoch, mirrors.resync_topics(request)));
        Box::pin(async move { Ok(response.await?.changed) })
    }

    /// Continues a topic that has stopped at a batch that cannot be copied, without that batch. Its offsets count as lost.
    pub fn skip_batch(&self, request: v1::SkipBatchRequest) -> Reply<'_, bool> {
        let what = format!("skip a batch of mirror {}", request.name);
        let response = self.client.call_patiently(what, rpc!(self.epoch, mirrors.skip_batch(request)));
        Box::pin(async move { Ok(response.await?.changed) })
    }

    /// Deletes a mirror, if it exists. Its topics stay, and are read-only unless they were promoted.
    pub fn delete(&self, request: v1::DeleteMirrorRequest) -> Reply<'_, bool> {
        let what = format!("delete mirror {}", request.name);
        let response = self.client.call_patiently(what, rpc!(self.epoch, mirrors.delete_mirror(request)));
        Box::pin(async move { Ok(response.await?.changed) })
    }

    /// Releases the claim on a mirror, which continues.
    pub fn release(&self, request: v1::ReleaseMirrorRequest) -> Reply<'_, bool> {
        let what = format!("release mirror {}", request.name);
        let response = self.client.call_patiently(what, rpc!(self.epoch, mirrors.release_mirror(request)));
        Box::pin(async move { Ok(response.await?.changed) })
    }

    /// For each of up to 1,000 topics, what keeps its key `read.only` from having taken effect, or `None` if nothing does. A read-only
    /// topic then refuses every write and has no open transaction, and a writable one accepts writes.
    pub fn check_read_only(&self, topics: Vec<String>) -> Reply<'_, Vec<Blocker>> {
        Box::pin(async move {
            let (what, request) = ("check read.only", v1::CheckReadOnlyRequest { topics });
            let response =
                self.client.call_patiently(what, rpc!(self.epoch, mirrors.check_read_only(request))).await?;
            let blocker = |result: v1::ReadOnlyResult| match result.error {
                Some(error) => Err(ClientError::from_item(what, &error)),
                None => Ok(Some(result.blocker).filter(|blocker| !blocker.is_empty())),
            };
            Ok(response.results.into_iter().map(blocker).collect())
        })
    }
}
