//! Group membership over one stream, which pushes every new assignment.

use std::sync::Arc;

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::BoxStream};
use tidemill_broker_base::{
    access::RequestContext,
    api::{MemberRequest, SubscribeRequest},
    coordinator::handle::Handle,
    deadline::Deadline,
    error::RequestError,
};
use tidemill_group::{Assignment, Coordinator, Effects, GroupError, MemberId, Now, Outcome, StreamId};
use tidemill_types::GroupName;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    Groups,
    find::{GroupHandle, group_error},
    footprint::Growth,
    grants::authorize_heartbeat,
    machine::GroupMachine,
    members::prepare_join,
};

/// Assignments that wait for one member to read them.
const IN_FLIGHT: usize = 4;

type Requests = BoxStream<'static, Result<SubscribeRequest, RequestError>>;
type Responses = mpsc::Sender<Result<Assignment, RequestError>>;
/// Resolves with the member's next assignment, or with the reason why there is none.
type Change = BoxFuture<'static, Result<Result<Assignment, GroupError>, RequestError>>;

impl Groups {
    /// Serves a member's stream until it leaves, `requests` ends or the coordinator moves. The end of the stream does not end
    /// the membership: the member may resume with a heartbeat, within a short grace period if it set
    /// `leave_on_disconnect`. An error in `requests` ends the stream with that error.
    pub fn subscribe(
        self: &Arc<Self>,
        ctx: &RequestContext,
        requests: Requests,
    ) -> ReceiverStream<Result<Assignment, RequestError>> {
        let (tx, rx) = mpsc::channel(IN_FLIGHT);
        let (groups, ctx) = (self.clone(), ctx.clone());
        tokio::spawn(async move {
            if let Err(error) = serve(&groups, &ctx, requests, &tx).await {
                let _gone = tx.send(Err(error)).await;
            }
        });
        ReceiverStream::new(rx)
    }
}

async fn serve(
    groups: &Groups,
    ctx: &RequestContext,
    mut requests: Requests,
    tx: &Responses,
) -> Result<(), RequestError> {
    let mut session: Option<Session> = None;
    loop {
        let assignment = tokio::select! {
            () = groups.node.stopping().cancelled() => return Err(RequestError::stopping()),
            error = ctx.principal.ended() => return Err(error),
            changed = next_change(session.as_mut()) => changed?,
            request = requests.next() => {
                let request = match request {
                    Some(Ok(request)) => request,
                    ended => {
                        disconnected(session).await;
                        return ended.transpose().map(drop);
                    }
                };
                let Some(assignment) = handle(groups, ctx, &mut session, request).await? else { return Ok(()) };
                assignment
            }
        };
        if let Some(session) = &mut session {
            session.watch_after(&assignment);
        }
        if tx.send(Ok(groups.visible_assignment(ctx, assignment))).await.is_err() {
            disconnected(session).await;
            return Ok(());
        }
    }
}

/// The member's side of the stream is gone. Streams that this broker ends do not come here, so a failover or an overloaded
/// coordinator removes nobody.
async fn disconnected(session: Option<Session>) {
    let Some(Session { coordinator, group, member, fast_leave: Some(stream), .. }) = session else { return };
    let name = group.clone();
    let broke = move |c: &mut Coordinator, now| {
        c.stream_broke(&name, &member, stream, now);
        Outcome { effects: Effects::default(), answer: Ok(()) }
    };
    if let Err(error) = coordinator.update(&group, Deadline::NONE, broke).await {
        tracing::debug!(%group, %error, "a disconnected member keeps its full session");
    }
}

/// Returns the assignment to send, or `None` if the member has left.
async fn handle(
    groups: &Groups,
    ctx: &RequestContext,
    session: &mut Option<Session>,
    SubscribeRequest { request, leave_on_disconnect, exclusive }: SubscribeRequest,
) -> Result<Option<Assignment>, RequestError> {
    let exclusive = exclusive || leave_on_disconnect;
    match (request, session.as_mut()) {
        (MemberRequest::Join(join), _) => {
            let join = prepare_join(ctx, join)?;
            let s = session.insert(Session::open(groups, &join.group, &join.member, exclusive).await?);
            s.attach(ctx, leave_on_disconnect, join, Coordinator::join).await.map(Some)
        }
        (MemberRequest::Heartbeat(mut beat), None) => {
            authorize_heartbeat(ctx, &mut beat)?;
            let s = session.insert(Session::open(groups, &beat.group, &beat.member, exclusive).await?);
            s.attach(ctx, leave_on_disconnect, beat, Coordinator::heartbeat).await.map(Some)
        }
        (MemberRequest::Heartbeat(mut beat), Some(s)) => {
            authorize_heartbeat(ctx, &mut beat)?;
            s.check(&beat.group, &beat.member)?;
            s.grow(ctx, beat, Coordinator::heartbeat).await.map(Some)
        }
        (MemberRequest::Leave(leave), Some(s)) => {
            s.check(&leave.group, &leave.member)?;
            s.update(move |c, now| c.leave(&leave, now)).await.map(|()| None)
        }
        (MemberRequest::Leave(_), None) => {
            Err(RequestError::invalid("request", "leave", "join or heartbeat as the first request"))
        }
    }
}

async fn next_change(session: Option<&mut Session>) -> Result<Assignment, RequestError> {
    let Some(Session { group, watch: Some((_, change)), .. }) = session else {
        return std::future::pending().await;
    };
    change.await?.map_err(|e| group_error(group, &e))
}

fn joined_epoch(machine: &GroupMachine, a: &Assignment) -> Option<u64> {
    Some(machine.groups.group(&a.group)?.members.get(&a.member)?.joined_epoch)
}

/// The member that a stream belongs to.
struct Session {
    coordinator: Handle<GroupMachine>,
    group: GroupName,
    member: MemberId,
    /// The epoch and revision that were sent last, and the parked request for any other.
    watch: Option<((u64, u64), Change)>,
    /// Set if the member asked to be removed when this stream breaks.
    fast_leave: Option<StreamId>,
    /// Whether the stream ends with the membership that it has opened.
    exclusive: bool,
}

impl Session {
    async fn open(
        groups: &Groups,
        group: &GroupName,
        member: &MemberId,
        exclusive: bool,
    ) -> Result<Self, RequestError> {
        let coordinator = groups.coordinator(group, Deadline::NONE).await?;
        Ok(Self {
            coordinator,
            group: group.clone(),
            member: member.clone(),
            watch: None,
            fast_leave: None,
            exclusive,
        })
    }

    async fn update<T: Send + 'static>(
        &mut self,
        operation: impl FnOnce(&mut Coordinator, Now) -> Outcome<T> + Send + 'static,
    ) -> Result<T, RequestError> {
        self.coordinator.update(&self.group, Deadline::NONE, operation).await
    }

    async fn grow<R: Growth, T: Send + 'static>(
        &mut self,
        ctx: &RequestContext,
        request: R,
        operation: impl FnOnce(&mut Coordinator, R, Now) -> Outcome<T> + Send + 'static,
    ) -> Result<T, RequestError> {
        let result = self.coordinator.grow(ctx, Deadline::NONE, request, operation).await?;
        result.map_err(|e| group_error(&self.group, &e))
    }

    /// Runs the join or heartbeat that opens the stream, and makes this the member's current stream in the same step.
    async fn attach<R: Growth>(
        &mut self,
        ctx: &RequestContext,
        leave_on_disconnect: bool,
        request: R,
        operation: impl FnOnce(&mut Coordinator, R, Now) -> Outcome<Assignment> + Send + 'static,
    ) -> Result<Assignment, RequestError> {
        let attach = |c: &mut Coordinator, request: R, now| {
            let Outcome { effects, answer } = operation(c, request, now);
            Outcome { effects, answer: answer.map(|a| (c.stream_opened(&a.group, &a.member), a)) }
        };
        let (stream, assignment) = self.grow(ctx, request, attach).await?;
        self.fast_leave = stream.filter(|_| leave_on_disconnect);
        Ok(assignment)
    }

    /// Waits for an assignment other than `sent`. A request parked for an earlier one is withdrawn, so none is sent out of order.
    fn watch_after(&mut self, sent: &Assignment) {
        let sent = (sent.epoch, sent.revision);
        if self.watch.as_ref().is_some_and(|(known, _)| *known == sent) {
            return;
        }
        let (coordinator, key) = (self.coordinator.clone(), (self.group.clone(), self.member.clone()));
        let (group, member) = key.clone();
        // A stream that is tied to its membership must not receive, and so take over, the assignments of a later one.
        let exclusive = self.exclusive;
        let changed = move |machine: &GroupMachine| match machine.groups.assignment(&group, &member) {
            Some(a) if (a.epoch, a.revision) == sent => None,
            Some(a) if exclusive && joined_epoch(machine, &a) > Some(sent.0) => {
                Some(Err(GroupError::Fenced { epoch: a.epoch, why: "it has joined again on another stream" }))
            }
            other => Some(other.ok_or(GroupError::UnknownMember)),
        };
        self.watch = Some((sent, async move { coordinator.park(key, changed).await }.boxed()));
    }

    fn check(&self, group: &GroupName, member: &MemberId) -> Result<(), RequestError> {
        if *group == self.group && *member == self.member {
            return Ok(());
        }
        let allowed = format!("group {} and the member that opened this stream", self.group);
        Err(RequestError::invalid_because("member", "a stream serves one member", &allowed))
    }
}
