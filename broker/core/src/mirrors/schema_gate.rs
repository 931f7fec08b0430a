//! What a leader knows about the copy of its source's registry, and when that allows a planned promotion. Pure.

use tidemill_broker_base::api::{MirrorProblem, MirrorProblemKind};
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct SchemaGate {
    /// Those of the last pass. `None` until one has ended.
    pub(super) problems: Option<Vec<MirrorProblem>>,
    /// Since when nothing else has blocked the promotion. The ids of all its records were assigned before that.
    ready_since: Option<Instant>,
    /// The start of the last pass that copied all subjects.
    copied_at: Option<Instant>,
}

impl SchemaGate {
    /// `complete_from` is the start of the pass, if it has covered all subjects.
    pub(super) fn note_pass(&mut self, complete_from: Option<Instant>, problems: Vec<MirrorProblem>) {
        self.problems = Some(problems);
        self.copied_at = complete_from.or(self.copied_at).filter(|_| !self.is_failing());
    }

    pub(super) fn is_failing(&self) -> bool {
        self.problems.iter().flatten().any(|problem| problem.kind == MirrorProblemKind::SchemasNotCopied)
    }

    pub(super) fn needs_final_pass(&self) -> bool {
        self.copied_at < self.ready_since
    }

    /// Call it in every round, with whether everything else is ready.
    pub(super) fn blocker(&mut self, is_ready: bool, now: Instant) -> Option<&'static str> {
        self.ready_since = is_ready.then(|| self.ready_since.unwrap_or(now));
        self.needs_final_pass().then_some(if self.is_failing() {
            "the source's schemas are not all copied; see SchemasNotCopied. To promote without those, remove \
             --mirror-registry or schemaRegistry from the source, then run `tidemill schema import --partial`"
        } else {
            "the source's schemas are being copied once more"
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{super::lead::problem, *};

    /// Every sequence of eight events: a write with a new schema, a round, the start of a pass, and its three outcomes.
    #[test]
    fn no_order_of_events_promotes_a_record_without_its_schema() {
        let (start, mut promotions) = (Instant::now(), 0);
        for sequence in 0..6_u32.pow(8) {
            let (mut gate, mut pass) = (SchemaGate::default(), None);
            let (mut used, mut copied, mut is_quiet) = (1, 0, true);
            for step in 0..8 {
                let now = start + Duration::from_secs(step.into());
                match sequence / 6_u32.pow(step) % 6 {
                    0 => (used, is_quiet) = (used + 1, false),
                    1 => {
                        if gate.blocker(is_quiet, now).is_none() && is_quiet {
                            assert_eq!((copied, gate.is_failing()), (used, false), "sequence {sequence}");
                            promotions += 1;
                        }
                        is_quiet = true;
                    }
                    2 => pass = Some((now, used)),
                    outcome => {
                        let Some((began, seen)) = pass.take() else { break };
                        let failure =
                            (outcome == 3).then(|| problem(MirrorProblemKind::SchemasNotCopied, None, ""));
                        copied = if outcome == 5 { seen } else { copied };
                        gate.note_pass((outcome != 4).then_some(began), failure.into_iter().collect());
                    }
                }
            }
        }
        assert!(promotions > 0);
    }
}
