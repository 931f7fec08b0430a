//! A new disk behind an old address is another bookie (R26). It is said once, with what to do: whoever mounted the wrong disk would
//! otherwise only see that copies are missing.

use tidemill_meta_client::MetaClient;
use tidemill_types::{
    BookieState, Endpoint, ErrorCode, Member, MemberRole,
    meta::{Answer, MemberSpec, Query},
};

use super::Ended;
use crate::config::BookieConfig;

/// Refuses empty disks while the cluster still expects the data of a bookie with this address or name.
///
/// The process ends instead of waiting, because it has already read the directories: it would write its new cookie over that of a
/// disk that is mounted meanwhile.
pub(super) fn check_given_up(
    members: &[Member],
    config: &BookieConfig,
    endpoint: &Endpoint,
) -> Result<(), Ended> {
    let is_expected = |m: &&Member| {
        // A bookie without a host never finished its first boot, so it has no records.
        m.role == MemberRole::Bookie
            && !m.endpoint.host.is_empty()
            && !matches!(m.state, BookieState::Lost | BookieState::Retired)
    };
    let is_here = |m: &&Member| m.endpoint == *endpoint || (m.name == config.name && m.session.is_none());
    let Some(before) = members.iter().filter(is_expected).find(is_here) else { return Ok(()) };
    Err(Ended::Fatal(format!(
        "{} has no data, but the cluster expects that of bookie {id} under this name or address. Mount its disk, or run `tidemill admin bookie lost {id}` if the disk is gone, and then start the bookie again ({})",
        directories(config),
        ErrorCode::Conflict,
        id = before.id
    )))
}

fn directories(config: &BookieConfig) -> String {
    config.data_dirs.iter().map(|d| d.display().to_string()).collect::<Vec<_>>().join(", ")
}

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
        tracing::warn!(
            bookie = %me.id, before = %before.id,
            "{} at {}:{} replaces an earlier bookie: {} has no cookie, so this bookie has a new identity. If the old disk still exists, stop this bookie and mount it. Otherwise no action is needed: the data is re-replicated from other bookies",
            me.name, me.endpoint.host, me.endpoint.port, directories(config)
        );
    }
}

fn predecessor<'a>(members: &'a [Member], me: &MemberSpec) -> Option<&'a Member> {
    let here = |m: &Member| m.endpoint == me.endpoint || (!m.name.is_empty() && m.name == me.name);
    members
        .iter()
        .find(|m| m.role == MemberRole::Bookie && m.id != me.id && m.state != BookieState::Retired && here(m))
}
