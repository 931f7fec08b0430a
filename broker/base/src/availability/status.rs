//! Asks other brokers how they are doing. The order of the fields here is the format between brokers.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tidemill_types::{BookieId, MemberId, MemberRole};

use super::{Availability, verdict::Peer};
use crate::{
    access::RequestContext,
    deadline::Deadline,
    error::RequestError,
    names::address,
    peers::{Forwarded, Service},
    routing::{AnyBroker, Scoped, declare_requests},
};

/// The first byte of these requests among those of [`Service::Statistics`].
pub const STATUS_TAG: u8 = 120;
/// The timeout of a request to another broker, which responds from memory.
const TIMEOUT: Duration = Duration::from_millis(1_500);
/// The timeout of a request that makes another broker probe bookies. It leaves time for retransmissions.
const PROBES_TIMEOUT: Duration = Duration::from_secs(4);
/// A broker asks at most this many others, so that an outage of the quorum causes little traffic in a large cluster.
const MAX_PEERS: usize = 8;
/// A health check asks at most this many brokers that have no session.
const MAX_ABSENT: usize = 32;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Status {
    member: MemberId,
    has_session: bool,
    can_write: bool,
    is_isolated: bool,
    /// The revision of the last change in its metadata.
    revision: u64,
    /// Whether that metadata has a session for the sender.
    knows_sender: bool,
}

declare_requests! {
    service = Service::Statistics, scope_tag = [STATUS_TAG];
    pub(super) fn dispatch(availability: &Availability, ctx, scope: ());

    /// Asks whether a broker can serve, and what it knows about the sender's session.
    AskStatus(sender: MemberId) -> Status
    where tag = [0], target = AnyBroker, repeatable = true
    { Ok(availability.status(sender)) }

    /// Asks which of these bookies a broker can use promptly.
    ProbeBookies(bookies: Vec<BookieId>) -> Vec<BookieId>
    where tag = [1], target = AnyBroker, repeatable = true
    { availability.prompt_bookies(&bookies).await }
}

impl Availability {
    /// Starts another broker's request, which is encoded after [`STATUS_TAG`].
    pub fn serve_status<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &[u8],
    ) -> Result<Forwarded<'a, Bytes>, RequestError> {
        dispatch(self, ctx, request)
    }

    fn status(&self, sender: MemberId) -> Status {
        let has_session = self.metadata.may_route();
        let table = self.metadata.mirror().table();
        Status {
            member: self.node.member(),
            has_session,
            can_write: self.ownership.can_write(),
            is_isolated: self.state().is_isolated(),
            revision: table.last_change().0,
            knows_sender: table.member(sender).is_some_and(|member| member.session.is_some()),
        }
    }

    async fn ask(&self, address: &str) -> Result<Status, RequestError> {
        let ctx = RequestContext::system(Deadline::within(TIMEOUT));
        self.router.send(&ctx, address, Scoped((), AskStatus(self.node.member()))).await
    }

    /// Asks some of the brokers that have a session, as far as this one knows.
    pub(super) async fn ask_peers(&self) -> Vec<Peer> {
        let revision = self.metadata.mirror().table().last_change().0;
        let peers = self.metadata.next_brokers(MAX_PEERS);
        let classify = |response: Result<Status, RequestError>| match response {
            Ok(status) if !status.knows_sender && status.revision >= revision => Peer::ReportsExpiry,
            Ok(status) if status.has_session => Peer::WithSession { can_write: status.can_write },
            Ok(_) => Peer::WithoutSession,
            Err(error) => {
                tracing::debug!(%error, "cannot ask another broker for its status");
                Peer::Silent
            }
        };
        join_all(peers.iter().map(|peer| self.ask(peer))).await.into_iter().map(classify).collect()
    }

    /// Those of `bookies` that any of `peers` can use promptly. `None` if no peer responds.
    pub(super) async fn ask_working_bookies(
        &self,
        peers: &[String],
        bookies: &[BookieId],
    ) -> Option<Vec<BookieId>> {
        let ctx = RequestContext::system(Deadline::within(PROBES_TIMEOUT));
        let mut requests = Vec::new();
        for peer in peers {
            requests.push(self.router.send(&ctx, peer, Scoped((), ProbeBookies(bookies.to_vec()))));
        }
        let mut working: Option<Vec<BookieId>> = None;
        for response in join_all(requests).await {
            match response {
                Ok(prompt) => working.get_or_insert_default().extend(prompt),
                Err(error) => tracing::debug!(%error, "cannot ask another broker to probe bookies"),
            }
        }
        working
    }

    /// The names of the other brokers that run without a session and refuse their clients. One that does not respond cannot be
    /// told from one that has stopped.
    pub async fn isolated_brokers(&self) -> Vec<String> {
        let absent: Vec<_> = {
            let table = self.metadata.mirror().table();
            let brokers = table.members_of(MemberRole::Broker);
            brokers
                .filter(|m| m.session.is_none() && m.id != self.node.member())
                .take(MAX_ABSENT)
                .cloned()
                .collect()
        };
        let addresses: Vec<String> = absent.iter().map(|member| address(&member.endpoint)).collect();
        let responses = join_all(addresses.iter().map(|address| self.ask(address))).await;
        let mut isolated = Vec::new();
        for (member, response) in absent.iter().zip(responses) {
            if response.is_ok_and(|status| status.member == member.id && status.is_isolated) {
                isolated.push(member.name.clone());
            }
        }
        isolated
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routing::test_support::{bytes, response};

    #[test]
    fn the_request_and_its_response_keep_their_bytes() {
        let sender = MemberId(uuid::Uuid::from_bytes([7; 16]));
        let id = postcard::to_vec(&sender).unwrap();
        assert_eq!(bytes(AskStatus(sender)), [&[1, 120, 0][..], &id].concat());
        let status = response::<AskStatus>(&[&[1][..], &id, &[1, 0, 0, 9, 1]].concat());
        assert_eq!((status.member, status.revision), (sender, 9));
        assert!(status.has_session && !status.can_write && !status.is_isolated && status.knows_sender);
    }

    #[test]
    fn the_request_for_probes_and_its_response_keep_their_bytes() {
        let bookie = MemberId(uuid::Uuid::from_bytes([7; 16]));
        let id = postcard::to_vec(&bookie).unwrap();
        assert_eq!(bytes(ProbeBookies(vec![bookie])), [&[1, 120, 1, 1][..], &id].concat());
        assert_eq!(response::<ProbeBookies>(&[&[1, 1][..], &id].concat()), [bookie]);
    }
}
