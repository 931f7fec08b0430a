//! The command: its flags, the order of its checks and its exit code.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use clap::Args;
use tidemill_cli_common::{
    error::{CliError, Exit},
    output,
};

use crate::{
    build::Programs,
    clusters::{self, Clusters},
    dead_letters::{self, Routes},
    exchanges,
    finding::{Effect, Findings, Level, ObjectId},
    first_queues, groups,
    live::{self, Connection},
    manifests::Manifests,
    mirrors,
    network::Network,
    objects::Objects,
    protection::Protected,
    queues,
    readers::Readers,
    references,
    report::{self, Format},
    schemas,
    states::States,
    topics,
    tree::{self, Side, Tree},
    users,
    variables::VariableArgs,
};

/// `tidemill plan`.
#[derive(Debug, Args)]
pub struct PlanArgs {
    /// The new manifests: a file, a directory with its subdirectories, or - for standard input. Comma-separated or repeated.
    #[arg(short = 'f', long = "filename", required = true, value_name = "FILE|DIR|-")]
    files: Vec<PathBuf>,
    /// The manifests that are applied now, in the same forms. [default: none, so every object is new]
    #[arg(long, value_name = "FILE|DIR|-")]
    base: Vec<PathBuf>,
    /// Namespace for manifests that do not set one.
    #[arg(short = 'n', long, default_value = "default")]
    namespace: String,
    #[command(flatten)]
    variables: VariableArgs,
    #[command(flatten)]
    pub(crate) live: live::LiveArgs,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "text")]
    output: Format,
}

/// `tidemill plan`.
pub fn plan(args: &PlanArgs, connection: Option<&Connection>) -> Result<(), CliError> {
    // A pipeline must not take a failure for a verdict, so every failure has the code of invalid input.
    let findings = match read_and_compare(args, connection) {
        Ok(findings) => findings,
        Err(error) => {
            // A pipeline publishes these formats, and may not show the standard error.
            if args.output != Format::Text {
                print(&Findings::of_error(&error), args.output)?;
            }
            return Err(error.exit(Exit::Usage));
        }
    };
    for note in &findings.notes {
        output::note(&format!("note: {note}"));
    }
    print(&findings, args.output)?;
    match findings.worst() {
        Level::Refused => Err(CliError::quiet(Exit::Usage)),
        Level::Destructive => Err(CliError::quiet(Exit::Failed)),
        Level::Warning | Level::Safe => Ok(()),
    }
}

fn print(findings: &Findings, format: Format) -> Result<(), CliError> {
    match report::print(findings, format) {
        Err(error) if error.exit != Exit::Done => Err(error.exit(Exit::Usage)),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn read_and_compare(args: &PlanArgs, connection: Option<&Connection>) -> Result<Findings, CliError> {
    if args.files.iter().chain(&args.base).filter(|path| *path == Path::new("-")).count() > 1 {
        return Err(CliError::usage("plan", "standard input can be read only once")
            .help("save the other manifests in a file"));
    }
    let (of_new, of_base) = args.variables.read()?;
    let namespace = args.namespace.as_str();
    let new = Side { paths: &args.files, other: &args.base, is_base: false, variables: &of_new, namespace };
    let base = Side { paths: &args.base, other: &args.files, is_base: true, variables: &of_base, namespace };
    let states = States::read(base, new, Programs::on_path())?;
    if states.new.unbuilt() == 0 && states.new.is_empty() {
        output::note("note: the new manifests contain no Tidemill objects");
    }
    Ok(compare_states(states, namespace, connection))
}

pub(crate) fn compare_states(states: States, namespace: &str, connection: Option<&Connection>) -> Findings {
    let States { base, new, others, warnings, roots } = states;
    let mut losses = Vec::new();
    if !others.is_empty() {
        // A cluster can refute a finding, which another state must not bring back.
        let mut known = compare(base.clone(), new.clone(), namespace, None).all;
        let mut before = base.clone();
        before.documents.iter_mut().for_each(|document| document.set_default_namespace(namespace));
        let existing: BTreeSet<ObjectId> = before.documents.iter().map(tree::Document::id).collect();
        for (mut other, why) in others {
            // What cannot be evaluated has its finding from the new manifests.
            other.opaque.clone_from(&before.opaque);
            let mut found = compare(before.clone(), other, namespace, None).all;
            // An object that the base lacks has nothing to lose.
            found.retain(|finding| {
                finding.level == Level::Destructive
                    && finding.object.as_ref().is_none_or(|id| existing.contains(id))
                    && !known.iter().any(|it| it.object == finding.object && it.message == finding.message)
            });
            found.iter_mut().for_each(|finding| finding.detail(why));
            known.extend_from_slice(&found);
            losses.extend(found);
        }
    }
    let unbuilt = new.unbuilt();
    let mut findings = compare(base, new, namespace, connection);
    if unbuilt > 0 {
        findings.notes.push(format!(
            "kustomizations and charts that cannot be built, and are not validated: {unbuilt}"
        ));
    }
    findings.all.extend(losses);
    for (at, warning) in warnings {
        findings.add_for_file(&at, Effect::Advice, warning);
    }
    findings.roots = roots;
    findings.sort();
    findings
}

pub(crate) fn compare(base: Tree, new: Tree, namespace: &str, connection: Option<&Connection>) -> Findings {
    let mut findings = Findings::new(new.documents.len(), new.skipped);
    let network = Network::of(&base, &new, namespace);
    let objects = Objects::validate(base, new, namespace, &mut findings);
    let clusters = Clusters(objects.of_kind("Cluster", &mut findings));
    let groups = objects.of_kind("ConsumerGroup", &mut findings);
    let topics = objects.of_kind("Topic", &mut findings);
    let schemas = objects.of_kind("Schema", &mut findings);
    clusters::plan(&clusters, &network, &mut findings);
    references::to_storage(&clusters, &objects.pruning.gone, &mut findings);
    references::to_topics(&groups, &topics, &mut findings);
    references::to_subjects(&topics, &schemas, &mut findings);
    let exchanges = objects.of_kind("Exchange", &mut findings);
    let all = &Manifests {
        clusters: &clusters,
        topics: &topics,
        groups: &groups,
        exchanges: &exchanges,
        protected: Protected::new(&topics, &groups, &clusters),
        readers: Readers::new(&groups),
        routes: Routes::new(&groups, &topics, &exchanges),
    };
    topics::plan(all, &mut findings);
    groups::plan(all, &mut findings);
    queues::plan(all, &mut findings);
    first_queues::plan(all, &mut findings);
    exchanges::plan(all, &mut findings);
    dead_letters::plan(all, &mut findings);
    references::to_exchanges(all, &mut findings);
    mirrors::plan(&objects.of_kind("Mirror", &mut findings), &clusters, &mut findings);
    schemas::plan(&schemas, &clusters, &mut findings);
    let users = objects.of_kind("User", &mut findings);
    users::plan(&users, &clusters, &mut findings);
    references::to_credentials(&users, &objects.pruning.gone, &mut findings);
    if let Some(connection) = connection {
        live::compare(connection, all, &mut findings);
    }
    objects.pruning.explain(&mut findings);
    findings.finish();
    findings
}
