//! `tidemill offload verify`, and the same check before `tidemill up --restore-from`.

use clap::Args;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tidemill_cli_common::{
    error::CliError,
    output, progress,
    store::{StoreArgs, store_failed},
    table::{self, Output},
};
use tidemill_offload::{Location, StoreConfig};
use tidemill_partition_log::tier::restore::{MissingRecords, PlanError, RestorePlan};
use tidemill_types::ErrorCode;

use crate::metadata;

/// `tidemill offload verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// The cluster's prefix, such as s3://bucket/prefix, or its folder.
    #[arg(value_name = "URL")]
    location: Location,
    /// Download every object and check all its checksums, instead of only its size and footer.
    #[arg(long)]
    full: bool,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
    #[command(flatten)]
    store: StoreArgs,
}

pub(super) async fn run(args: VerifyArgs) -> Result<(), CliError> {
    let what = format!("verify {}", args.location);
    let plan = read(&what, &args.store.config(), &args.location, args.full).await?;
    table::object(args.output, &args.location.to_string(), &text(&plan), &to_json(&plan))?;
    refuse_gaps(
        &what,
        &plan,
        "put the objects back, or restore with --restore-accept-gaps; if the cluster runs, verify again first",
    )
}

/// Checks the objects of a restore, and prints its recovery point and what it leaves out.
pub fn check_restore<'a>(
    config: &'a StoreConfig,
    source: &'a Location,
    accept_gaps: bool,
    bookies: usize,
) -> BoxFuture<'a, Result<(), CliError>> {
    Box::pin(async move {
        let what = format!("restore from {source}");
        let plan = read(&what, config, source, false).await?;
        output::note(&format!("restoring from {source}"));
        for line in text(&plan).lines() {
            output::note(line);
        }
        metadata::warn_of_too_few_bookies(&plan.state, bookies);
        if accept_gaps {
            return Ok(());
        }
        refuse_gaps(&what, &plan, "put the objects back, or add --restore-accept-gaps to lose their records")
    })
}

async fn read(
    what: &str,
    config: &StoreConfig,
    source: &Location,
    full: bool,
) -> Result<RestorePlan, CliError> {
    RestorePlan::read(config, source, full).await.map_err(|error| match error {
        PlanError::NoCatalog => CliError::new(what, "there is no catalog", ErrorCode::InvalidArgument)
            .help("give the URL that the old cluster had as --offload"),
        PlanError::Store(error) => store_failed(source, &error),
        PlanError::Unusable(..) => CliError::new(what, error.to_string(), ErrorCode::Corrupt)
            .help("use a newer version, or delete that object to use the one before it"),
    })
}

fn refuse_gaps(what: &str, plan: &RestorePlan, help: &str) -> Result<(), CliError> {
    plan.describe_gaps().map_or(Ok(()), |gaps| Err(CliError::new(what, gaps, ErrorCode::Corrupt).help(help)))
}

fn text(plan: &RestorePlan) -> String {
    let mut lines = vec![
        format!(
            "recovery point: {}",
            plan.recovery_point_ms.map_or_else(|| "none".to_owned(), progress::time)
        ),
        format!(
            "catalog:        {} ({} topics, {} users)",
            progress::time(plan.catalog.created_ms),
            plan.state.topics().count(),
            plan.state.user_count(),
        ),
        format!("objects:        {} intact, {}", plan.objects, progress::bytes(plan.bytes)),
        format!("bookies needed: {}", metadata::bookies_needed(&plan.state).copies),
    ];
    if plan.recovery_point_ms.is_none() {
        lines.push(
            "warning: the bucket has no recovery point, so topics, groups and queues may not be consistent with each other; the \
             cluster was below feature level 12, or had not saved its first one yet"
                .to_owned(),
        );
    }
    lines.extend(plan.left_out.iter().map(|what| format!("left out: {what}")));
    lines.extend(plan.gaps.iter().map(|gap| format!("gap: {gap}")));
    lines.join("\n") + "\n"
}

fn to_json(plan: &RestorePlan) -> Value {
    let gap = |gap: &MissingRecords| {
        json!({
            "topic": gap.topic.as_str(), "partition": gap.partition, "startOffset": gap.from.0, "endOffset": gap.to.0,
            "error": gap.why,
        })
    };
    json!({
        "recoveryPointMs": plan.recovery_point_ms,
        "catalogMs": plan.catalog.created_ms,
        "topics": plan.state.topics().count(),
        "users": plan.state.user_count(),
        "bookiesNeeded": metadata::bookies_needed(&plan.state).copies,
        "objects": plan.objects,
        "bytes": plan.bytes,
        "leftOut": plan.left_out,
        "gaps": plan.gaps.iter().map(gap).collect::<Vec<_>>(),
    })
}
