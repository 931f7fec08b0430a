//! Sends commands to the production state machine, and restores it as the command line and a broker do.

use tidemill_metadata::State;
use tidemill_partition_log::{
    envelope::Kind,
    rebuild::{Evidence, Planned, Setup, fixture},
};
use tidemill_types::{
    EntryId, LedgerId, RequestId, Revision, SessionId, TopicConfig, TopicId, TopicName, TopicRecord,
    meta::{Adoption, Command, ControlAction, ControlCommand, ControlReply, Reply, Request, TopicWish},
    restore::{ImportId, ImportScope, RestoreCommand},
};

pub(super) fn send(state: &mut State, command: Command) -> Result<Reply, String> {
    let request = Request { session: SessionId::NONE, request: RequestId(0), command };
    state.apply(Revision(state.revision().0 + 1), &request).result.map_err(|why| format!("refused: {why}"))
}

pub(super) fn control(state: &mut State, action: ControlAction) -> Result<Reply, String> {
    send(state, Command::Control(ControlCommand { epoch: None, action }))
}

/// Creates or configures a topic.
pub(super) fn declare(state: &mut State, name: &str, config: TopicConfig) -> Result<TopicId, String> {
    let name = TopicName::new(name).map_err(|e| e.to_string())?;
    let wish = TopicWish { name, partitions: 1, config, claim: None, adoption: Adoption::Take };
    let reply = control(state, ControlAction::ApplyTopics(vec![wish]))?;
    if let Reply::Control(ControlReply::Applied(all)) = &reply
        && let [Ok(applied)] = all.as_slice()
    {
        return Ok(applied.topic.id);
    }
    Err(format!("refused: {reply:?}"))
}

pub(super) fn import(into: &mut State, from: &State, scope: ImportScope) -> Result<(), String> {
    let bytes = from.snapshot().encode().map_err(|e| e.to_string())?;
    let id = ImportId::of(&bytes);
    send(into, Command::Restore(RestoreCommand::Piece { id, index: 0, bytes }))?;
    send(into, Command::Restore(RestoreCommand::Finish { id, scope })).map(drop)
}

/// Ends the rebuild. If a topic was `written`, the bookies have one ledger with one record of it.
pub(super) fn rebuild(state: &mut State, written: Option<&TopicRecord>) -> Result<(), String> {
    (0..3).try_for_each(|n| fixture::join(state, n, &format!("bookie-{n}")))?;
    let mut evidence = Evidence::default();
    if let Some(topic) = written {
        let (ledger, header) = (LedgerId(1), fixture::header(topic, 0, &[0, 1, 2], None));
        for (n, kind) in [(0, Kind::State), (1, Kind::Data)] {
            evidence.heads.insert((ledger, EntryId(n)), Some(fixture::head(n, kind, 0, Some(&header))));
        }
        evidence.ledgers.entry(ledger).or_default().extend((0..3).map(|n| fixture::replica(n, 0, 1, 0)));
    }
    let record = state.rebuild_record().ok_or("no rebuild is running")?;
    let Planned::Ready(plan) = fixture::run(state, record, &mut evidence, &Setup::default())? else {
        return Err("the rebuild waits, although every bookie is there".to_owned());
    };
    let mut rebuilt = state.clone();
    rebuilt.install_rebuild(*plan)?;
    import(state, &rebuilt, ImportScope::Rebuild)
}
