//! Which entries a backup gets, and which directories are refused.

use openraft::EntryPayload;
use tidemill_meta_client::Unconfirmed;
use tidemill_metadata::State;
use tidemill_runtime::io::RealDisk;
use tidemill_types::{
    ClusterId, ErrorCode, RequestId, SessionId,
    meta::{Command, ControlAction, ControlCommand, Request},
    user::{Quotas, Secret, UserCredentials, UserName, UserRecord},
};
use uuid::Uuid;

use super::{read_stopped, replay};
use crate::{
    identity::Home,
    types::{Entry, Proposal, log_id},
};

fn control(action: ControlAction) -> Command {
    Command::Control(ControlCommand { epoch: None, action })
}

/// A log of term 1 that creates a cluster in entries 0 to 2, and continues with `commands`.
fn log(commands: Vec<Command>) -> Vec<Entry> {
    let start = [
        Command::Init { cluster: ClusterId(Uuid::from_u128(5)) },
        control(ControlAction::RaiseFeatureLevel { level: tidemill_metadata::FEATURE_LEVEL }),
        Command::Tick { wall_ms: 1_000, jump: false },
    ];
    let entry = |(index, command)| {
        let request = Request { session: SessionId::NONE, request: RequestId(0), command };
        let bytes = tidemill_metadata::encode_request(&request).unwrap();
        Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(Proposal(bytes.into())) }
    };
    (0..).zip(start.into_iter().chain(commands)).map(entry).collect()
}

#[test]
fn only_committed_entries_change_the_time_and_the_tables() {
    let log = log(vec![
        control(ControlAction::SetBucket(Some("s3://bucket/prefix".to_owned()))),
        Command::Tick { wall_ms: 2_000, jump: false },
    ]);
    let upto =
        |committed, log: &[Entry]| replay(State::new(), None, Some(log_id(1, committed)), log).unwrap();
    let lagging = upto(2, &log);
    assert_eq!(lagging.state.wall_ms(), 1_000);
    assert_eq!(lagging.unconfirmed, Unconfirmed { included: 0, omitted: 1 });
    let bytes = |state: &State| state.snapshot().pieces().map(Result::unwrap).collect::<Vec<_>>();
    assert_eq!(bytes(&lagging.state), bytes(&upto(2, &log[..3]).state));

    // A member that has applied less than it knows to be committed.
    let complete = replay(lagging.state, Some(log_id(1, 2)), Some(log_id(1, 4)), &log).unwrap();
    assert_eq!((complete.state.wall_ms(), complete.unconfirmed), (2_000, Unconfirmed::default()));
}

#[test]
fn entries_that_a_snapshot_has_superseded_are_ignored_and_a_gap_is_refused() {
    let mut log = log(vec![Command::Tick { wall_ms: 2_000, jump: false }]);
    let state = replay(State::new(), None, Some(log_id(1, 2)), &log).unwrap().state;
    let superseded = replay(state, Some(log_id(2, 2)), Some(log_id(1, 3)), &log).unwrap();
    assert_eq!(superseded.state.wall_ms(), 1_000);
    log.remove(1);
    assert_eq!(replay(State::new(), None, Some(log_id(1, 3)), &log).unwrap_err().code, ErrorCode::Corrupt);
}

#[test]
fn a_directory_without_a_stopped_member_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let refused = |code, text: &str| {
        let error = read_stopped(dir.path()).unwrap_err();
        assert!(error.code == code && error.why.contains(text), "{error:?}");
    };
    refused(ErrorCode::BadDirectory, "is not the data directory");
    let home = Home::open(&RealDisk, dir.path()).unwrap();
    for name in ["log", "snapshot"] {
        std::fs::create_dir(dir.path().join(name)).unwrap();
    }
    refused(ErrorCode::Conflict, "a running member");
    drop(home);
    // A start would remove this file, whose header a crash has cut off.
    let torn = dir.path().join("log/00000000000000000000.log");
    std::fs::write(&torn, b"TMMD").unwrap();
    refused(ErrorCode::BadDirectory, "is empty");
    assert!(torn.exists());
    std::fs::write(dir.path().join("identity"), b"other").unwrap();
    refused(ErrorCode::Corrupt, "identity is damaged");
}

#[test]
fn unconfirmed_changes_of_users_are_included_unless_the_quorum_would_reject_them() {
    let put = |name| {
        control(ControlAction::PutUser(Box::new(UserRecord {
            name: UserName::new(name).unwrap(),
            version: 0,
            identities: Vec::new(),
            grants: Vec::new(),
            quotas: Quotas::default(),
            credential: UserCredentials::None,
            signing_key: Secret([7; 32]),
            claim: None,
        })))
    };
    let delete = |name, version| ControlAction::DeleteUser { name: UserName::new(name).unwrap(), version };
    let log = log(vec![
        put("revoked"),
        put("kept"),
        control(delete("revoked", 1)),
        Command::Control(ControlCommand { epoch: Some(9), action: delete("kept", 2) }),
    ]);
    let survivor = replay(State::new(), None, Some(log_id(1, 4)), &log).unwrap();
    assert_eq!(survivor.state.user_count(), 1);
    assert_eq!(survivor.unconfirmed, Unconfirmed { included: 1, omitted: 0 });
}
