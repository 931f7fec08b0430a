//! One failure, and how many of them become a short list for a caller.

use std::{collections::BTreeMap, time::Duration};

use tidemill_broker_base::{
    api::{HealthReason as Reason, Problem},
    names::without_secret,
};
use tidemill_types::{GroupName, PartitionId, TopicId};

/// A broker describes this many findings for each reason, and counts the rest.
const EXAMPLES: usize = 3;
/// The most findings of one reason, over all members. Only one broker reports on redundancy, so it may describe as many.
pub(super) const MAX_PER_REASON: usize = 10;
/// Errors of an object store can contain a whole web page.
const MAX_TEXT_CHARS: usize = 1_000;

/// What a finding is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    /// The text is a whole sentence.
    InText,
    Cluster,
    ThisBroker,
    Broker(String),
    Topic(TopicId),
    Partition(PartitionId),
    /// `None` for a queue that the caller may not describe.
    Queue(Option<GroupName>),
    /// `None` for a consumer group that the caller may not describe.
    Group(Option<GroupName>),
    Mirror(String),
    Bookie(String),
    /// By its address.
    QuorumMember(String),
    /// A background task of this broker.
    Task(&'static str),
}

/// A failure, without the names that a caller may not be allowed to see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) reason: Reason,
    pub(super) subject: Subject,
    /// The rest of a sentence that starts with the subject.
    pub(super) text: String,
    /// What follows the text after a colon. An error or a measurement belongs here, because it changes while the same thing fails.
    pub(super) detail: Option<String>,
    pub(super) offload: bool,
    /// How long it has lasted, if it may heal by itself.
    pub(super) lasted: Option<Duration>,
}

impl Finding {
    pub(super) fn new(reason: Reason, subject: Subject, text: impl Into<String>) -> Self {
        Self { reason, subject, text: text.into(), detail: None, offload: false, lasted: None }
    }

    pub(super) fn with_detail(self, detail: impl Into<String>) -> Self {
        Self { detail: Some(detail.into()), ..self }
    }

    /// Marks it as one that may heal by itself.
    pub(super) fn lasting(self, lasted: Duration) -> Self {
        Self { lasted: Some(lasted), ..self }
    }

    /// Whether it is past the delay of its reason.
    pub(super) fn counts(&self) -> bool {
        self.lasted.is_none_or(|lasted| lasted >= self.reason.row().delay)
    }

    pub(super) fn of_offload(self) -> Self {
        Self { offload: true, ..self }
    }

    /// `topic_name` returns `None` for a topic that the caller may not describe.
    pub(super) fn message(&self, broker: &str, topic_name: impl Fn(TopicId) -> Option<String>) -> String {
        let printable = |c: char| if c.is_control() { ' ' } else { c };
        let detail = self.detail.iter().flat_map(|detail| ": ".chars().chain(detail.chars()));
        let text: String = self.text.chars().chain(detail).take(MAX_TEXT_CHARS).map(printable).collect();
        let subject = match self.subject {
            Subject::InText => return text,
            Subject::Cluster => "the cluster".to_owned(),
            Subject::ThisBroker => format!("broker {broker}"),
            Subject::Broker(ref name) => format!("broker {name}"),
            Subject::Queue(Some(ref name)) => format!("queue {}", without_secret(name.as_str())),
            Subject::Queue(None) => "a queue".to_owned(),
            Subject::Group(Some(ref name)) => format!("group {name}"),
            Subject::Group(None) => "a group".to_owned(),
            Subject::Mirror(ref name) => format!("mirror {name}"),
            Subject::Bookie(ref name) => format!("bookie {name}"),
            Subject::QuorumMember(ref address) => format!("quorum member {address}"),
            Subject::Task(name) => format!("task \"{name}\" on broker {broker}"),
            Subject::Topic(id) => {
                topic_name(id).map_or_else(|| "a topic".to_owned(), |name| format!("topic {name}"))
            }
            Subject::Partition(id) => topic_name(id.topic)
                .map_or_else(|| "a partition".to_owned(), |name| format!("partition {name}/{}", id.index)),
        };
        format!("{subject} {text}")
    }

    fn member<'a>(&'a self, broker: &'a str) -> Option<&'a str> {
        match &self.subject {
            Subject::ThisBroker => Some(broker),
            Subject::Broker(name) | Subject::Bookie(name) => Some(name),
            _ => None,
        }
    }
}

/// The first findings of each reason, in their order. The last one of a reason says how many are left out.
pub(super) fn summarize(
    findings: &[Finding],
    broker: &str,
    message: impl Fn(&Finding) -> String,
) -> Vec<Problem> {
    let mut totals: BTreeMap<Reason, usize> = BTreeMap::new();
    for finding in findings {
        *totals.entry(finding.reason).or_default() += 1;
    }
    let (mut shown, mut problems) = (BTreeMap::<Reason, usize>::new(), Vec::new());
    for finding in findings {
        let count = shown.entry(finding.reason).or_default();
        *count += 1;
        let examples = if finding.reason == Reason::ReducedRedundancy { MAX_PER_REASON } else { EXAMPLES };
        if *count > examples {
            continue;
        }
        let summary = message(&Finding { detail: None, ..finding.clone() });
        let mut message = message(finding);
        let left_out = totals.get(&finding.reason).map_or(0, |total| total.saturating_sub(examples));
        if *count == examples && left_out > 0 {
            message += &format!(" (and {left_out} more like this)");
        }
        problems.push(Problem {
            summary,
            member: finding.member(broker).unwrap_or_default().to_owned(),
            offload: finding.offload,
            ..Problem::new(finding.reason.into(), message)
        });
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unreadable(topic: u64, index: u32) -> Finding {
        let partition = PartitionId { topic: TopicId(topic), index };
        Finding::new(Reason::ReadsFailing, Subject::Partition(partition), "cannot be read")
            .with_detail("no\nobject")
    }

    fn message(finding: &Finding) -> String {
        finding.message("broker-0", |id| (id == TopicId(1)).then(|| "orders".to_owned()))
    }

    #[test]
    fn a_message_is_one_short_line_that_names_only_visible_topics() {
        assert_eq!(message(&unreadable(1, 3)), "partition orders/3 cannot be read: no object");
        assert_eq!(message(&unreadable(2, 3)), "a partition cannot be read: no object");
        let long = Finding::new(Reason::Unreachable, Subject::ThisBroker, "é".repeat(5_000));
        assert_eq!(message(&long), format!("broker broker-0 {}", "é".repeat(1_000)));
    }

    #[test]
    fn many_findings_of_one_reason_do_not_hide_another() {
        let mut findings: Vec<_> = (0..10).map(|index| unreadable(1, index)).collect();
        findings.push(
            Finding::new(Reason::Unreachable, Subject::ThisBroker, "cannot use the bucket").of_offload(),
        );
        let problems = summarize(&findings, "broker-0", message);
        let listed: Vec<_> = problems.iter().map(|p| (p.message.as_str(), p.offload)).collect();
        let expected = [
            ("partition orders/0 cannot be read: no object", false),
            ("partition orders/1 cannot be read: no object", false),
            ("partition orders/2 cannot be read: no object (and 7 more like this)", false),
            ("broker broker-0 cannot use the bucket", true),
        ];
        assert_eq!(listed, expected);
        let fields = |index: usize| (problems[index].summary.as_str(), problems[index].member.as_str());
        assert_eq!(fields(2), ("partition orders/2 cannot be read", ""));
        assert_eq!(fields(3), ("broker broker-0 cannot use the bucket", "broker-0"));
    }
}
