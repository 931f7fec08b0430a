//! Describes bookies, drains them, declares them lost and retires them.

use std::{fmt::Display, time::Duration};

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    deadline::Deadline,
    error::{RequestError, quoted},
    metadata::Metadata,
    ownership::Ownership,
};
use tidemill_ledger::transport::DiskSpace;
use tidemill_proto::v1;
use tidemill_types::{
    BookieState, ErrorCode, LedgerRecord, Member, MemberId, MemberRole,
    meta::{Answer, Command, Query, Rejection},
};

use super::{
    Admin,
    ledgers::{self, PAGE},
    members,
};

/// Ledgers that are listed individually.
const EXAMPLES: usize = 100;
/// How long a bookie may take to report its disk space.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the quorum's leader may take to report the drains. They are left out after that.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks all live bookies about their disks concurrently. One that does not respond within a second is left out.
pub(crate) async fn ask_for_disks(
    metadata: &Metadata,
    ownership: &Ownership,
    deadline: Deadline,
) -> Vec<(MemberId, DiskSpace)> {
    let is_live_bookie = |m: &Member| m.role == MemberRole::Bookie && m.session.is_some();
    let bookies: Vec<MemberId> =
        metadata.mirror().table().members().filter(|m| is_live_bookie(m)).map(|m| m.id).collect();
    let deadline = deadline.at_most(DISK_TIMEOUT);
    let requests = bookies.into_iter().map(|id| async move {
        let space = deadline.bound(ownership.logs().ledgers.disk_space(id)).await.ok().flatten()?;
        Some((id, space))
    });
    join_all(requests).await.into_iter().flatten().collect()
}

impl Admin {
    /// The disk space of the live bookies that respond within a second.
    ///
    /// # Errors
    /// The caller may not describe the cluster.
    pub fn bookie_disks<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<(MemberId, DiskSpace)>, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Describe, Resource::Cluster).await?;
            Ok(ask_for_disks(&self.metadata, &self.ownership, ctx.deadline).await)
        })
    }

    /// Returns what still depends on a bookie, which is given by UUID or name.
    ///
    /// # Errors
    /// `UNKNOWN_BOOKIE`, or the name is ambiguous.
    pub fn describe_bookie<'a>(
        &'a self,
        ctx: &'a RequestContext,
        bookie: &'a str,
    ) -> BoxFuture<'a, Result<v1::BookieNeeds, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Describe, Resource::Cluster).await?;
            let bookie = self.bookie_by_uuid_or_name(ctx, bookie).await?;
            self.usage(ctx, bookie).await
        })
    }

    /// Starts to drain a bookie, or cancels that with `undo`. Owners roll its open ledgers, and the auditor moves the rest.
    ///
    /// # Errors
    /// Like [`Self::describe_bookie`], or `WRONG_STATE`.
    pub fn drain_bookie<'a>(
        &'a self,
        ctx: &'a RequestContext,
        bookie: &'a str,
        undo: bool,
    ) -> BoxFuture<'a, Result<v1::BookieNeeds, RequestError>> {
        Box::pin(async move {
            use BookieState::{Draining, Limbo, Lost, Retired, Ro, Rw};
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Cluster).await?;
            let mut bookie = self.bookie_by_uuid_or_name(ctx, bookie).await?;
            let target = match (bookie.state, undo) {
                (Draining, false) | (Rw | Ro | Limbo, true) => None,
                (Rw | Ro, false) => Some(Draining),
                (Draining, true) => Some(Rw),
                (Limbo, false) => {
                    return Err(wrong_state(&bookie, "it is in limbo; drain it after its repair"));
                }
                (state @ (Lost | Retired), _) => {
                    return Err(wrong_state(
                        &bookie,
                        format_args!("it is {state:?}: there is nothing to drain"),
                    ));
                }
            };
            if let Some(state) = target {
                self.set_state(ctx, &mut bookie, state).await?.map_err(|r| wrong_state(&bookie, r))?;
            }
            self.usage(ctx, bookie).await
        })
    }

    /// Declares that a bookie's data is lost, so that its replicas are re-created elsewhere.
    ///
    /// # Errors
    /// `UNKNOWN_BOOKIE` or `WRONG_STATE`.
    pub fn mark_bookie_lost<'a>(
        &'a self,
        ctx: &'a RequestContext,
        uuid: &'a str,
    ) -> BoxFuture<'a, Result<v1::BookieNeeds, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Cluster).await?;
            let mut bookie = self.bookie_by_uuid(ctx, uuid).await?;
            match bookie.state {
                BookieState::Lost => {}
                BookieState::Retired => return Err(wrong_state(&bookie, "it is already retired")),
                _ => self
                    .set_state(ctx, &mut bookie, BookieState::Lost)
                    .await?
                    .map_err(|r| wrong_state(&bookie, r))?,
            }
            self.usage(ctx, bookie).await
        })
    }

    /// Retires a draining or lost bookie permanently. While a ledger refers to it the quorum declines, and the result shows
    /// the unchanged state with what is in the way.
    ///
    /// # Errors
    /// `UNKNOWN_BOOKIE` or `WRONG_STATE`.
    pub fn retire_bookie<'a>(
        &'a self,
        ctx: &'a RequestContext,
        uuid: &'a str,
    ) -> BoxFuture<'a, Result<v1::RetireBookieResponse, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Cluster).await?;
            let mut bookie = self.bookie_by_uuid(ctx, uuid).await?;
            match bookie.state {
                BookieState::Retired => {}
                BookieState::Draining | BookieState::Lost => {
                    if let Err(why) = self.set_state(ctx, &mut bookie, BookieState::Retired).await? {
                        tracing::debug!(bookie = bookie.name, %why, "the bookie cannot be retired yet");
                    }
                }
                state => {
                    return Err(wrong_state(
                        &bookie,
                        format_args!("it is {state:?}; drain it or declare it lost first"),
                    ));
                }
            }
            let retired = bookie.state == BookieState::Retired;
            Ok(v1::RetireBookieResponse { retired, bookie: Some(self.usage(ctx, bookie).await?) })
        })
    }

    async fn bookie_by_uuid(&self, ctx: &RequestContext, uuid: &str) -> Result<Member, RequestError> {
        let id: MemberId = uuid
            .parse()
            .map_err(|_| RequestError::invalid("bookie", quoted(uuid), "the UUID of a bookie"))?;
        self.bookies(ctx).await?.into_iter().find(|m| m.id == id).ok_or_else(|| unknown(uuid))
    }

    /// A name matches only a bookie that may still come back.
    async fn bookie_by_uuid_or_name(&self, ctx: &RequestContext, text: &str) -> Result<Member, RequestError> {
        if text.is_empty() {
            return Err(RequestError::missing("bookie", "the UUID or the name of a bookie"));
        }
        if text.parse::<MemberId>().is_ok() {
            return self.bookie_by_uuid(ctx, text).await;
        }
        let mut found = self.bookies(ctx).await?;
        found.retain(|m| m.name == text && !matches!(m.state, BookieState::Lost | BookieState::Retired));
        if found.len() > 1 {
            let why = format!("several bookies are named {}", quoted(text));
            return Err(RequestError::invalid_because("bookie", &why, "the UUID of one of them"));
        }
        found.pop().ok_or_else(|| unknown(text))
    }

    async fn bookies(&self, ctx: &RequestContext) -> Result<Vec<Member>, RequestError> {
        match self.metadata.read(ctx, Query::Members).await? {
            Answer::Members(all) => Ok(all.into_iter().filter(|m| m.role == MemberRole::Bookie).collect()),
            _ => Err(RequestError::unexpected_response("read the members")),
        }
    }

    /// Asks the quorum to change a bookie's state, and updates `bookie` if it agrees.
    async fn set_state(
        &self,
        ctx: &RequestContext,
        bookie: &mut Member,
        state: BookieState,
    ) -> Result<Result<(), Rejection>, RequestError> {
        let command = Command::SetMemberState { member: bookie.id, state, restarting: false };
        let reply = self.metadata.try_propose(ctx, &format!("bookie {}", bookie.name), command).await?;
        Ok(reply.map(|_| bookie.state = state))
    }

    /// The pages are read one after another, so the totals are approximate. The quorum's own count decides a retirement.
    async fn usage(&self, ctx: &RequestContext, bookie: Member) -> Result<v1::BookieNeeds, RequestError> {
        let id = bookie.id;
        let placement = ctx.deadline.at_most(LEADER_TIMEOUT).bound(self.metadata.client().placement()).await;
        let drains = placement.ok().flatten().unwrap_or_default().drains;
        // Right after a change of state, the leader's figures are those of the state before.
        let is_draining = bookie.state == BookieState::Draining;
        let drain = drains
            .into_iter()
            .find(|drain| drain.bookie == id.0.as_bytes() && drain.draining == is_draining)
            .filter(|_| !matches!(bookie.state, BookieState::Lost | BookieState::Retired));
        let mut usage = v1::BookieNeeds { drain: drain.map(members::drain), ..v1::BookieNeeds::default() };
        let visit = |r: LedgerRecord| {
            usage.ledgers += 1;
            usage.named += r.fragments.iter().filter(|f| f.ensemble.contains(&id)).count() as u64;
            usage.named += u64::from(r.repair.as_ref().is_some_and(|repair| repair.target == id));
            usage.bytes += r.length.unwrap_or(0);
            if usage.needs.len() < EXAMPLES {
                let topic = self.metadata.topic_name_of(r.partition.topic).unwrap_or_default();
                let why = if r.repair.is_some() { "repairing" } else { ledgers::state(r.state) }.to_owned();
                usage.needs.push(v1::BookieNeed { ledger: r.id.0, topic, partition: r.partition.index, why });
            }
            true
        };
        self.scan_ledgers(ctx, None, |after| Query::LedgersOf { bookie: id, after, limit: PAGE }, visit)
            .await?;
        Ok(v1::BookieNeeds { member: Some(members::member(&bookie, usage.ledgers)), ..usage })
    }
}

fn unknown(text: &str) -> RequestError {
    RequestError::new(ErrorCode::UnknownBookie, format!("bookie {} does not exist", quoted(text)))
}

fn wrong_state(bookie: &Member, why: impl Display) -> RequestError {
    RequestError::new(ErrorCode::WrongState, format!("bookie {} ({}): {why}", bookie.name, bookie.id))
}
