//! What can happen in a state, and its effect.

use std::time::Duration;

use tidemill_partition_log::tier::{
    LocalTime, Policy, manifest,
    plan::{Action, Facts, decide},
};
use tidemill_types::{
    EntryId, LedgerId, Offset,
    meta::{Answer, Command, Query, TierCommand, TierStep},
    tier::{TierKey, TierObject, TierSegment},
};
use uuid::Uuid;

use super::{Object, Offload, Owner, Read, Request, Scan, Step, Upload, World, setup::CLOSED};
use crate::partition::quorum::PARTITION;

/// Everything is due at once.
const POLICY: Policy = Policy {
    always_drops_local: false,
    enabled: true,
    local_time: LocalTime::AfterUpload(0),
    local_bytes: None,
    seal_after: Duration::ZERO,
    seal_bytes: 0,
    collapse_after: Some(2),
};
/// Bounds the retries of uploads whose commands are rejected.
const MAX_UPLOADS: u8 = 7;
const READ: LedgerId = LedgerId(2);

impl World {
    pub(super) fn steps(&self, out: &mut Vec<Step>) {
        let state = self.quorum.state();
        if self.owners.last().is_some_and(|owner| owner.next.is_none()) && self.uploads < MAX_UPLOADS {
            out.push(Step::Decide);
        }
        for (n, request) in self.owners.iter().enumerate().filter_map(|(n, o)| Some((n, o.next.as_ref()?))) {
            out.push(Step::Serve(n));
            if self.faults > 0 {
                out.push(Step::GiveUp(n));
                out.extend(matches!(request, Request::Put(_)).then_some(Step::Damage(n)));
            }
        }
        out.extend((0..self.delayed.len()).map(Step::Arrive));
        out.extend(state.tier_record(PARTITION).upload.map(|_| Step::DropEarly));
        out.extend((self.moves > 0).then_some(Step::Move));
        if self.trims > 0 {
            out.extend((1..=CLOSED).map(Step::Trim).chain([Step::Compact]));
        }
        out.extend(state.garbage().map(|garbage| Step::Clean(garbage.key)));
        match self.scan {
            Some(_) => out.push(Step::Scan),
            None if self.scans > 0 => out.extend(self.objects.keys().copied().map(Step::List)),
            None => {}
        }
        out.extend((self.read != Read::Done).then_some(Step::Read));
    }

    pub(super) fn step(&mut self, model: &Offload, step: Step) {
        match step {
            Step::Decide => {
                let next = self.decide();
                if let Some(owner) = self.owners.last_mut() {
                    owner.next = next;
                }
            }
            Step::Serve(n) => self.owners[n].next = self.serve(model, self.owners[n].clone()),
            Step::Damage(n) => {
                self.faults -= 1;
                if let Some(Request::Put(upload)) = self.owners[n].next.take() {
                    self.objects.insert(upload.key, Object::Damaged);
                    self.owners[n].next = Some(Request::Verify(upload));
                }
            }
            Step::GiveUp(n) => {
                self.faults -= 1;
                self.delayed.push(self.owners[n].clone());
                self.owners[n].next = None;
            }
            Step::Arrive(n) => {
                let late = self.delayed.remove(n);
                self.serve(model, late);
            }
            Step::DropEarly => {
                let upload = self.quorum.state().tier_record(PARTITION).upload;
                if let Some(TierKey { ledger: Some(ledger), id, .. }) = upload {
                    let (epoch, step) = (self.epoch(), TierStep::DropLocal { ledger, id });
                    self.send(Command::Tier(TierCommand::Step { partition: PARTITION, epoch, step }));
                }
            }
            Step::Move => {
                self.moves -= 1;
                self.take_over();
            }
            Step::Trim(to) => {
                self.trims -= 1;
                self.send(crate::queue::permit().advance_log_start(PARTITION, self.epoch(), Offset(to)));
            }
            Step::Compact => {
                self.trims -= 1;
                self.compact();
            }
            Step::Clean(key) => self.clean(key),
            Step::List(key) => {
                self.scans -= 1;
                self.scan = Some(Scan::ReadRecord(key));
            }
            Step::Scan => self.scan = self.scan.and_then(|scan| self.scan_on(model, scan)),
            Step::Read => self.read = self.read_on(model),
        }
    }

    fn decide(&mut self) -> Option<Request> {
        let Answer::Partition(Some(view)) = self.quorum.state().query(&Query::Partition(PARTITION)) else {
            return None;
        };
        let tier = self.quorum.state().tier_record(PARTITION);
        let facts = Facts {
            view: &view,
            tier: &tier,
            policy: POLICY,
            open_bytes: 0,
            open_has_snapshot: true,
            now_ms: 0,
            full: &[],
            draining: &[],
            skip: &[],
        };
        let id = Uuid::from_u128(u128::from(self.uploads) + 1);
        let (segment, object, old, expired) = match decide(&facts) {
            Action::Wait(_) | Action::RemoveEmpty(_) => return None,
            Action::DropLocal(segment) => return Some(Request::DropLocal(segment)),
            Action::Upload(ledger) => {
                let segment = TierSegment {
                    ledger,
                    base_offset: view.partition.chain.iter().find(|e| e.ledger == ledger)?.base_offset,
                    records: self.quorum.ledger(ledger)?.records?,
                    length: 1,
                    last_entry: EntryId::FIRST,
                    last_append_ms: 0,
                    max_timestamp_ms: 0,
                    offloaded_ms: 0,
                    object: TierObject { id, size: 1, footer_len: 0, checksum: 0 },
                    manifest: None,
                };
                (segment, Object::Ledger, Vec::new(), Vec::new())
            }
            Action::Collapse(old) => {
                let listed = |s: &TierSegment| match s.manifest {
                    Some(_) => self.members(s.key(PARTITION)).to_vec(),
                    None => vec![*s],
                };
                let (expired, kept): (Vec<_>, Vec<_>) =
                    old.iter().flat_map(listed).partition(|m| m.end() <= view.partition.log_start);
                let (_, segment) = manifest::encode(&kept, id).ok()?;
                (segment, Object::Manifest(kept), old.iter().map(|s| s.ledger).collect(), expired)
            }
        };
        self.uploads += 1;
        Some(Request::Begin(Upload { key: segment.key(PARTITION), object, segment, old, expired }))
    }

    /// Serves an owner's request, and returns its next one.
    fn serve(&mut self, model: &Offload, owner: Owner) -> Option<Request> {
        let (step, next) = match owner.next? {
            Request::Put(upload) => {
                self.objects.insert(upload.key, upload.object.clone());
                return Some(Request::Verify(upload));
            }
            Request::Verify(upload) => {
                return (self.is_intact(upload.key) || !model.verifies).then_some(Request::Record(upload));
            }
            Request::Begin(u) => {
                (TierStep::BeginUpload { ledger: u.key.ledger, id: u.key.id }, Some(Request::Put(u)))
            }
            Request::Record(u) if u.old.is_empty() => (TierStep::Offloaded(u.segment), None),
            Request::Record(u) => {
                (TierStep::Collapse { old: u.old, manifest: u.segment, expired: u.expired }, None)
            }
            Request::DropLocal(s) => (TierStep::DropLocal { ledger: s.ledger, id: s.object.id }, None),
        };
        let command = Command::Tier(TierCommand::Step { partition: PARTITION, epoch: owner.epoch, step });
        let request = self.quorum.request(command);
        self.quorum.apply(owner.session, &request).ok().and(next)
    }

    fn clean(&mut self, key: TierKey) {
        if self.deleted.contains(&key) {
            self.send(Command::Tier(TierCommand::Forget(vec![key])));
            return;
        }
        let with_members = self.quorum.state().garbage().any(|g| g.key == key && g.with_members);
        let keys: Vec<_> = self.with_members(key).filter(|k| with_members || *k == key).collect();
        self.objects.retain(|k, _| !keys.contains(k));
        self.deleted.insert(key);
    }

    fn scan_on(&mut self, model: &Offload, scan: Scan) -> Option<Scan> {
        let state = self.quorum.state();
        match scan {
            Scan::ReadRecord(key) => {
                let uploading = model.spares_uploads && state.tier_record(PARTITION).upload == Some(key);
                (!uploading && !self.in_use().contains(&key)).then_some(Scan::ReadGarbage(key))
            }
            Scan::ReadGarbage(key) => {
                state.garbage().all(|g| g.key != key && !g.with_members).then_some(Scan::Delete(key))
            }
            Scan::Delete(key) => {
                self.objects.remove(&key);
                None
            }
        }
    }

    fn read_on(&self, model: &Offload) -> Read {
        match self.read {
            Read::Bookies => match self.quorum.ledger(READ) {
                Some(record) if record.is_tier_only() && !model.reloads => Read::Lost,
                Some(record) if !record.is_tier_only() => Read::Done,
                _ => Read::Locate { missed: None },
            },
            Read::Locate { missed } => match self.in_use().into_iter().find(|key| key.ledger == Some(READ)) {
                Some(key) if Some(key) == missed => Read::Lost,
                Some(key) => Read::Object(key),
                None if self.quorum.ledger(READ).is_some() => Read::Lost,
                None => Read::Done,
            },
            Read::Object(key) if !self.is_intact(key) => Read::Locate { missed: Some(key) },
            Read::Object(_) | Read::Done => Read::Done,
            Read::Lost => Read::Lost,
        }
    }
}
