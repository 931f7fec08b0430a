//! The quorum's part of a boot: asked until it answers.

use std::{future::Future, sync::Arc, time::Duration};

use tidemill_meta_client::{
    BookieBoot, CapacityReport, MetaClient, MetaError, OpenError, RenewalReport, ReportSource, Session,
    check_floor,
};
use tidemill_runtime::retry::Backoff;
use tidemill_storage::Engine;
use tidemill_types::{
    BookieId, ClusterId, ErrorCode, Member,
    generation::Served,
    meta::{Answer, BookieSpec, MemberSpec, Query, Rejection},
};

use super::{Ended, word};
use crate::{session_thread::spawning_there, shared::Core, space};

/// First and longest pause between two tries.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// What one try brought.
enum Try<T> {
    Done(T),
    Again(String),
    Fatal(String),
}

/// Asks until there is an answer, and tells health what is waited for meanwhile.
pub(crate) struct Quorum<'a> {
    core: &'a Arc<Core>,
    client: &'a MetaClient,
    key: String,
}

impl<'a> Quorum<'a> {
    pub(crate) fn new(core: &'a Arc<Core>, client: &'a MetaClient) -> Self {
        Self { core, client, key: core.health_key("quorum") }
    }

    /// The cluster and its feature level, once it has been initialised and that level is supported; checked against the cookies.
    pub(super) async fn cluster(
        &self,
        cookies: Option<ClusterId>,
        served: &Served,
    ) -> Result<(ClusterId, u32), Ended> {
        let client = self.client;
        self.until(|| async move {
            if let Err(e) = client.raise_lower_restore(served).await {
                return no_answer(&e);
            }
            match client.read(&Query::Cluster).await {
                Ok((Answer::Cluster(info), _)) => match (info.cluster, cookies) {
                    (None, _) => Try::Again("it is not initialised yet; run `tidemill cluster init`".to_owned()),
                    (Some(have), Some(named)) if have != named => Try::Fatal(format!(
                        "its disks belong to cluster {named}, but the metadata quorum belongs to cluster {have} ({})",
                        ErrorCode::WrongCluster
                    )),
                    (Some(have), _) => match check_floor(info.feature_level, &self.core.config.meta) {
                        Ok(()) => Try::Done((have, info.feature_level)),
                        Err(too_low) => Try::Again(too_low.to_string()),
                    },
                },
                Ok((other, _)) => Try::Again(format!("unexpected response: {other:?}")),
                Err(e) => match (no_answer(&e), cookies) {
                    (Try::Fatal(why), Some(named)) => {
                        let disks: Vec<_> =
                            self.core.config.data_dirs.iter().map(|d| d.display().to_string()).collect();
                        Try::Fatal(format!("{} has the cookie of cluster {named}: {why}", disks.join(", ")))
                    }
                    (other, _) => other,
                },
            }
        })
        .await
    }

    /// Chooses the quorum, which is never older than one that the bookie has `served`. Returns what the cookies must store, and
    /// whether the quorum is a drill.
    pub(super) async fn join_newest(&self, served: &Served) -> Result<(Served, bool), Ended> {
        let client = self.client;
        let join = move || async move {
            let (generation, mut served) = (client.join_newest(served).await?, served.clone());
            if generation == 0 {
                return Ok((served, false));
            }
            served.add(generation);
            Ok::<_, MetaError>((served, client.is_drill().await?))
        };
        self.until(|| async move { join().await.map_or_else(|e| no_answer(&e), Try::Done) }).await
    }

    /// The bookie as the quorum knows it, once no earlier process of it has a session any more.
    pub(super) async fn known(&self, bookie: BookieId) -> Result<Option<Member>, Ended> {
        let client = self.client;
        self.until(|| async move {
            match client.read(&Query::Members).await {
                Ok((Answer::Members(all), _)) => match all.into_iter().find(|m| m.id == bookie) {
                    Some(m) if m.session.is_some() => {
                        Try::Again("an earlier process of this bookie still has a session".to_owned())
                    }
                    known => Try::Done(known),
                },
                Ok((other, _)) => Try::Again(format!("unexpected response: {other:?}")),
                Err(e) => no_answer(&e),
            }
        })
        .await
    }

    /// All members of the cluster.
    pub(super) async fn members(&self) -> Result<Vec<Member>, Ended> {
        let client = self.client;
        self.until(|| async move {
            match client.read(&Query::Members).await {
                Ok((Answer::Members(all), _)) => Try::Done(all),
                Ok((other, _)) => Try::Again(format!("unexpected response: {other:?}")),
                Err(e) => no_answer(&e),
            }
        })
        .await
    }

    /// Step 3: the quorum learns the pending incarnation and says how to serve.
    pub(super) async fn bookie_boot(&self, spec: &BookieSpec) -> Result<BookieBoot, Ended> {
        let client = self.client;
        self.until(|| async move {
            client.bookie_boot(spec.clone()).await.map_or_else(|e| refused(&e), Try::Done)
        })
        .await
    }

    /// Reports the node that this process runs on.
    pub(super) async fn set_node(&self, spec: &MemberSpec) -> Result<(), Ended> {
        self.until(|| async move {
            match self.client.set_node(spec.id, spec.incarnation, self.core.config.node.clone()).await {
                Ok(()) => Try::Done(()),
                Err(OpenError::Meta(e)) => no_answer(&e),
                // The quorum no longer knows this boot. Opening the session decides what follows.
                Err(OpenError::Rejected(rejection)) => {
                    tracing::warn!(%rejection, "the quorum rejected the bookie's node");
                    Try::Done(())
                }
            }
        })
        .await
    }

    /// Step 6, or a later session of the same process.
    async fn session(&self, spec: &MemberSpec, report: &ReportSource) -> Result<Session, Ended> {
        let client = self.client;
        self.until(|| async move {
            match client
                .open_session(spec.clone(), report.clone())
                .await
                .map_or_else(|e| refused(&e), Try::Done)
            {
                Try::Again(_) if self.forgotten(spec).await => {
                    Try::Fatal("it was declared lost while it was starting; restart it".to_owned())
                }
                tried => tried,
            }
        })
        .await
    }

    /// Whether asking for a session again is of no use.
    async fn forgotten(&self, spec: &MemberSpec) -> bool {
        match self.client.read(&Query::Members).await {
            Ok((Answer::Members(all), _)) => word::forgotten(&all, spec.id, spec.incarnation),
            _ => false,
        }
    }

    /// Repeats work that needs answers of the quorum.
    pub(crate) async fn retry<T, E, F>(&self, work: impl Fn() -> F) -> Result<T, Ended>
    where
        F: Future<Output = Result<T, E>>,
        E: std::fmt::Display,
    {
        let work = &work;
        self.repeat(|| async move { work().await.map_or_else(|e| Try::Again(e.to_string()), Try::Done) })
            .await
    }

    /// Repeats a request to the quorum. The connection and the renewals that it starts run on the session thread.
    async fn until<T, F>(&self, one_try: impl Fn() -> F) -> Result<T, Ended>
    where
        F: Future<Output = Try<T>>,
    {
        self.repeat(|| spawning_there(one_try())).await
    }

    async fn repeat<T, F>(&self, one_try: impl Fn() -> F) -> Result<T, Ended>
    where
        F: Future<Output = Try<T>>,
    {
        let health = self.core.sup.health();
        let stop = self.core.sup.token();
        let mut retry = BACKOFF.start();
        loop {
            let tried = tokio::select! {
                () = stop.cancelled() => return Err(Ended::Stopped),
                t = one_try() => t,
            };
            match tried {
                Try::Done(t) => {
                    health.has(&self.key);
                    return Ok(t);
                }
                Try::Fatal(why) => return Err(Ended::Fatal(why)),
                Try::Again(why) => {
                    let meta = self.core.config.meta.join(",");
                    health.waits_for(&self.key, &format!("waiting for the metadata quorum at {meta}: {why}"));
                }
            }
            tokio::select! {
                () = stop.cancelled() => return Err(Ended::Stopped),
                () = tokio::time::sleep(retry.next_delay()) => {}
            }
        }
    }
}

/// Opens a session whose renewals carry synced positions (R16) and space.
pub(crate) async fn open_session(
    quorum: &Quorum<'_>,
    engine: &Engine,
    spec: &MemberSpec,
) -> Result<Session, Ended> {
    let (engine, watchdog) = (engine.clone(), quorum.core.watchdog.clone());
    let (copy_rate, copy_limit) = (quorum.core.copy_rate.clone(), quorum.core.config.repair_bytes_per_second);
    let copy_percent =
        quorum.core.config.disk_read_write_percent.max(tidemill_runtime::defaults::DISK_COPY_PERCENT);
    let report: ReportSource = Arc::new(move || {
        let info = engine.info();
        RenewalReport {
            positions: engine.positions(),
            free_bytes: space::free_bytes(&info),
            capacity: Some(CapacityReport {
                total_bytes: space::total_bytes(&info),
                copy_bytes_per_second: copy_rate.load(std::sync::atomic::Ordering::Relaxed),
                copy_limit_bytes_per_second: copy_limit,
                copy_room_bytes: Some(space::copy_room_bytes(&info, copy_percent)),
                packs_copies: engine.packs(),
            }),
            read_only: space::is_read_only(&info),
            disk: watchdog.condition(),
            ..RenewalReport::default()
        }
    });
    quorum.session(spec, &report).await
}

fn no_answer<T>(e: &MetaError) -> Try<T> {
    match e {
        MetaError::WrongCluster { .. } => Try::Fatal(format!("{e} ({})", e.code())),
        _ => Try::Again(e.to_string()),
    }
}

/// Another cluster and a retired uuid are final. Everything else may change: the earlier process's session ends, a person
/// mounts the right disk on the other side; until then the reason stands in the health page.
fn refused<T>(e: &OpenError) -> Try<T> {
    match e {
        OpenError::Meta(e) => no_answer(e),
        OpenError::Rejected(r @ Rejection::WrongCluster { .. }) => {
            Try::Fatal(format!("{r} ({})", ErrorCode::WrongCluster))
        }
        OpenError::Rejected(r @ Rejection::BookieNotEligible { .. }) => {
            Try::Fatal(format!("{r}; empty the disks to start a new bookie ({})", ErrorCode::Conflict))
        }
        OpenError::Rejected(r) => Try::Again(r.to_string()),
    }
}
