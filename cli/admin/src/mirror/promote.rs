//! `tidemill mirror promote`.

mod scope;

use std::{collections::BTreeSet, time::Duration};

use clap::Args;
use tidemill_cli_common::{connect::failed, error::CliError, output, patterns::Names};
use tidemill_client::{Client, ClientError, ErrorCode, Mirrors, v1};
use tidemill_crd::plan::problem_text;
use tidemill_types::{mirror::READ_ONLY, units::parse_duration};
use tokio::time::Instant;

use self::scope::Scope;
use super::{look_up, show::offsets};
use crate::confirm::Confirm;

const INTERVAL: Duration = Duration::from_millis(250);
const PROMOTED: &str = "Promoted";
const FORCED: &str = "Forced";
const PROMOTION_BLOCKED: &str = "PromotionBlocked";
/// The topics that a message names.
const NAMED_TOPICS: usize = 10;
/// The most names that `ListTopics` accepts.
const TOPICS_PER_LIST: usize = 1_000;

/// The arguments of `tidemill mirror promote`.
#[derive(Debug, Args)]
pub struct PromoteArgs {
    /// Mirror name.
    name: String,
    /// Topic names, or prefixes that end in *. Without any, all topics that the mirror has now.
    #[arg(value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Promote at once, without contacting the source. Records that were not copied stay there.
    #[arg(long)]
    force: bool,
    /// Cancel an earlier request whose promotion has not begun, for all of its topics.
    #[arg(long, conflicts_with_all = ["force", "no_wait"])]
    cancel: bool,
    /// How long to wait for the promotion. The request stays in place afterwards.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    wait: Duration,
    /// Return once the promotion is requested.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    confirm: Confirm,
}

impl PromoteArgs {
    /// What the user must know after interrupting the command.
    pub(super) fn help_if_interrupted(&self) -> Option<String> {
        (!self.cancel).then(|| request_stays(&self.name))
    }
}

fn request_stays(name: &str) -> String {
    format!(
        "a requested promotion still takes place once nothing blocks it; `tidemill mirror promote {name} --cancel` withdraws the request"
    )
}

pub(super) fn named(topics: &[&str]) -> String {
    let shown = topics.iter().take(NAMED_TOPICS).copied().collect::<Vec<_>>().join(", ");
    match topics.len().saturating_sub(NAMED_TOPICS) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

pub(super) async fn run(client: &Client, args: PromoteArgs) -> Result<(), CliError> {
    let mirrors = &client.mirrors();
    let PromoteArgs { name, topics, force, cancel, wait, no_wait, confirm } = args;
    let names_none = topics.is_empty();
    let topics = if names_none { vec!["*".to_owned()] } else { topics };
    Names::Topics.warn(&topics);
    let mut scope = Scope::new(&topics, force);
    let before = look_up(mirrors, &name).await?;
    let chosen: Vec<&v1::MirrorTopic> =
        before.topics.iter().filter(|topic| scope.names(&topic.name)).collect();
    let open: Vec<&str> = chosen.iter().filter(|t| t.state != PROMOTED).map(|t| t.name.as_str()).collect();
    if !cancel && !open.is_empty() {
        scope.warn_early(&before);
        let loss = if force { "; records that were not copied stay at the source" } else { "" };
        confirm.ask(format!("this stops copying {} for good{loss}", named(&open))).await?;
        // A failover must not depend on this step.
        if let Err(error) = Box::pin(warn_of_read_only(client, &open)).await {
            let why = failed(&error).why;
            output::note(&format!("warning: cannot check whether a manifest keeps a topic read-only: {why}"));
        }
    }
    let request = v1::PromoteTopicsRequest { name: name.clone(), topics, forced: force, cancel };
    mirrors.promote(request).await?;
    let chosen: BTreeSet<&str> = chosen.iter().map(|topic| topic.name.as_str()).collect();
    if cancel {
        let chosen = if names_none { cancellable(&before, chosen) } else { chosen };
        return report_cancellation(&before, &mirrors.describe(&name).await?, &chosen);
    }
    if chosen.is_empty() && !no_wait {
        output::note("note: the command cannot wait for topics that you may not describe");
    }
    if chosen.is_empty() || no_wait {
        return output::print("promotion requested\n");
    }
    let after = Box::pin(wait_for(mirrors, &name, &chosen, &mut scope, wait)).await?;
    scope.warn_of_all(&after);
    let promoted = after.topics.iter().filter(|topic| chosen.contains(topic.name.as_str()));
    output::print(&promoted.map(outcome).collect::<String>())
}

/// A promotion removes `read.only`, except from a topic that a manifest manages.
async fn warn_of_read_only(client: &Client, topics: &[&str]) -> Result<(), ClientError> {
    for names in topics.chunks(TOPICS_PER_LIST) {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        let request = v1::ListTopicsRequest { names, ..Default::default() };
        for topic in client.control().list_topics(request).await?.topics {
            let is_read_only = topic.config.get(READ_ONLY).is_some_and(|value| value == "true");
            if let Some(claim) = topic.claim.as_ref().filter(|_| is_read_only) {
                output::note(&format!(
                    "warning: topic {} stays read-only until you remove spec.readOnly from {}",
                    topic.name, claim.owner
                ));
            }
        }
    }
    Ok(())
}

fn outcome(topic: &v1::MirrorTopic) -> String {
    let left = match (topic.promotion.as_str(), topic.uncopied_offsets) {
        (FORCED, Some(count)) => format!(" by force; the source was last seen {} ahead", offsets(count)),
        (FORCED, None) => " by force; how far the source is ahead is unknown".to_owned(),
        _ => String::new(),
    };
    format!("topic {} promoted{left}\n", topic.name)
}

fn cancellation(topic: &str, was_requested: bool) -> String {
    if was_requested {
        format!("promotion of topic {topic} cancelled\n")
    } else {
        format!("topic {topic} is not being promoted; nothing to cancel\n")
    }
}

/// While a request waits, a cancellation that names no topic does not mean the topics of earlier promotions.
fn cancellable<'a>(status: &'a v1::MirrorStatus, all: BTreeSet<&'a str>) -> BTreeSet<&'a str> {
    let open = || status.topics.iter().filter(|topic| topic.state != PROMOTED);
    if open().any(|topic| !topic.promotion.is_empty()) {
        open().map(|topic| topic.name.as_str()).collect()
    } else {
        all
    }
}

fn report_cancellation(
    before: &v1::MirrorStatus,
    after: &v1::MirrorStatus,
    chosen: &BTreeSet<&str>,
) -> Result<(), CliError> {
    let requested: BTreeSet<&str> =
        before.topics.iter().filter(|t| !t.promotion.is_empty()).map(|t| t.name.as_str()).collect();
    let (mut cancelled, mut kept) = (String::new(), Vec::new());
    for topic in &after.topics {
        let (is_chosen, was_requested) =
            (chosen.contains(topic.name.as_str()), requested.contains(topic.name.as_str()));
        if topic.promotion.is_empty() && (is_chosen || was_requested) {
            cancelled.push_str(&cancellation(&topic.name, was_requested));
        } else if is_chosen {
            kept.push(topic.name.as_str());
        }
    }
    output::print(&cancelled)?;
    if kept.is_empty() {
        return Ok(());
    }
    let why = format!("the promotion of {} has begun, or the mirror's manifest asks for it", named(&kept));
    Err(CliError::new("cancel the promotion", why, ErrorCode::WrongState)
        .help("a promotion that has begun cannot be undone; otherwise remove spec.promote from the Mirror"))
}

/// What the promotion of the `chosen` topics still waits for, or `None` once every broker accepts writes to them.
fn blockers(status: &v1::MirrorStatus, chosen: &BTreeSet<&str>) -> Result<Option<Vec<String>>, CliError> {
    let (mut absent, mut pending, mut planned) = (chosen.clone(), BTreeSet::new(), BTreeSet::new());
    for topic in status.topics.iter().filter(|topic| !topic.promotion.is_empty()) {
        if absent.remove(topic.name.as_str()) && topic.state != PROMOTED {
            pending.insert(topic.name.as_str());
            if topic.promotion != FORCED {
                planned.insert(topic.name.as_str());
            }
        }
    }
    if !absent.is_empty() {
        let names: Vec<&str> = absent.into_iter().collect();
        let why =
            format!("the request for {} was cancelled, or the mirror no longer has them", named(&names));
        return Err(CliError::new("promote", why, ErrorCode::WrongState));
    }
    if pending.is_empty() && status.missing.is_empty() {
        return Ok(None);
    }
    let blocks = |p: &&v1::MirrorProblem| {
        // A forced promotion waits neither for the source nor for a stopped topic.
        let affected = if p.reason == PROMOTION_BLOCKED { &pending } else { &planned };
        // A planned promotion also waits for the topics of other requests.
        let is_shared = p.reason == PROMOTION_BLOCKED && !planned.is_empty();
        // A topic that the source has deleted is promoted as it is.
        !p.warning
            && p.reason != "SourceDeleted"
            && (is_shared
                || affected.contains(p.topic.as_str())
                || (p.topic.is_empty() && !affected.is_empty()))
    };
    let text = |p: &v1::MirrorProblem| match p.reason.as_str() {
        PROMOTION_BLOCKED => problem_text(p),
        reason => format!("{reason}: {}", problem_text(p)),
    };
    let mut all: Vec<String> = status.problems.iter().filter(blocks).map(text).collect();
    all.extend(status.missing.iter().map(|broker| format!("broker {} has not responded", broker.name)));
    Ok(Some(all))
}

/// Cancels a promotion that has turned out to lack some of the named topics, and returns the error to report.
async fn withdraw(
    mirrors: &Mirrors,
    name: &str,
    chosen: &BTreeSet<&str>,
    left_out: &[&str],
) -> Result<CliError, ClientError> {
    let topics = vec!["*".to_owned()];
    mirrors
        .promote(v1::PromoteTopicsRequest { name: name.to_owned(), topics, forced: false, cancel: true })
        .await?;
    let status = mirrors.describe(name).await?;
    let is_cancelled =
        status.topics.iter().any(|t| chosen.contains(t.name.as_str()) && t.promotion.is_empty());
    let outcome = if is_cancelled {
        "the request is cancelled"
    } else {
        "the promotion of the others cannot be cancelled"
    };
    let why =
        format!("the mirror had not copied {} when the promotion was requested; {outcome}", named(left_out));
    Ok(CliError::new("promote", why, ErrorCode::WrongState)
        .help(format!("check `tidemill mirror describe {name}`, and run this command again")))
}

async fn wait_for(
    mirrors: &Mirrors,
    name: &str,
    chosen: &BTreeSet<&str>,
    scope: &mut Scope,
    limit: Duration,
) -> Result<v1::MirrorStatus, CliError> {
    let (started, mut printed) = (Instant::now(), Vec::new());
    loop {
        let status = mirrors.describe(name).await?;
        scope.warn_early(&status);
        let (waiting, left_out) = (blockers(&status, chosen)?, scope.left_out(&status));
        if !scope.is_forced && !left_out.is_empty() {
            return Err(withdraw(mirrors, name, chosen, &left_out).await.unwrap_or_else(|e| failed(&e)));
        }
        let Some(waiting) = waiting else { return Ok(status) };
        for text in waiting.iter().filter(|text| !printed.contains(*text)) {
            output::note(&format!("waiting: {text}"));
        }
        if started.elapsed() >= limit {
            let error = CliError::new("promote", "timed out", ErrorCode::DeadlineExceeded);
            return Err(error.list(&waiting).help(request_stays(name)));
        }
        printed = waiting;
        tokio::time::sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str, state: &str, promotion: &str) -> v1::MirrorTopic {
        v1::MirrorTopic {
            name: name.into(),
            state: state.into(),
            promotion: promotion.into(),
            ..Default::default()
        }
    }

    #[test]
    fn the_wait_ends_once_the_chosen_topics_are_promoted_on_every_broker() {
        let chosen = BTreeSet::from(["a"]);
        let blocked = |topic: &str| v1::MirrorProblem {
            reason: PROMOTION_BLOCKED.into(),
            topic: topic.into(),
            message: "group g has members".into(),
            ..Default::default()
        };
        let mut status = v1::MirrorStatus {
            topics: vec![topic("a", "Mirroring", "Planned"), topic("b", "Mirroring", "Planned")],
            problems: vec![blocked("a"), blocked("b")],
            ..Default::default()
        };
        assert_eq!(
            blockers(&status, &chosen).unwrap().unwrap(),
            ["topic a: group g has members", "topic b: group g has members"]
        );
        status.topics[0] = topic("a", PROMOTED, "Planned");
        status.missing.push(v1::MissingBroker { name: "x".into(), reason: String::new() });
        assert_eq!(blockers(&status, &chosen).unwrap().unwrap(), ["broker x has not responded"]);
        status.missing.clear();
        assert_eq!(blockers(&status, &chosen).unwrap(), None);
        status.topics[0] = topic("a", "Mirroring", "");
        assert!(blockers(&status, &chosen).unwrap_err().why.contains("was cancelled"));
    }

    #[test]
    fn only_a_planned_promotion_waits_for_the_source() {
        let problem = |reason: &str, topic: &str| v1::MirrorProblem {
            reason: reason.into(),
            topic: topic.into(),
            message: "why".into(),
            ..Default::default()
        };
        let waiting = |promotion: &str| {
            let status = v1::MirrorStatus {
                topics: vec![topic("a", "Mirroring", promotion)],
                problems: vec![
                    problem("SourceUnreachable", ""),
                    problem("SourceDeleted", "a"),
                    problem("CopyFailed", "a"),
                    problem(PROMOTION_BLOCKED, "a"),
                ],
                ..Default::default()
            };
            blockers(&status, &BTreeSet::from(["a"])).unwrap().unwrap()
        };
        assert_eq!(waiting("Planned").len(), 3);
        assert_eq!(waiting(FORCED), ["topic a: why"]);
    }

    #[test]
    fn an_earlier_promotion_does_not_fail_the_cancellation_of_a_later_one() {
        for (promotion, expected) in [("Planned", vec!["b"]), ("", vec!["a", "b"])] {
            let topics = vec![topic("a", PROMOTED, "Planned"), topic("b", "Mirroring", promotion)];
            let status = v1::MirrorStatus { topics, ..Default::default() };
            assert_eq!(Vec::from_iter(cancellable(&status, BTreeSet::from(["a", "b"]))), expected);
        }
    }

    #[test]
    fn a_forced_promotion_says_what_it_left_behind() {
        let forced = v1::MirrorTopic { uncopied_offsets: Some(7), ..topic("a", PROMOTED, "Forced") };
        assert_eq!(outcome(&forced), "topic a promoted by force; the source was last seen 7 offsets ahead\n");
        assert_eq!(outcome(&topic("a", PROMOTED, "Planned")), "topic a promoted\n");
    }
}
