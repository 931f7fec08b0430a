//! `Restore`: imports a prepared snapshot into a new quorum.

use std::sync::Arc;

use tidemill_types::growth::GROWTH_LEVEL;
use tidemill_types::meta::{Change, MAX_BATCH, Rejection, Reply};
use tidemill_types::restore::{IMPORT_PIECE_LEN, ImportId, ImportScope, RestoreCommand};
use tidemill_types::tier::Garbage;
use tidemill_types::user::{EVERYONE, MAX_GRANTS, MAX_USERS, NewKey, UserName, UserRecord};

use crate::State;
use crate::cow::CowMap;
use crate::levels::{OWNERS_LEVEL, PREVIOUS_CREDENTIAL_LEVEL, RECOVERY_LEVEL};
use crate::reject::{conflict, invalid};
use crate::users::Users;

/// The largest snapshot that is imported, in pieces: 2 GiB.
const MAX_PIECES: u32 = 2_048;
/// Writer tokens that are remembered, so that a delayed write of an earlier one is recognised.
const MAX_WRITER_TOKENS: usize = 64;

impl State {
    pub(crate) fn restore(
        &mut self,
        command: &RestoreCommand,
        out: &mut Vec<Change>,
    ) -> Result<Reply, Rejection> {
        match command {
            RestoreCommand::Piece { id, .. }
            | RestoreCommand::Finish { id, .. }
            | RestoreCommand::FinishWithKeys { id, .. }
                if self.restore.record.imported == Some(*id) => {}
            RestoreCommand::Piece { id, index, bytes } => self.store_piece(*id, *index, bytes)?,
            RestoreCommand::Finish { id, scope } => self.finish_import(*id, *scope, &[], out)?,
            RestoreCommand::FinishWithKeys { id, scope, keys } => {
                self.finish_import(*id, *scope, &keys.0, out)?;
            }
            RestoreCommand::OffsetsStored(groups) if groups.len() > MAX_BATCH => {
                return Err(invalid("groups", format_args!("at most {MAX_BATCH} per command")));
            }
            RestoreCommand::OffsetsStored(groups) => {
                for group in groups {
                    self.restore.offsets.remove(group);
                    let mut key = (group.clone(), 0);
                    while self.restore.queues.remove(&key).is_some() {
                        key.1 += 1;
                    }
                }
            }
            RestoreCommand::AddWriterToken { current, next } => self.add_writer_token(*current, *next)?,
            RestoreCommand::ReleaseHolds { topics, groups } => self.release_holds(topics, groups, out)?,
            RestoreCommand::RaiseGeneration { served } => self.raise_generation(*served)?,
            RestoreCommand::RecordTakeover(takeover) => self.record_takeover(*takeover)?,
            RestoreCommand::RecordMove { token } => self.record_move(*token, out)?,
            RestoreCommand::Rebuild(change) => self.change_rebuild(change, out)?,
        }
        Ok(Reply::Done)
    }

    fn add_writer_token(&mut self, current: u64, next: u64) -> Result<(), Rejection> {
        let level = self.counters.feature_level;
        if level < RECOVERY_LEVEL {
            return Err(Rejection::FeatureLevel { needed: RECOVERY_LEVEL, level });
        }
        let tokens = &mut self.restore.writer_tokens;
        if !tokens.contains(&next) {
            tokens.push(next);
        }
        if tokens.len() > MAX_WRITER_TOKENS
            && let Some(oldest) = tokens.iter().position(|token| *token != current)
        {
            tokens.remove(oldest);
        }
        Ok(())
    }

    /// IDs of topics and ledgers are taken from the snapshot, so none may have been allocated here.
    fn check_unused(&self) -> Result<(), Rejection> {
        let has_records =
            self.counters.next_topic > 1 || self.groups.len() > 0 || self.routing.exchanges.len() > 0;
        if has_records || !self.schemas.is_empty() || self.restore.record.imported.is_some() {
            return Err(conflict("the cluster is already in use; only a new cluster can be restored"));
        }
        Ok(())
    }

    fn store_piece(&mut self, id: ImportId, index: u32, bytes: &[u8]) -> Result<(), Rejection> {
        if !self.is_rebuilding() {
            self.check_unused()?;
        }
        if !(1..=IMPORT_PIECE_LEN).contains(&bytes.len()) || index >= MAX_PIECES {
            return Err(invalid(
                "piece",
                format_args!("at most {MAX_PIECES} of 1 to {IMPORT_PIECE_LEN} bytes"),
            ));
        }
        let restore = &mut self.restore;
        let continues = restore.record.importing == Some(id);
        if index as usize > if continues { restore.pieces.len() } else { 0 } {
            return Err(conflict("an earlier piece is missing; another import may have started"));
        }
        if !continues {
            restore.record.importing = Some(id);
            restore.pieces = CowMap::default();
        }
        restore.pieces.insert(index, Arc::new(bytes.to_vec()));
        Ok(())
    }

    fn finish_import(
        &mut self,
        id: ImportId,
        scope: ImportScope,
        keys: &[NewKey],
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        if scope != ImportScope::Rebuild {
            self.check_unused()?;
        }
        let bytes =
            self.restore.pieces.iter().map(|(_, piece)| piece.as_slice()).collect::<Vec<_>>().concat();
        if ImportId::of(&bytes) != id {
            return Err(conflict("the stored pieces are not this snapshot; another import may have started"));
        }
        let mut from = Self::decode(&bytes).map_err(|e| invalid("snapshot", e))?;
        self.hold_imported(&mut from);
        if scope == ImportScope::Rebuild {
            self.import_rebuild(from, out)?;
            self.end_import(id);
            return Ok(());
        }
        self.complete_keys(&mut from, keys)?;
        if from.rebuild_record().is_some() {
            self.check_rebuild_level()?;
        }
        if from.is_drill() {
            self.check_drill_level()?;
        }
        if !from.routing.is_empty() {
            self.check_routing_level(from.level_of_routing())?;
        }
        if from.routing.hosts.len() > 0 {
            self.check_policies_level()?;
        }
        if !from.tenants.is_empty() {
            self.check_tenants_level()?;
        }
        if !from.mirrors.is_empty() {
            self.check_mirrors_level()?;
        }
        if !from.schemas.is_empty() {
            self.check_schemas_level()?;
        }
        let (needed, level) = (PREVIOUS_CREDENTIAL_LEVEL, self.counters.feature_level);
        if level < needed && from.users.records.iter().any(|(_, user)| user.credential.previous().is_some()) {
            return Err(Rejection::FeatureLevel { needed, level });
        }
        if level < GROWTH_LEVEL && from.topic_controls().any(|control| !control.growths.0.is_empty()) {
            return Err(Rejection::FeatureLevel { needed: GROWTH_LEVEL, level });
        }
        // The old cluster may have registered its first schema after the backup.
        if from.check_schemas_level().and(self.check_schemas_level()).is_ok() {
            from.schemas.skip_lost_ids();
        }
        let users_at_upgrade = self.users_at_upgrade_with(&from);
        let client_access = self.client_access_after(&from);
        if scope == ImportScope::Data {
            self.skip_ids_by_time(&mut from);
            self.import_data(from)?;
        } else {
            self.import_quorum(from)?;
        }
        self.users_at_upgrade = users_at_upgrade;
        self.client_access = client_access;
        // Their messages were in the memory of another cluster's brokers. No watcher has seen their records.
        self.drop_temporary_queues(None, &mut Vec::new());
        self.end_import(id);
        out.extend(self.members().cloned().map(Change::Member));
        out.extend(self.topics().cloned().map(Change::Topic));
        out.extend(self.topic_controls().cloned().map(Change::TopicControl));
        out.extend(self.partitions().cloned().map(Change::Partition));
        out.extend(self.groups().cloned().map(Change::Group));
        out.extend(self.routing_events().map(Change::Routing));
        out.extend((!self.tenants.is_empty()).then_some(Change::Tenants));
        Ok(())
    }

    fn end_import(&mut self, id: ImportId) {
        self.restore.record.importing = None;
        self.restore.record.imported = Some(id);
        self.restore.pieces = CowMap::default();
    }

    fn import_data(&mut self, from: Self) -> Result<(), Rejection> {
        if from.ledgers().any(|l| !l.is_tier_only()) || from.partitions().any(|p| p.owner.is_some()) {
            return Err(invalid("snapshot", "offloaded ledgers only, and partitions without an owner"));
        }
        self.counters.next_topic = from.counters.next_topic;
        self.counters.next_ledger = from.counters.next_ledger;
        self.counters.next_producer = self.counters.next_producer.max(from.counters.next_producer);
        for ledger in from.ledgers() {
            self.put_ledger(ledger.clone());
        }
        self.topics = from.topics;
        self.names = from.names;
        self.controls = from.controls;
        self.partitions = from.partitions;
        self.tiers = from.tiers;
        self.groups = from.groups;
        self.protected_readers = from.protected_readers;
        // The operator may have stored the new cluster's virtual hosts already.
        let own = std::mem::replace(&mut self.routing, from.routing);
        self.routing.overlay_hosts(&own);
        self.tenants.import(&from.tenants);
        self.mirrors.import(from.mirrors);
        self.schemas = from.schemas;
        self.restore = from.restore;
        // Members of an earlier level import no users.
        if self.counters.feature_level >= RECOVERY_LEVEL {
            self.import_users(&from.users);
        }
        Ok(())
    }

    /// The new cluster's own users keep their names and identities. Claims stay: they name their owner, and
    /// the operator cannot adopt a user that has none.
    fn import_users(&mut self, from: &Users) {
        // Owners refer to versions of the old table, and brokers wait until they have seen those.
        if self.counters.feature_level >= OWNERS_LEVEL {
            self.users.version = self.users.version.max(from.version);
        }
        let taken: Vec<_> = self.users.records.iter().flat_map(|(_, user)| user.identities.clone()).collect();
        let lost_denials = self.denials_not_imported(from);
        for (name, user) in from.records.iter() {
            if self.users.records.contains(name) || self.users.records.len() >= MAX_USERS {
                continue;
            }
            self.users.version += 1;
            let mut user = UserRecord { version: self.users.version, ..UserRecord::clone(user) };
            user.identities.retain(|identity| !taken.contains(identity));
            if let Some(everyone) = &lost_denials {
                user.inherit(everyone);
                if user.grants.len() > MAX_GRANTS {
                    user.grants.clear();
                    if user.credential.rabbitmq().is_some() {
                        user.credential.set_rabbitmq(tidemill_types::user::rabbitmq::RabbitAccess::default());
                    }
                }
            }
            self.users.records.insert(name.clone(), Arc::new(user));
        }
    }

    /// The old user `*`, with only those of its denials that this cluster's own `*` lacks. A restore must not widen access.
    fn denials_not_imported(&self, from: &Users) -> Option<UserRecord> {
        let name = UserName::new(EVERYONE).ok()?;
        let (own, mut old) = (self.users.records.get(&name)?, UserRecord::clone(from.records.get(&name)?));
        old.grants.retain(|grant| grant.is_denial() && !own.grants.contains(grant));
        Some(old)
    }

    fn import_quorum(&mut self, mut from: Self) -> Result<(), Rejection> {
        if from.counters.cluster != self.counters.cluster {
            return Err(conflict("the backup is of another cluster than this quorum"));
        }
        if self.members.len() > 0 {
            return Err(conflict("a bookie or a broker has already joined this quorum"));
        }
        // Revisions are positions in the Raft log, which has started again.
        let revision = self.counters.revision;
        let garbage: Vec<Garbage> = from.garbage.iter().map(|(_, g)| Garbage { revision, ..*g }).collect();
        for object in garbage {
            from.garbage.insert(object.key, object);
        }
        from.counters.revision = revision;
        from.counters.feature_level = self.counters.feature_level;
        from.counters.wall_ms = from.counters.wall_ms.max(self.counters.wall_ms);
        from.counters.jumped_ms = from.counters.wall_ms;
        if self.operator.epoch > from.operator.epoch {
            from.operator = self.operator.clone();
        }
        from.rules = self.rules;
        *self = from;
        Ok(())
    }
}
