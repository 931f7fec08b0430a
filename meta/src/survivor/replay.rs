//! Decides which of a member's log entries go into its backup.

use openraft::EntryPayload;
use tidemill_meta_client::Unconfirmed;
use tidemill_metadata::State;
use tidemill_types::{
    ErrorCode, RequestId, Revision, SessionId,
    meta::{Command, ControlAction, ControlCommand, Request},
};

use super::{Survivor, SurvivorError};
use crate::types::{Entry, LogId};

/// Continues `state`, which ends with the entry `applied`, with the member's `log`. Entries up to `committed` are applied. Of the
/// later ones, only changes of users are.
pub(crate) fn replay(
    mut state: State,
    applied: Option<LogId>,
    committed: Option<LogId>,
    log: &[Entry],
) -> Result<Survivor, SurvivorError> {
    let first = applied.map_or(0, |id| id.index + 1);
    // A crash during the installation of a snapshot can leave entries of an earlier term after it.
    let is_newer = |entry: &&Entry| entry.log_id.index >= first && Some(entry.log_id) > applied;
    let mut unconfirmed = Unconfirmed::default();
    // The state with every entry applied, which shows whether the quorum would have accepted a command.
    let mut speculative: Option<State> = None;
    for (index, entry) in (first..).zip(log.iter().filter(is_newer)) {
        if entry.log_id.index != index {
            return Err(SurvivorError::new(ErrorCode::Corrupt, format!("log entry {index} is missing")));
        }
        let revision = Revision(index);
        let Some(request) = decode(entry)? else { continue };
        if committed.is_some_and(|id| index <= id.index) {
            state.apply(revision, &request);
            continue;
        }
        let outcome = speculative.get_or_insert_with(|| state.clone()).apply(revision, &request);
        if outcome.result.is_err()
            || matches!(request.command, Command::Tick { .. } | Command::ReportBookies(_))
        {
            continue;
        }
        if change_of_user(request.command).is_some_and(|change| state.apply(revision, &change).result.is_ok())
        {
            unconfirmed.included += 1;
        } else {
            unconfirmed.omitted += 1;
        }
    }
    if state.cluster().is_none() {
        let why = "the member is empty: it has not stored the metadata of any cluster".to_owned();
        return Err(SurvivorError::new(ErrorCode::NotReady, why));
    }
    Ok(Survivor { state, unconfirmed })
}

/// The entry's command, if it has one.
fn decode(entry: &Entry) -> Result<Option<Request>, SurvivorError> {
    let EntryPayload::Normal(proposal) = &entry.payload else { return Ok(None) };
    let unreadable = |why: &str| {
        let index = entry.log_id.index;
        let why = format!(
            "cannot read log entry {index}: {why}; use the version that the member ran, or a newer one"
        );
        SurvivorError::new(ErrorCode::Corrupt, why)
    };
    let request = tidemill_metadata::decode_request(&proposal.0).map_err(|e| unreadable(&e.to_string()))?;
    if tidemill_metadata::unknown_level(&request).is_some() {
        return Err(unreadable("a newer version wrote it"));
    }
    Ok(Some(request))
}

/// The command without its session and operator epoch, which may have begun in an omitted entry.
fn change_of_user(command: Command) -> Option<Request> {
    let Command::Control(ControlCommand { action, .. }) = command else { return None };
    matches!(action, ControlAction::PutUser(_) | ControlAction::DeleteUser { .. }).then(|| Request {
        session: SessionId::NONE,
        request: RequestId(0),
        command: Command::Control(ControlCommand { epoch: None, action }),
    })
}
