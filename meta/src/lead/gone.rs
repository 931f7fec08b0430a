//! Is a broker gone whose stream broke? Its partitions then need not wait for the end of its session.

use std::{sync::Arc, time::Duration};

use tidemill_runtime::net;
use tidemill_types::{Endpoint, MemberId, SessionId};
use tokio::time::sleep;
use tonic::Status;

use super::duties::Attending;
use crate::node::Node;

/// A living broker attends again long before this time is over, and the kernel closes the sockets of a dead one.
const GRACE: Duration = Duration::from_millis(200);
/// The address is asked so often, a grace apart; then the session's time decides.
const LOOKS: usize = 3;
/// One answer of the address.
const ANSWER: Duration = Duration::from_millis(500);

/// The stream of a broker broke without an end. Being wrong about it costs a move of partitions and nothing else, but a broker that is
/// frozen, slow or cut off is not gone: it attends again, it still listens, or nothing answers for it.
pub(crate) async fn broke_off(node: &Arc<Node>, attending: Attending, why: &Status) {
    let Attending { term, session, member, .. } = attending;
    if !node.duties.leaves(attending) {
        return;
    }
    tracing::debug!(%session, %member, why = why.message(), "the liveness stream of a broker broke");
    for _ in 0..LOOKS {
        sleep(GRACE).await;
        let Some(at) = address(node, session, member) else { return };
        if node.duties.attends(session) {
            return;
        }
        if net::is_refused(&at.host, at.port, ANSWER).await {
            if node.duties.gone(node, term, session) {
                node.duties.process_ended(member);
                tracing::warn!(%session, %member, host = at.host, port = at.port,
                    "a broker's process has stopped; moving its partitions before its session expires");
                node.counters.brokers_gone.inc();
                node.duties.failed(member);
            }
            return;
        }
    }
}

/// Where the broker listens, while the session is its live one.
fn address(node: &Node, session: SessionId, member: MemberId) -> Option<Endpoint> {
    node.machine.with(|s| s.member(member).filter(|m| m.session == Some(session)).map(|m| m.endpoint.clone()))
}
