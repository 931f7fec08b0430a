//! `tidemill topic`.

pub mod changes;
mod compaction;
mod config;
mod copies;
pub(crate) mod deletion;
mod extent;
mod ownership;
mod remove;
mod state;
mod tiers;

use std::time::Duration;

use clap::Subcommand;
use serde_json::json;
use tidemill_cli_common::{
    connect,
    error::CliError,
    from,
    global::Global,
    table::{self, Output, Row},
};
use tidemill_client::{Client, Start, v1};
use tidemill_types::growth::UNORDERED_KEY;

use self::config::ConfigArgs;
use crate::{
    confirm::Confirm,
    no_effect::{self, Config},
    stats::{TopicListArgs, View},
};

/// Below `tidemill topic`.
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic.
    Create {
        /// Topic name: 1 to 249 characters of a-z, A-Z, 0-9, '.', '_' and '-'.
        name: String,
        /// Number of partitions. It can be increased later, but never reduced.
        #[arg(long, short, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        partitions: u32,
        /// The topic's configuration.
        #[command(flatten)]
        config: ConfigArgs,
        /// Succeed if the topic already exists with the same partitions and configuration.
        #[arg(long)]
        if_not_exists: bool,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// List topics.
    List(TopicListArgs),
    /// Show a topic's state, configuration, partitions and their owners.
    Describe {
        /// Topic name.
        name: String,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Add partitions to a topic or change its configuration. On a terminal, this asks before a change that cannot be undone.
    Alter {
        /// Topic name.
        name: String,
        /// New number of partitions, at least the current one. [default: unchanged]
        #[arg(long, short, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        partitions: Option<u32>,
        /// Do not keep the order of keys that move to another partition, so that no writer or consumer waits. Without --partitions,
        /// this ends a growth whose writers wait for an unavailable partition.
        #[arg(long)]
        unordered: bool,
        /// Add partitions even if a Kubernetes Topic manages the topic. That object then stalls until its spec.partitions
        /// is raised to match.
        #[arg(long)]
        force: bool,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
        /// The topic's configuration.
        #[command(flatten)]
        config: ConfigArgs,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Upload all of a topic's records to the cluster's bucket now.
    Offload {
        /// Topic name.
        name: String,
        /// Wait until a restore from the bucket would include the records and the committed offsets.
        #[arg(long)]
        wait: bool,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Permanently delete a topic's oldest records. On a terminal, this asks for confirmation.
    Truncate {
        /// Topic name.
        name: String,
        /// Delete the records before this position: an offset, latest (all records), or a time such as -7d,
        /// 2026-01-31, 2026-01-31T12:00:00Z or @UNIX_MS.
        #[arg(long, value_name = "POSITION", value_parser = from::parse, allow_hyphen_values = true)]
        before: Start,
        /// Partitions to truncate, comma-separated or repeated. Required with an offset. [default: all partitions]
        #[arg(long, value_name = "N", value_delimiter = ',')]
        partition: Vec<u32>,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Permanently delete a topic and all its records. On a terminal, this asks for confirmation.
    Delete {
        /// Topic name.
        name: String,
        /// Keep the records for this long, during which applying a manifest of the topic restores it. [default: they are deleted at once]
        #[arg(long, value_name = "DURATION", value_parser = tidemill_types::units::parse_duration)]
        purge_after: Option<Duration>,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
    },
}

/// Runs it.
pub fn run(global: &Global, command: TopicCommand) -> Result<(), CliError> {
    connect::run(global, |client| async move {
        let admin = client.admin();
        match command {
            TopicCommand::Create { name, partitions, config, if_not_exists, output } => {
                let config = config.pairs();
                let wanted = copies::given(&config);
                let topic = admin.create_topic(&name, partitions, config.clone(), if_not_exists).await?;
                copies::warn(&client, wanted).await?;
                warn_of_unused(&client, &config, &topic).await;
                print(output, vec![topic])
            }
            TopicCommand::Alter { name, partitions, unordered, force, confirm, config, output } => {
                let mut config = config.pairs();
                let changes_config = unordered || !config.is_empty();
                if partitions.is_none() && !changes_config {
                    return Err(CliError::usage("topic alter", "no change was given")
                        .help("give --partitions, --retention, --retention-bytes or --config"));
                }
                let wanted = copies::given(&config);
                let warnings = ownership::check(&client, &name, partitions, changes_config, force).await?;
                let before = admin.describe([&name]).await?.topics.pop();
                if unordered {
                    let current = before.as_ref().map_or(1, |topic| topic.partitions.len());
                    let count = partitions.map_or_else(|| current.to_string(), |count| count.to_string());
                    config.push((UNORDERED_KEY.to_owned(), count));
                }
                if confirm.is_needed()
                    && let Some(question) = changes::irreversible(&client, &name, partitions, &config).await?
                {
                    confirm.ask(question).await?;
                }
                let topic = admin.alter_topic(&name, partitions.unwrap_or(0), config.clone()).await?;
                if let Some(before) = before.filter(|_| !global.quiet) {
                    changes::lines(&before, &topic, &config)
                        .iter()
                        .for_each(|line| tidemill_cli_common::output::note(line));
                }
                for warning in warnings {
                    tidemill_cli_common::output::note(&warning);
                }
                copies::warn(&client, wanted).await?;
                warn_of_unused(&client, &config, &topic).await;
                print(output, vec![topic])
            }
            TopicCommand::Truncate { name, before, partition, confirm, output } => {
                remove::truncate(&client, &name, before, partition, confirm, output).await
            }
            TopicCommand::Offload { name, wait, output } => {
                tiers::offload(global, &client, &name, wait, output).await
            }
            TopicCommand::Delete { name, purge_after, confirm } => {
                Box::pin(remove::delete(&client, &name, purge_after, confirm)).await
            }
            TopicCommand::List(args) => list(&client, args).await,
            TopicCommand::Describe { name, output } => Box::pin(describe(&client, &name, output)).await,
        }
    })
}

async fn list(client: &Client, args: TopicListArgs) -> Result<(), CliError> {
    match args.view() {
        View::Plain(form) => print(form, client.admin().describe(Vec::<String>::new()).await?.topics),
        View::Statistics(statistics) => Box::pin(statistics.print(client)).await,
    }
}

async fn warn_of_unused(client: &Client, given: &[(String, String)], topic: &v1::Topic) {
    let given = Config::new(given.iter().map(|(key, value)| (key, value)));
    tidemill_cli_common::output::warn(no_effect::of_topic(&given, &Config::new(&topic.config)));
    tidemill_cli_common::output::warn(no_effect::without_bucket(client, &given).await);
    tidemill_cli_common::output::warn(no_effect::without_members(client, &given).await);
    tidemill_cli_common::output::warn(state::schema_problems(client, topic).await.unwrap_or_default());
}

fn json_of(t: &v1::Topic) -> serde_json::Value {
    let config: std::collections::BTreeMap<_, _> = t.config.iter().collect();
    json!({
        "name": t.name,
        "id": t.id,
        "createdMs": t.created_ms,
        "config": config,
        "partitions": t.partitions.iter().map(|p| json!({
            "partition": p.index, "owner": p.owner, "ownerName": p.owner_name, "epoch": p.epoch,
        })).collect::<Vec<_>>(),
    })
}

fn config_text(t: &v1::Topic) -> String {
    let mut pairs: Vec<String> = t.config.iter().map(|(k, v)| format!("{k}={v}")).collect();
    pairs.sort();
    pairs.join(" ")
}

fn print(form: Output, mut topics: Vec<v1::Topic>) -> Result<(), CliError> {
    // The other forms are for programs, which may rely on the order of creation.
    if matches!(form, Output::Table | Output::Wide) {
        topics.sort_by(|a, b| a.name.cmp(&b.name));
    }
    let rows = topics
        .into_iter()
        .map(|t| Row {
            name: t.name.clone(),
            columns: vec![
                t.name.clone(),
                t.partitions.len().to_string(),
                t.partitions.iter().filter(|p| !p.owner.is_empty()).count().to_string(),
            ],
            wide: vec![t.id.to_string(), config_text(&t)],
            json: json_of(&t),
        })
        .collect();
    table::print(form, &["NAME", "PARTITIONS", "OWNED"], &["ID", "CONFIG"], rows)
}

async fn describe(client: &Client, name: &str, form: Output) -> Result<(), CliError> {
    let topic = state::existing(client, name).await?;
    let extents = extent::of(client, &topic).await;
    let row = |p: &v1::Partition| {
        let known = extents.get(&p.index).map(|(start, end, size)| {
            [start.to_string(), end.to_string(), tidemill_cli_common::progress::bytes(*size)]
        });
        let owner = [p.index.to_string(), p.epoch.to_string(), p.owner_name.clone(), p.owner.clone()];
        owner.into_iter().chain(known.unwrap_or_else(|| ["?"; 3].map(str::to_owned))).collect()
    };
    let config: std::collections::BTreeMap<_, _> = topic.config.iter().collect();
    let mut json = json_of(&topic);
    let state = state::describe(client, &topic, &mut json).await;
    let text = format!(
        "name: {}\nid: {}\n{state}config:\n{}\n{}",
        topic.name,
        topic.id,
        config
            .iter()
            .map(|(key, value)| format!("  {key}={}\n", tidemill_types::text::escape(value)))
            .collect::<String>(),
        table::columns(
            &["PARTITION", "EPOCH", "OWNER", "ADDRESS", "START", "END", "LOCAL SIZE"],
            topic.partitions.iter().map(row).collect()
        )
    );
    let tiers = tiers::of(client, &topic).await;
    let text = text + &tiers::section(&tiers);
    let compaction = compaction::of(client, &topic).await;
    for (position, p) in topic.partitions.iter().enumerate() {
        if let Some((start, end, size)) = extents.get(&p.index) {
            let fields = &mut json["partitions"][position];
            (fields["logStart"], fields["logEnd"], fields["localBytes"]) =
                (json!(start), json!(end), json!(size));
        }
    }
    if !tiers.is_empty() {
        json["tiers"] = tiers::json(&tiers);
    }
    json["compaction"] = compaction::json(&compaction);
    table::object(form, &topic.name, &(text + &compaction::text(compaction)), &json)
}
