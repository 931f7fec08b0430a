//! `tidemill apply|get|delete|diff`: the manifests of Kubernetes against a cluster without it, planned by the operator's
//! own code.

mod apply;
mod bindings;
mod cluster;
mod delete;
mod diff;
pub mod documents;
mod duplicates;
mod exchanges;
mod export;
pub mod folders;
mod foreign;
mod get;
mod groups;
pub mod kind;
mod mirrors;
pub mod normalise;
pub mod observe;
mod policies;
pub mod queue_checks;
pub mod read;
mod read_only;
pub mod schemas;
mod show;
mod take_over;
pub mod topics;
pub mod unbound_keys;
mod users;
mod warnings;
mod watch;

use std::{path::PathBuf, time::Duration};

use clap::Args;
use tidemill_cli_common::{connect, error::CliError, global::Global, output, table::Output};

pub use self::apply::apply_files;
pub(crate) use self::{
    foreign::{objects, validate},
    read::{Manifest, content},
};
use crate::confirm::Confirm;

/// Where manifests come from.
#[derive(Clone, Debug, Args)]
pub(crate) struct Files {
    /// Manifest file, directory of .yaml, .yml and .json files, or - for standard input. Comma-separated or repeated.
    #[arg(short = 'f', long = "filename", required = true, value_name = "FILE|DIR|-")]
    pub(crate) files: Vec<PathBuf>,
    /// Also read the subdirectories of directories.
    #[arg(short = 'R', long)]
    pub(crate) recursive: bool,
    /// Namespace for manifests that do not set one.
    #[arg(short = 'n', long, default_value = "default")]
    pub(crate) namespace: String,
}

/// `tidemill apply`.
#[derive(Debug, Args)]
pub struct ApplyArgs {
    #[command(flatten)]
    files: Files,
    /// Show what would happen without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// How long to wait for every partition to get an owner (at most 30s), and for readOnly to take effect.
    #[arg(long, default_value = "10s", value_parser = tidemill_types::units::parse_duration)]
    wait: Duration,
    #[command(flatten)]
    confirm: Confirm,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
}

/// `tidemill get`.
#[derive(Debug, Args)]
pub struct GetArgs {
    /// Kind of object: topic, consumergroup, queue, exchange, mirror or schema, optionally followed by /NAME.
    #[arg(value_name = "KIND[/NAME]")]
    kind: String,
    /// Object names.
    names: Vec<String>,
    /// Namespace of the objects.
    #[arg(short = 'n', long, default_value = "default")]
    namespace: String,
    /// Keep running, and print each object again when it changes.
    #[arg(long, short)]
    watch: bool,
    /// Print YAML documents without status, which kubectl and kustomize accept. They refer to the Cluster with this name.
    /// [default: none]
    #[arg(long, value_name = "CLUSTER", num_args = 0..=1, require_equals = true, default_missing_value = "default", conflicts_with = "watch")]
    export: Option<String>,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
}

/// `tidemill delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Delete the objects in these manifests, following their deletionPolicy and purgeAfter. Comma-separated or
    /// repeated.
    #[arg(short = 'f', long = "filename", required = true, value_name = "FILE|DIR|-")]
    files: Vec<PathBuf>,
    /// Also read the subdirectories of directories.
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Namespace for manifests that do not set one.
    #[arg(short = 'n', long, default_value = "default")]
    namespace: String,
    /// Show what would happen without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
}

/// `tidemill diff`.
#[derive(Debug, Args)]
pub struct DiffArgs {
    #[command(flatten)]
    files: Files,
}

/// `tidemill apply`.
#[expect(clippy::needless_pass_by_value, reason = "what the command line gave is used up here")]
pub fn apply(global: &Global, args: ApplyArgs) -> Result<(), CliError> {
    // Nothing is asked of a cluster for manifests that are wrong.
    let manifests = read::all(&args.files.files, args.files.recursive, &args.files.namespace)?;
    connect::run(global, |client| async move {
        Box::pin(apply::apply(&client, &manifests, args.dry_run, args.wait, args.output, Some(args.confirm)))
            .await
    })
}

/// `tidemill diff`.
#[expect(clippy::needless_pass_by_value, reason = "what the command line gave is used up here")]
pub fn diff(global: &Global, args: DiffArgs) -> Result<(), CliError> {
    let manifests = read::all(&args.files.files, args.files.recursive, &args.files.namespace)?;
    connect::run(global, |client| async move { diff::diff(&client, &manifests).await })
}

/// `tidemill get`.
pub fn get(global: &Global, args: GetArgs) -> Result<(), CliError> {
    let (selector, names) = kind::parse(&args.kind, args.names)?;
    if args.export.is_some() && !matches!(args.output, Output::Table | Output::Yaml) {
        return Err(CliError::usage("--export", "it prints only YAML").help("remove -o"));
    }
    connect::run(global, |client| async move {
        if let Some(cluster) = &args.export {
            let (_, _, mut rows) =
                get::listing(&client, selector, &names, &args.namespace, Output::Yaml).await?;
            if selector.kind == kind::Kind::Topic && names.is_empty() {
                export::leave_out_storage(&client, &mut rows).await?;
            }
            return export::print(selector.kind, rows, cluster);
        }
        if args.watch {
            return watch::watch(&client, selector, &names, &args.namespace, args.output).await;
        }
        let (heads, wide_heads, rows) =
            get::listing(&client, selector, &names, &args.namespace, args.output).await?;
        tidemill_cli_common::table::print(args.output, heads, wide_heads, rows)
    })
}

/// `tidemill delete`.
#[expect(clippy::needless_pass_by_value, reason = "what the command line gave is used up here")]
pub fn delete(global: &Global, args: DeleteArgs) -> Result<(), CliError> {
    let manifests = read::all(&args.files, args.recursive, &args.namespace)?;
    connect::run(global, |client| async move {
        output::warn(Box::pin(users::preview_deletion(&client, &manifests)).await);
        if !args.dry_run {
            delete::confirm_manifests(&manifests, args.confirm).await?;
        }
        delete::manifests(&client, &manifests, args.dry_run).await
    })
}
