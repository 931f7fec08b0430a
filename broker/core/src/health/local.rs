//! The failures that only this broker knows about.

use std::time::Duration;

use tidemill_broker_base::{
    access::RequestContext, api::HealthReason as Reason, availability::State, error::RequestError,
};
use tidemill_partition_log::{Activity, Failure};
use tidemill_types::{ErrorCode, GroupName, Subcode};

use super::{
    Diagnostics,
    finding::{Finding, Subject},
    members::LOG_BEHIND,
    shared::is_in_use,
};

impl Diagnostics {
    /// Causes come before their effects.
    pub(super) fn local_findings(&self, ctx: &RequestContext) -> Vec<Finding> {
        let mut findings = Vec::new();
        let state = self.availability.state();
        if let Some(why) = state.problem() {
            let reason = match state {
                State::Stalled => Reason::BrokerStalled,
                _ if state.is_isolated() => Reason::BrokerIsolated,
                _ => Reason::BookiesUnreachable,
            };
            findings.push(Finding::new(reason, Subject::ThisBroker, "is not ready").with_detail(why));
        }
        findings.extend(self.bucket_findings());
        findings.extend(self.log_findings());
        findings.extend(self.slow_writes());
        findings.extend(self.lasting(self.local_suspects()));
        findings.extend(self.mover.stuck_dead_letters().into_iter().map(of_dead_letters));
        findings.extend(self.lasting(self.failing_tasks(ctx)));
        findings
    }

    pub(super) fn local_warnings(&self) -> Vec<Finding> {
        let slow = self.ownership.logs().ledgers.slow_bookies();
        let table = self.metadata.mirror().table();
        let broker = &self.node.config().name;
        let mut warnings = Vec::new();
        for slow in slow {
            let Some(bookie) = table.member(slow.bookie).filter(|bookie| bookie.is_working()) else {
                continue;
            };
            let detail = format!(
                "it needs {} ms for a write, and the others of its pool {} ms; broker {broker} {} it",
                slow.latency.as_millis(),
                slow.peer_latency.as_millis(),
                if slow.is_avoided { "avoids" } else { "cannot avoid" }
            );
            let subject = Subject::Bookie(bookie.name.clone());
            warnings.push(Finding::new(Reason::SlowBookie, subject, "is slow").with_detail(detail));
        }
        warnings.extend(self.erasure_warning());
        warnings.extend(self.group_warnings());
        warnings.extend(self.mark_warnings());
        if self.access.is_open_by_default() {
            let text = "gives everybody who can connect full access, although nobody has asked for that";
            warnings.push(Finding::new(Reason::OpenByDefault, Subject::ThisBroker, text));
        }
        if tidemill_runtime::logs::is_behind() {
            warnings.push(Finding::new(Reason::LogBehind, Subject::ThisBroker, LOG_BEHIND));
        }
        warnings
    }

    fn log_findings(&self) -> Vec<Finding> {
        let mut failures = self.ownership.logs().failures.lasting(Duration::ZERO);
        failures.retain(|f| {
            // A request may still hold a log that this broker has given up.
            let log = self.ownership.owned().log(f.partition).filter(|log| log.epoch() == f.epoch);
            // Writes that wait for space are reported with that cause, for their whole topic.
            log.is_some_and(|log| f.activity != Activity::Write || !log.disks_are_full())
        });
        let table = self.metadata.mirror().table();
        failures.iter().filter(|f| is_in_use(&table, f.partition.topic)).map(of_log).collect()
    }

    /// Leaves out what has a known cause: a bookie that the quorum does not count as working, and a stall of this broker.
    fn bookies_without_progress(&self) -> Vec<Finding> {
        if self.availability.is_stalled() {
            return Vec::new();
        }
        let stalled = self.ownership.logs().ledgers.stalled_bookies();
        let table = self.metadata.mirror().table();
        let mut findings = Vec::new();
        for bookie in stalled.into_iter().filter_map(|id| table.member(id)).filter(|m| m.is_working()) {
            let text =
                format!("gets no writes confirmed by bookie {}, while other bookies work", bookie.name);
            findings.push(Finding::new(Reason::BookieStalled, Subject::ThisBroker, text));
        }
        findings
    }

    /// What is normal for a moment, and a failure if it lasts.
    pub(super) fn local_suspects(&self) -> Vec<Finding> {
        let mut suspects = self.mirror_suspects();
        suspects.extend(self.stored_time_suspect());
        for (what, stopped) in [
            ("consumer groups", self.groups.stopped_coordinators()),
            ("transactions", self.transactions.stopped_coordinators()),
            ("queues", self.queues.stopped_coordinators()),
            ("FIFO topics", self.exchanges.stopped_coordinators()),
        ] {
            for (id, why) in stopped {
                let text = format!("does not serve its {what}");
                let finding = Finding::new(Reason::CoordinatorUnavailable, Subject::Partition(id), text);
                suspects.push(finding.with_detail(why));
            }
        }
        if self.availability.lacks_bookies() && self.availability.state() != State::WithoutBookies {
            suspects.push(Finding::new(
                Reason::BookiesUnreachable,
                Subject::ThisBroker,
                "cannot reach enough bookies",
            ));
        }
        if self.availability.is_stalled() && self.availability.state() != State::Stalled {
            let text = "cannot finish its writes to the bookies";
            suspects.push(Finding::new(Reason::BrokerStalled, Subject::ThisBroker, text));
        }
        suspects.extend(self.bookies_without_progress());
        for address in self.availability.relayed() {
            let text = format!("reaches the broker at {address} only through another broker");
            suspects.push(Finding::new(Reason::BrokerUnreachable, Subject::ThisBroker, text));
        }
        if let Some(why) = self.listeners.advertising_error() {
            let text = "cannot be found by Kafka clients";
            suspects.push(
                Finding::new(Reason::ListenersNotAdvertised, Subject::ThisBroker, text).with_detail(why),
            );
        }
        for why in self.access.issuers_without_keys() {
            let text = "cannot verify tokens";
            suspects
                .push(Finding::new(Reason::IssuerUnavailable, Subject::ThisBroker, text).with_detail(why));
        }
        suspects
    }
}

fn of_log(failure: &Failure) -> Finding {
    let (reason, what) = match failure.activity {
        Activity::Takeover => (Reason::TakeoverStalled, "cannot be opened"),
        Activity::Write => (Reason::WritesStalled, "cannot be written"),
        Activity::Read => (Reason::ReadsFailing, "cannot be read"),
        Activity::Upload => (Reason::UploadsFailing, "cannot be uploaded to the bucket"),
        Activity::Compaction => (Reason::CompactionFailing, "cannot be compacted"),
    };
    Finding {
        offload: failure.activity == Activity::Upload,
        ..Finding::new(reason, Subject::Partition(failure.partition), what)
            .with_detail(&failure.error)
            .lasting(failure.lasted)
    }
}

/// The error's own text can name topics and queues that the caller may not describe, so only the log has it.
fn of_dead_letters((queue, error): (GroupName, RequestError)) -> Finding {
    let code = error.code();
    let why = match code {
        ErrorCode::UnknownTopic | ErrorCode::TopicTombstoned => "a destination's topic does not exist",
        ErrorCode::MessageTooLarge => "one is too large for its destination",
        ErrorCode::KeyRequired => "one has no key, and its destination is compacted",
        ErrorCode::PermissionDenied => {
            "an owner lacks a grant (see `tidemill user routes --stopped`), or they may not be written to a destination's topic"
        }
        ErrorCode::DiskFull => "the bookies' disks are full",
        ErrorCode::Overloaded => "a destination is a full temporary queue that nobody reads",
        _ if error.is_read_only() => "a destination's topic is read-only or a mirror",
        _ if error.has_subcode(Subcode::TOPIC_FULL) => "a destination's topic is at its size limit",
        _ if error.has_subcode(Subcode::TENANT_LIMIT) => "a destination's tenant is at its storage limit",
        _ => "a destination refuses them",
    };
    Finding::new(Reason::DeadLettersStuck, Subject::Queue(Some(queue)), "has dead letters that cannot move")
        .with_detail(format!("{why} ({code})"))
}
