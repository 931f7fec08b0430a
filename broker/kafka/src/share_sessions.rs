//! Share sessions. Each belongs to one connection, and its end releases the records that it still holds.

use std::{
    collections::{BTreeSet, HashMap, hash_map::Entry},
    sync::Arc,
    time::Duration,
};

use tidemill_broker_core::{
    Broker, Deadline, RequestCharge, RequestContext, api::ShareHolder, limits::MAX_FETCH_PARTITIONS,
};
use tidemill_kafka_wire::Code;
use tidemill_types::{GroupName, PartitionId};

use crate::{call::Call, codes::Refusal};

/// The session epochs that open and close a session.
pub(crate) const OPEN: i32 = 0;
pub(crate) const CLOSE: i32 = -1;
/// A client has one session on a connection.
const MAX_SESSIONS: usize = 16;
const MAX_MEMBER_BYTES: usize = 128;
/// The memory of a session, and of each of its partitions.
const SESSION_BYTES: usize = 1 << 10;
const PARTITION_BYTES: usize = 32;
/// Time to release the records of a session whose connection has closed. Otherwise their leases run out.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Session {
    pub(crate) group: GroupName,
    pub(crate) holder: ShareHolder,
    pub(crate) partitions: BTreeSet<PartitionId>,
    /// How often it has asked for records.
    pub(crate) requests: u32,
    next_epoch: i32,
    charge: RequestCharge,
    /// Set while it may hold records.
    release: Option<(Arc<Broker>, RequestContext)>,
}

/// The sessions of one connection, by group and member.
#[derive(Default)]
pub(crate) struct Sessions(HashMap<(GroupName, String), Session>);

fn limit_reached(why: String) -> Refusal {
    Refusal(Code::SHARE_SESSION_LIMIT_REACHED, why)
}

fn no_memory() -> Refusal {
    limit_reached("the broker has no memory for the share sessions of this connection".to_owned())
}

impl Sessions {
    /// The session of a request with this epoch, which is opened if the epoch says so.
    pub(crate) fn advance(
        &mut self,
        call: &Call,
        group: &GroupName,
        member: &str,
        epoch: i32,
    ) -> Result<&mut Session, Refusal> {
        if !(1..=MAX_MEMBER_BYTES).contains(&member.len()) {
            return Err(Refusal::invalid(format!("expected a member id of 1 to {MAX_MEMBER_BYTES} bytes")));
        }
        let is_full = self.0.len() >= MAX_SESSIONS;
        let session = match self.0.entry((group.clone(), member.to_owned())) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(_) if epoch != OPEN => {
                return Err(Refusal(
                    Code::SHARE_SESSION_NOT_FOUND,
                    "this connection has no such share session".to_owned(),
                ));
            }
            Entry::Vacant(_) if is_full => {
                return Err(limit_reached(format!("a connection has at most {MAX_SESSIONS} share sessions")));
            }
            Entry::Vacant(entry) => entry.insert(Session {
                group: group.clone(),
                holder: call.broker.queues().share_groups().new_share_holder(member),
                partitions: BTreeSet::new(),
                requests: 0,
                next_epoch: OPEN,
                charge: call.memory.keep_open("share sessions", SESSION_BYTES).map_err(|_| no_memory())?,
                release: None,
            }),
        };
        match epoch {
            OPEN => session.partitions.clear(),
            CLOSE => {}
            _ if epoch == session.next_epoch => {}
            _ => {
                let why = format!("invalid share session epoch {epoch}: expected {}", session.next_epoch);
                return Err(Refusal(Code::INVALID_SHARE_SESSION_EPOCH, why));
            }
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(session)
    }

    /// Ends a session, and returns once its records are released.
    pub(crate) async fn close(&mut self, call: &Call, group: GroupName, member: String) {
        if let Some(mut session) = self.0.remove(&(group, member))
            && session.release.take().is_some()
        {
            release(&call.broker, &call.ctx, &session.group, session.holder).await;
        }
    }
}

impl Session {
    /// Adds and removes partitions. After an error it has none, and the client opens it again.
    pub(crate) fn update(
        &mut self,
        added: impl Iterator<Item = PartitionId>,
        forgotten: impl Iterator<Item = PartitionId>,
    ) -> Result<(), Refusal> {
        let mut partitions = std::mem::take(&mut self.partitions);
        partitions.extend(added);
        for id in forgotten {
            partitions.remove(&id);
        }
        if partitions.len() > MAX_FETCH_PARTITIONS {
            let why = format!("a share session has at most {MAX_FETCH_PARTITIONS} partitions on a broker");
            return Err(Refusal::invalid(why));
        }
        if !self.charge.try_resize_spare(SESSION_BYTES + PARTITION_BYTES * partitions.len()) {
            return Err(no_memory());
        }
        self.partitions = partitions;
        Ok(())
    }

    /// Counts a request for records, and returns its number.
    pub(crate) fn begin_request(&mut self, call: &Call) -> u32 {
        // The credentials of an earlier request may expire before the session ends.
        self.release = Some((call.broker.clone(), call.ctx.clone()));
        self.requests = self.requests.wrapping_add(1);
        self.requests
    }
}

async fn release(broker: &Arc<Broker>, ctx: &RequestContext, group: &GroupName, holder: ShareHolder) {
    let ctx = ctx.with_deadline(Deadline::within(RELEASE_TIMEOUT));
    if let Err(error) = broker.queues().share_groups().release_acquired(&ctx, group, holder).await {
        tracing::debug!(%group, %error, "cannot release the records of a share session; their leases will run out");
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let (Some((broker, ctx)), Ok(runtime)) = (self.release.take(), tokio::runtime::Handle::try_current())
        else {
            return;
        };
        // The charge limits the number of these tasks.
        let (group, holder, charge) = (self.group.clone(), self.holder, self.charge.split(SESSION_BYTES));
        runtime.spawn(async move {
            release(&broker, &ctx, &group, holder).await;
            drop(charge);
        });
    }
}
