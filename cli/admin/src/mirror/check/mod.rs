//! `tidemill mirror check`. This file reads the source, and the others evaluate what was read.

mod access;
mod brokers;
mod groups;
mod logins;
mod schemas;
mod topics;
mod transactions;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::SystemTime,
};

use clap::Args;
use serde_json::json;
use tidemill_cli_common::{
    error::{CliError, Exit},
    global::Global,
    progress::Progress,
    table::{self, Output},
};
use tidemill_kafka_client::{
    client::SourceFailure,
    config::SourceConfig,
    survey::{Depth, Groups, Survey, Unread},
};
use tidemill_types::{
    mirror::NameFilter,
    user::{NamePattern, ResourceKind},
};

use super::{
    findings::{Findings, Severity, unreadable_source},
    import::plan,
    source::SourceArgs,
};

/// The names that a line of the default output shows.
const MAX_SUBJECTS: usize = 10;

/// Options of `tidemill mirror check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// Topics that the mirror will copy, as names or prefixes that end in *. Comma-separated or repeated.
    #[arg(long, value_name = "PATTERN", value_delimiter = ',', default_value = "*")]
    topics: Vec<String>,
    /// Topics that it will leave out. [default: none]
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    exclude_topics: Vec<String>,
    /// Groups that it will copy.
    #[arg(long, value_name = "PATTERN", value_delimiter = ',', default_value = "*")]
    groups: Vec<String>,
    /// Groups that it will leave out. [default: none]
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    exclude_groups: Vec<String>,
    /// Read every record, instead of about 1 MiB at each end of each partition.
    #[arg(long)]
    all_records: bool,
    /// Exit with 4 for warnings too.
    #[arg(long)]
    strict: bool,
    /// Output format. The wide format shortens no list of names.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
    #[command(flatten)]
    source: SourceArgs,
}

struct Report {
    cluster: String,
    topics: usize,
    groups: usize,
    users: usize,
    schemas: usize,
    records: u64,
    findings: Findings,
}

fn filter(include: &[String], exclude: &[String]) -> NameFilter {
    let parse = |all: &[String]| {
        all.iter().filter(|text| !text.is_empty()).map(|text| NamePattern::parse(text)).collect()
    };
    NameFilter { include: parse(include), exclude: parse(exclude) }
}

/// The included patterns that match none of `names`.
fn unmatched<'a>(filter: &'a NameFilter, names: &'a [&str]) -> impl Iterator<Item = String> + 'a {
    let unused = filter.include.iter().filter(|pattern| !names.iter().any(|name| pattern.matches(name)));
    unused.map(ToString::to_string)
}

async fn examine(source: SourceConfig, global: &Global, args: &CheckArgs) -> Result<Report, SourceFailure> {
    let survey = &Survey::open(source.clone()).await?;
    let mut findings = Findings::default();
    let (topic_filter, group_filter) =
        (filter(&args.topics, &args.exclude_topics), filter(&args.groups, &args.exclude_groups));
    let found = survey.topics(topic_filter.clone()).await?;
    topics::check_all(&found, &topic_filter, &mut findings);

    // A group that is merely not included may have been forgotten.
    let candidates = NameFilter { exclude: group_filter.exclude.clone(), ..NameFilter::all() };
    let Groups { all: all_groups, errors } = survey.groups(candidates).await?;
    groups::check(&all_groups, &errors, &group_filter, &topic_filter, &mut findings);
    let settings = survey.broker_settings().await.map_err(|e| e.to_string());
    brokers::check(&settings, &mut findings);
    let settings = settings.unwrap_or_default();
    logins::check(&source, &survey.mechanisms(), &settings, &mut findings);
    let rules = survey.access().await?;
    let users = plan::users(&rules, &mut findings);
    let (registry, has_users) = (source.schema_registry.as_ref(), !users.is_empty() || source.sasl.is_some());
    let schemas = schemas::check(survey, registry, &found.selected, has_users, &mut findings).await?;
    let producers = survey.transactional_ids().await?;
    transactions::check(&producers, rules.acls.as_deref().unwrap_or_default(), &settings, &mut findings);
    match &rules.acls {
        Ok(acls) => {
            let topics = found.selected.iter().map(|topic| topic.name.as_str());
            let topics = topics.chain(found.skipped.iter().map(|topic| topic.name.as_str()));
            let groups =
                all_groups.iter().map(|group| group.name.as_str()).filter(|name| group_filter.matches(name));
            let mut resources: Vec<_> = topics.map(|name| (ResourceKind::Topic, name)).collect();
            resources.extend(groups.map(|name| (ResourceKind::Group, name)));
            resources.extend(producers.iter().flatten().map(|p| (ResourceKind::Transaction, p.id.as_str())));
            access::check(acls, &users, settings.get(access::OPEN_KEY), &resources, &mut findings);
        }
        // A source without an authorizer may list no user, although its applications log in.
        Err(Unread::Disabled) if users.is_empty() && source.sasl.is_some() => {
            plan::no_authorizer(&mut findings);
        }
        Err(_) => {}
    }
    for user in users.values().filter(|user| user.logs_in_with_password()) {
        let message = "Kafka does not reveal passwords; give them to `tidemill mirror import --passwords`";
        findings.add(Severity::Note, "PasswordNeeded", user.principal.name.as_str(), message);
    }

    let read = Arc::new(AtomicU64::new(0));
    let _progress = Progress::counting(global, false, None, read.clone());
    let depth = if args.all_records { Depth::All } else { Depth::Sample };
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    for topic in &found.selected {
        let name = topic.name.as_str();
        match survey.records(name, topics::is_compacted(topic), depth, &read).await {
            Ok(records) => topics::check_records(topic, &records, now, &mut findings),
            Err(error) => findings.add(Severity::Blocker, "RecordsUnreadable", name, &error.to_string()),
        }
    }
    findings.0.sort();
    Ok(Report {
        cluster: found.cluster,
        topics: found.selected.len(),
        groups: all_groups.iter().filter(|group| group_filter.matches(&group.name)).count(),
        users: users.len(),
        schemas,
        records: read.load(Ordering::Relaxed),
        findings,
    })
}

pub(super) async fn run(global: &Global, args: &CheckArgs) -> Result<(), CliError> {
    let Report { cluster, topics, groups, users, schemas, records, findings } =
        examine(args.source.config()?, global, args).await.map_err(|e| unreadable_source(&e))?;
    let (blockers, warnings) = (findings.count(Severity::Blocker), findings.count(Severity::Warning));
    let mut lines = findings.lines(if args.output == Output::Wide { usize::MAX } else { MAX_SUBJECTS });
    lines.push(format!("checked topics: {topics}, groups: {groups}, users: {users}, records: {records}"));
    lines.extend((schemas > 0).then(|| format!("checked schema versions: {schemas}")));
    lines.push(format!("blockers: {blockers}, warnings: {warnings}\n"));
    let value = json!({
        "cluster": cluster,
        "checked": {"topics": topics, "groups": groups, "users": users, "records": records},
        "schemaVersions": schemas,
        "blockers": blockers,
        "warnings": warnings,
        "findings": findings,
    });
    table::object(args.output, &cluster, &lines.join("\n"), &value)?;
    if blockers > 0 || args.strict && warnings > 0 { Err(CliError::quiet(Exit::Conflict)) } else { Ok(()) }
}
