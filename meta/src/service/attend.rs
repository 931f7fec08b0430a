//! `Attend`: the stream of a broker whose break is the first sign that its process is gone (metadata, Sessions).

use std::{pin::Pin, sync::Arc, time::Duration};

use tidemill_proto::meta::{AttendRequest, AttendResponse, attend_response::Outcome};
use tidemill_types::{MemberId, SessionId};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{MetaService, invalid, parse_uuid, proven_term};
use crate::{
    lead::{self, Attending},
    node::Node,
};

/// The first message follows the call at once.
const FIRST: Duration = Duration::from_secs(2);
/// Retry hint, ms.
const AGAIN_MS: u64 = 100;

pub(super) type Answers = Pin<Box<dyn futures::Stream<Item = Result<AttendResponse, Status>> + Send>>;
type Sender = mpsc::Sender<Result<AttendResponse, Status>>;

pub(super) async fn attend(
    service: &MetaService,
    mut requests: Streaming<AttendRequest>,
) -> Result<Answers, Status> {
    let node = &service.node;
    let Ok(Ok(Some(r))) = timeout(FIRST, requests.message()).await else {
        return Err(invalid("session", "the first message must name the session and its member"));
    };
    node.cluster.check(&r.cluster)?;
    let member = MemberId(parse_uuid("member", &r.member)?);
    let session = SessionId(r.session);
    // One answer now and one at the end fit without waiting.
    let (tx, rx) = mpsc::channel(2);
    let answers: Answers = Box::pin(ReceiverStream::new(rx));
    let Some(term) = proven_term(node.check.wait().await, AGAIN_MS)? else {
        say(&tx, Outcome::Leader(service.hint()));
        return Ok(answers);
    };
    let Some(attending) = node.duties.attend(node, term, session, member) else {
        say(&tx, Outcome::Expired(true));
        return Ok(answers);
    };
    say(&tx, Outcome::Attended(true));
    if r.leaving {
        node.duties.hands_over(node, &attending);
    }
    let (service, sup) = (service.clone(), node.sup.clone());
    sup.spawn_until_stop("attendance of a broker", async move {
        serve(&service, attending, requests, &tx).await;
    });
    Ok(answers)
}

fn say(tx: &Sender, outcome: Outcome) {
    // Whoever left does not have to hear it.
    let _gone = tx.try_send(Ok(AttendResponse { outcome: Some(outcome) }));
}

async fn serve(
    service: &MetaService,
    attending: Attending,
    mut requests: Streaming<AttendRequest>,
    tx: &Sender,
) {
    let node: &Arc<Node> = &service.node;
    tokio::select! {
        // This member leads no more: the broker attends at the next leader.
        () = lead::term_ends(node, attending.term) => {
            node.duties.leaves(attending);
            say(tx, Outcome::Leader(service.hint()));
        }
        broken = ends(node, &attending, &mut requests) => match broken {
            None => {
                node.duties.leaves(attending);
            }
            Some(why) => lead::broke_off(node, attending, &why).await,
        },
    }
}

/// Waits for the end of the stream: `None` when its sender ended it, else what the connection says.
async fn ends(node: &Node, attending: &Attending, requests: &mut Streaming<AttendRequest>) -> Option<Status> {
    loop {
        match requests.message().await {
            Ok(Some(r)) if r.leaving => node.duties.hands_over(node, attending),
            Ok(Some(_)) => {}
            Ok(None) => return None,
            Err(status) => return Some(status),
        }
    }
}
