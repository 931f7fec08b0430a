//! The stream that a broker keeps open to the leader. Nothing is said on it but that the broker leaves. That it breaks, and that nobody
//! listens at the broker's address any more, tells the quorum that this process is gone, long before the session ends (metadata, Sessions).

use std::sync::Arc;

use futures::{StreamExt, future, stream};
use tidemill_proto::meta::{AttendRequest, attend_response::Outcome};
use tidemill_runtime::Opaque;

use super::Session;
use crate::{client::Inner, retry::BACKOFF};

/// Attends until the session is lost: at each leader in turn, and again after a broken connection.
pub(super) async fn keep(client: Arc<Opaque<Inner>>, session: Session) {
    let mut backoff = BACKOFF.start();
    while session.is_lost().is_none() {
        let (attended, why) = attend(&client, &session).await;
        tracing::debug!(session = %session.id(), attended, why, "a stream to the quorum ended");
        if attended {
            backoff.reset();
        }
        tokio::select! {
            _ = session.lost() => return,
            _ = backoff.pause() => {}
        }
    }
}

/// One stream: whether the leader took it, and why it ended.
async fn attend(client: &Inner, session: &Session) -> (bool, String) {
    let Some(address) = client.quorum.leader_or_next() else {
        return (false, "no address of a quorum member is known".to_owned());
    };
    let mut stub = match client.quorum.stub(&address).await {
        Ok(stub) => stub,
        Err(why) => {
            client.quorum.declined(&address);
            return (false, why);
        }
    };
    let first = AttendRequest {
        cluster: session.cluster().0.as_bytes().to_vec(),
        session: session.id().0,
        member: session.member().0.as_bytes().to_vec(),
        leaving: false,
    };
    let (leaving, farewell) = (session.clone(), AttendRequest { leaving: true, ..first.clone() });
    let farewell = stream::once(async move {
        tokio::select! {
            () = leaving.leaves() => Some(farewell),
            _ = leaving.lost() => None,
        }
    });
    // Ends in order when the session does: whoever stops is not taken for dead.
    let ending = session.clone();
    let end = stream::once(async move { ending.lost().await }).filter_map(|_| future::ready(None));
    let requests = stream::once(future::ready(first)).chain(farewell.filter_map(future::ready)).chain(end);
    let opening = tokio::time::timeout(client.config.attempt_timeout, stub.attend(requests));
    let mut answers = match opening.await {
        Ok(Ok(answers)) => answers.into_inner(),
        Ok(Err(status)) => return (false, format!("{address}: {}", status.message())),
        Err(_) => return (false, format!("{address}: the request timed out")),
    };
    let mut attended = false;
    loop {
        match answers.message().await {
            Ok(Some(answer)) => match answer.outcome {
                Some(Outcome::Attended(_)) => attended = true,
                Some(Outcome::Leader(hint)) => {
                    client.quorum.hint(&address, &hint);
                    return (attended, format!("{address} is not the leader"));
                }
                // The next renewal will hear of it too, and ends the session.
                Some(Outcome::Expired(_)) => {
                    return (attended, format!("{address}: the session no longer exists"));
                }
                None => {}
            },
            Ok(None) => return (attended, format!("{address} closed the stream")),
            Err(status) => return (attended, format!("{address}: {}", status.message())),
        }
    }
}
