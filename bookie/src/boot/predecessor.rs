//! A new disk behind an old address is another bookie (R26). It is said once, with what to do: whoever mounted the wrong disk would
//! otherwise only see that copies are missing.

use tidemill_meta_client::MetaClient;
use tidemill_types::{
    BookieState, Member, MemberRole,
    meta::{Answer, MemberSpec, Query},
};

use crate::config::BookieConfig;

/// Logs a warning when the quorum knows another bookie of this name or at this address. Nothing depends on the answer, so it is asked
/// for once.
pub(super) async fn tell(client: &MetaClient, me: &MemberSpec, config: &BookieConfig) {
    let members = match client.read(&Query::Members).await {
        Ok((Answer::Members(members), _)) => members,
        Ok((other, _)) => return tracing::debug!(?other, "the quorum did not list its members"),
        Err(error) => {
            return tracing::debug!(%error, "cannot check whether another bookie used this address before");
        }
    };
    if let Some(before) = predecessor(&members, me) {
        let disks: Vec<_> = config.data_dirs.iter().map(|d| d.display().to_string()).collect();
        tracing::warn!(
            bookie = %me.id, before = %before.id,
            "{} at {}:{} replaces an earlier bookie: {} has no cookie, so this bookie has a new identity. If the old disk still exists, stop this bookie and mount it. Otherwise no action is needed: the data is re-replicated from other bookies",
            me.name, me.endpoint.host, me.endpoint.port, disks.join(", ")
        );
    }
}

fn predecessor<'a>(members: &'a [Member], me: &MemberSpec) -> Option<&'a Member> {
    let here = |m: &Member| m.endpoint == me.endpoint || (!m.name.is_empty() && m.name == me.name);
    members
        .iter()
        .find(|m| m.role == MemberRole::Bookie && m.id != me.id && m.state != BookieState::Retired && here(m))
}
