//! Keeps a stream's membership alive through coordinator failovers.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::StreamExt;
use tidemill_broker_base::{
    access::RequestContext,
    api::MemberRequest,
    deadline::Deadline,
    error::RequestError,
    routing::{BACKOFF, RetryPolicy},
};
use tidemill_group::{Assignment, HandlerReport, Heartbeat, Hold, Join, Leave, ResumeKey};
use tidemill_types::{ErrorCode, PartitionId};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;

use crate::messages::{Messages, forward};

const HEARTBEAT: Duration = Duration::from_secs(1);
/// A coordinator that does not respond for this long is dialled again.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Without a coordinator for this long, the stream ends so that its client can try another broker.
const GIVE_UP: Duration = Duration::from_secs(30);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// What the coordinator has assigned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Membership {
    /// Counts the joins. Nothing carries over from one to the next.
    pub(super) generation: u64,
    /// `None` while the member is not in the group.
    pub(super) assignment: Option<Assignment>,
    /// For a member that can be resumed: its key, and when the coordinator has last responded.
    pub(super) resume_key: u64,
    pub(super) confirmed_at: Option<Instant>,
}

/// What the stream has made of an assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Held {
    pub(super) generation: u64,
    pub(super) revision: u64,
    pub(super) partitions: BTreeSet<PartitionId>,
}

pub(super) struct Member {
    messages: Arc<Messages>,
    ctx: RequestContext,
    join: Join,
    membership: watch::Sender<Membership>,
    held: watch::Receiver<Held>,
    report: watch::Receiver<Option<HandlerReport>>,
}

/// The stream's side of a [`Member`].
pub(super) struct MemberLink {
    /// It is closed for a stream without a group.
    pub(super) assignments: watch::Receiver<Membership>,
    pub(super) holding: watch::Sender<Held>,
    /// A new value goes with the next heartbeat.
    pub(super) reporting: watch::Sender<Option<HandlerReport>>,
}

/// Makes `join` begin a new membership that a later stream can resume.
pub(super) fn begin_resumable(join: &mut Join) {
    let id = uuid::Uuid::new_v4();
    let key = id.as_u64_pair().1;
    join.resume = Some(ResumeKey::New(key));
    match &join.instance {
        Some(instance) => join.member = instance.as_str().into(),
        None => (join.member, join.incarnation) = (id.to_string().into(), key),
    }
}

impl Member {
    /// The member for `join`, if there is one. It joins when it runs.
    pub(super) fn link(
        messages: &Arc<Messages>,
        ctx: &RequestContext,
        join: Option<&Join>,
    ) -> (Option<Self>, MemberLink) {
        let (membership, assignments) = watch::channel(Membership::default());
        let (holding, held) = watch::channel(Held::default());
        let (reporting, report) = watch::channel(None);
        // The records pass through this broker, wherever the client is.
        let zone = Some(messages.node.config().zone.clone()).filter(|zone| !zone.is_empty());
        let member = join.cloned().map(|join| Self {
            messages: messages.clone(),
            ctx: ctx.clone(),
            join: Join { zone, ..join },
            membership,
            held,
            report,
        });
        (member, MemberLink { assignments, holding, reporting })
    }

    /// Runs until the member cannot stay in the group, and returns the reason.
    pub(super) async fn run(&mut self) -> RequestError {
        let mut retry = BACKOFF.start();
        let mut last_response = Instant::now();
        loop {
            let before = last_response;
            let error = self.connect(&mut last_response).await;
            if last_response > before {
                retry.reset();
            }
            if error.code() == ErrorCode::FencedMember && self.join.instance.is_some() {
                let why = "another stream has joined the group with the same name";
                return RequestError::field(
                    error.code(),
                    "instance",
                    why,
                    "a name that only one consumer uses",
                );
            }
            if forward::ends_membership(&error) {
                let is_refused_resumption = matches!(self.join.resume, Some(ResumeKey::Known(_)))
                    && self.membership.borrow().assignment.is_none()
                    && error.code() != ErrorCode::FencedMember;
                if is_refused_resumption {
                    begin_resumable(&mut self.join);
                } else if self.join.resume.is_some() {
                    // Its client may have moved to another stream, and must otherwise do so now.
                    return RequestError::new(
                        ErrorCode::NotReady,
                        format!("the stream's membership has ended: {error}"),
                    );
                }
                self.membership.send_modify(|m| {
                    *m = Membership { generation: m.generation + 1, ..Membership::default() }
                });
            } else if !error.code().retryable() || last_response.elapsed() > GIVE_UP {
                return error;
            }
            tracing::debug!(group = %self.join.group, member = %self.join.member, %error, "reconnecting to the coordinator");
            tokio::time::sleep(retry.next_delay()).await;
        }
    }

    /// Serves one stream to the coordinator until it fails.
    async fn connect(&mut self, last_response: &mut Instant) -> RequestError {
        // A new coordinator has no reports.
        self.report.mark_changed();
        let (requests, outgoing) = mpsc::channel(1);
        let outgoing = futures::stream::iter([self.request()]).chain(ReceiverStream::new(outgoing));
        // If this broker dies, a client that can resume needs its whole session: a Service leads it here for a second or two more.
        let leave_on_disconnect = self.join.resume.is_none();
        let mut assignments = forward::subscribe(
            &self.messages,
            &self.ctx,
            &self.join.group,
            outgoing.boxed(),
            leave_on_disconnect,
        );
        let mut sent = Instant::now();
        let mut awaiting = true;
        let mut interval = HEARTBEAT;
        let lost =
            |why: &str| RequestError::new(ErrorCode::NotReady, format!("the group's coordinator {why}"));
        loop {
            tokio::select! {
                biased;
                response = assignments.next() => {
                    let assignment = match response {
                        Some(Ok(assignment)) => assignment,
                        Some(Err(error)) => return error,
                        None => return lost("closed the stream"),
                    };
                    (*last_response, awaiting) = (Instant::now(), false);
                    interval = HEARTBEAT.min(Duration::from_millis(assignment.session_ms.into()) / 3);
                    self.membership.send_if_modified(|m| {
                        if let Some(key) = self.join.resume {
                            (m.resume_key, m.confirmed_at) = (key.get(), Some(*last_response));
                        }
                        m.assignment.replace(assignment) != m.assignment || m.confirmed_at.is_some()
                    });
                    continue;
                }
                () = sleep_until(sent + RESPONSE_TIMEOUT), if awaiting => return lost("does not respond"),
                Ok(()) = self.held.changed(), if !awaiting => {}
                () = sleep_until(sent + interval), if !awaiting => {}
            }
            // If the previous heartbeat is still queued, the next interval sends this one.
            awaiting = requests.try_send(self.request()).is_ok();
            if !awaiting {
                self.report.mark_changed();
            }
            sent = Instant::now();
        }
    }

    /// A heartbeat, or a join while the member is not in the group.
    fn request(&mut self) -> MemberRequest {
        let membership = self.membership.borrow();
        let Some(assignment) = &membership.assignment else {
            let attempt =
                if self.join.resume.is_some() { self.join.attempt } else { membership.generation + 1 };
            return MemberRequest::Join(Join { attempt, ..self.join.clone() });
        };
        let is_new = self.report.has_changed().is_ok_and(|changed| changed);
        let report = if is_new { self.report.borrow_and_update().clone() } else { None };
        let held = self.held.borrow_and_update();
        MemberRequest::Heartbeat(Heartbeat {
            group: assignment.group.clone(),
            member: assignment.member.clone(),
            epoch: assignment.epoch,
            revision: held.revision,
            owned: (held.generation == membership.generation).then(|| held.partitions.clone()),
            subscription: None,
            report,
            zone: self.join.zone.clone(),
        })
    }

    /// Frees the member's partitions, or reserves them for a static member: now, or after `hold`. If this fails, the coordinator's
    /// timeouts apply.
    pub(super) async fn leave(self, hold: Option<Hold>) {
        let Some(a) = self.membership.borrow().assignment.clone() else { return };
        let leave = Leave {
            group: a.group,
            member: a.member,
            epoch: a.epoch,
            comes_back: self.join.instance.is_some(),
            hold,
        };
        // The stream may have ended because the caller's access has.
        let ctx = self.ctx.elevated().with_deadline(Deadline::within(LEAVE_TIMEOUT));
        let attempt = |_: bool| forward::leave(&self.messages, &ctx, leave.clone());
        let left = RetryPolicy::IDEMPOTENT.run(ctx.deadline, self.messages.node.stopping(), attempt).await;
        if let Err(error) = left {
            tracing::debug!(group = %self.join.group, member = %self.join.member, %error, "cannot leave the group");
        }
    }
}
