//! `tidemill queue`.

mod chosen;
pub mod losses;
pub mod numbers;
pub(crate) mod on_topic;
mod peek;
mod receive;
mod redrive;
mod settings;
pub(crate) mod show;
pub(crate) mod state;
mod work;

use std::{collections::HashMap, time::Duration};

use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use tidemill_cli_common::{
    connect::{self, failed},
    error::CliError,
    global::Global,
    output,
    progress::plural,
    stored_name::VirtualHost,
    table::Output,
};
use tidemill_client::{Client, Queues, Settlement, v1};
use tidemill_types::{Settings, units::parse_duration};

pub use self::work::{WorkArgs, run as work};
use self::{
    numbers::total,
    settings::{CreateArgs, SettingsArgs},
};
use crate::{
    confirm::Confirm,
    newly_stopped::StoppedBefore,
    no_effect::{self, Config},
    stats::{QueueListArgs, View},
};

/// The commands that make one request.
#[derive(Debug, Subcommand)]
pub enum Request {
    /// Create a queue, with a topic of the same name unless --topic is given.
    Create(CreateArgs),
    /// Change a queue's settings. On a terminal, this asks before a change that can remove messages or the queue.
    Alter {
        /// Queue name.
        name: String,
        /// The settings to change.
        #[command(flatten)]
        settings: SettingsArgs,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// List queues with their message counts.
    List(QueueListArgs),
    /// Show a queue's settings and message counts.
    Describe {
        /// Queue name.
        name: String,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Print messages with their positions, without leasing them.
    Peek(peek::PeekArgs),
    /// Lease messages and print them with their receipts.
    Receive(receive::ReceiveArgs),
    /// Acknowledge messages, which removes them from the queue.
    Ack(Receipts),
    /// Give messages back, so that they are delivered again.
    Release {
        /// The queue and its deliveries.
        #[command(flatten)]
        receipts: Receipts,
        /// How long the messages stay invisible. [default: the queue's backoff]
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        delay: Option<Duration>,
        /// Why the work failed, which is kept for the dead letter. [default: none]
        #[arg(long, value_name = "TEXT")]
        error: Option<String>,
    },
    /// Make dead letters of leased messages at once.
    Reject {
        /// The queue and its deliveries.
        #[command(flatten)]
        receipts: Receipts,
        /// Why the messages cannot be processed, which is kept for the dead letter. [default: none]
        #[arg(long, value_name = "TEXT")]
        error: Option<String>,
    },
    /// Extend the leases of messages.
    Extend {
        /// The queue and its deliveries.
        #[command(flatten)]
        receipts: Receipts,
        /// The leases end this long from now. [default: the queue's lease duration]
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        lease: Option<Duration>,
    },
    /// Remove all messages from a queue. On a terminal, this asks for confirmation.
    Purge {
        /// The queue.
        #[command(flatten)]
        queue: Confirmed,
        /// Which of its messages.
        #[command(flatten)]
        part: Part,
    },
    /// Move messages from a dead-letter queue back to the queues that gave them up, or with --group to a consumer group.
    Redrive {
        /// Name of the dead-letter queue.
        name: String,
        /// Move them to this queue instead. [default: each message's origin]
        #[arg(long, value_name = "QUEUE")]
        to: Option<String>,
        /// Move only the dead letters of this consumer group, to the ends of their original partitions. No other reader gets them.
        /// [default: the dead letters of queues]
        #[arg(long, value_name = "GROUP", conflicts_with_all = ["to", "message"], value_parser = NonEmptyStringValueParser::new())]
        group: Option<String>,
        /// Maximum number of messages to move. [default: all]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        max: Option<u64>,
        /// Move only the message at this position, as `queue peek` prints it. Up to 1000, comma-separated or repeated. [default: all]
        #[arg(long, value_name = "POSITION", conflicts_with = "max", value_delimiter = ',')]
        message: Vec<String>,
        /// Which of its messages.
        #[command(flatten)]
        part: Part,
    },
    /// Make dead letters of chosen messages at once, even if a worker holds them.
    DeadLetter {
        /// Queue name.
        name: String,
        /// Up to 1000 positions, as `queue describe` and `queue peek` print them.
        #[arg(required = true, value_name = "POSITION", value_delimiter = ',')]
        position: Vec<String>,
    },
    /// Remove chosen messages from a queue. On a terminal, this asks for confirmation.
    DeleteMessages(chosen::DeleteMessagesArgs),
    /// Stop delivering messages through every protocol. The queue still accepts them.
    Pause {
        /// Queue name.
        name: String,
    },
    /// Continue the deliveries of a paused queue.
    Resume {
        /// Queue name.
        name: String,
    },
    /// Delete a queue, and its topic if that was created with it. On a terminal, this asks for confirmation.
    Delete(Confirmed),
}

/// Deliveries of one queue.
#[derive(Debug, Args)]
pub struct Receipts {
    /// Queue name.
    name: String,
    /// Receipts, as `queue receive` prints them.
    #[arg(required = true, value_name = "RECEIPT", value_delimiter = ',')]
    receipt: Vec<String>,
}

/// Chooses between a queue's messages and its own dead letters.
#[derive(Clone, Copy, Debug, Args)]
pub struct Part {
    /// Use the dead letters that the queue keeps itself, instead of its messages.
    #[arg(long)]
    dead_letters: bool,
}

impl Part {
    fn of(self, queues: &Queues) -> Queues {
        if self.dead_letters { queues.own_dead_letters() } else { queues.clone() }
    }
}

/// A queue that loses its messages.
#[derive(Debug, Args)]
pub struct Confirmed {
    /// Queue name.
    name: String,
    #[command(flatten)]
    confirm: Confirm,
}

impl Request {
    /// The names of the queues that must exist. `describe` tries a declared name itself.
    fn names(&mut self) -> Vec<&mut String> {
        match self {
            Self::Create(_) | Self::List(_) | Self::Describe { .. } => Vec::new(),
            Self::Alter { name, .. }
            | Self::Pause { name }
            | Self::Resume { name }
            | Self::DeadLetter { name, .. } => vec![name],
            Self::Peek(args) => vec![&mut args.name],
            Self::Receive(args) => vec![&mut args.name],
            Self::DeleteMessages(args) => vec![&mut args.name],
            Self::Ack(receipts)
            | Self::Release { receipts, .. }
            | Self::Reject { receipts, .. }
            | Self::Extend { receipts, .. } => vec![&mut receipts.name],
            Self::Purge { queue, .. } | Self::Delete(queue) => vec![&mut queue.name],
            Self::Redrive { name, to, .. } => std::iter::once(name).chain(to.as_mut()).collect(),
        }
    }
}

async fn execute(client: Client, host: &VirtualHost, mut request: Request) -> Result<(), CliError> {
    for name in request.names() {
        *name = host.queue(&client, name.as_str()).await;
    }
    let queues = client.queues();
    match request {
        Request::Create(args) => {
            host.refuse("queue create", "begin the name with")?;
            let (form, request) = (args.output, args.request()?);
            let stopped = StoppedBefore::read(&client).await;
            let queue = queues.create(request.clone()).await?;
            stopped.warn_of_new(&client).await;
            warn_of_unused(&client, &request.settings, &queue).await;
            output::warn(no_effect::without_bucket(&client, &Config::new(&request.topic_config)).await);
            show::definition(form, &queue)
        }
        Request::Alter { name, settings, confirm, output } => {
            let changes = settings.within(host).pairs();
            if changes.is_empty() {
                return Err(CliError::usage("queue alter", "no change was given")
                    .help("`tidemill queue alter --help` lists the settings"));
            }
            confirm_losses(&client, &name, &changes, confirm).await?;
            let stopped = StoppedBefore::read(&client).await;
            let queue = queues.alter(&name, changes.clone()).await?;
            stopped.warn_of_new(&client).await;
            warn_of_unused(&client, &changes, &queue).await;
            show::definition(output, &queue)
        }
        Request::List(args) => match args.view() {
            View::Plain(form) => show::list(&queues, host, form).await,
            View::Statistics(statistics) => {
                host.refuse("a list with statistics", "use --search")?;
                Box::pin(statistics.print(&client)).await
            }
        },
        Request::Describe { name, output } => show::describe(&queues, &host.scoped(&name), output).await,
        Request::Peek(args) => peek::run(&args.part.of(&queues), args).await,
        Request::Receive(args) => receive::run(&queues, args).await,
        Request::Ack(receipts) => receipts.settle(&client, Settlement::Acknowledge).await,
        Request::Release { receipts, delay, error } => {
            receipts.settle(&client, Settlement::Release { delay, error: error.unwrap_or_default() }).await
        }
        Request::Reject { receipts, error } => {
            receipts.settle(&client, Settlement::Reject { error: error.unwrap_or_default() }).await
        }
        Request::Extend { receipts, lease } => receipts.settle(&client, Settlement::Extend(lease)).await,
        Request::Purge { queue, part } => {
            if part.dead_letters {
                queue
                    .confirm
                    .ask(format!("this purges the dead letters that queue {} keeps", queue.name))
                    .await?;
            } else {
                queue.confirm(&client, "purges").await?;
            }
            let purged = part.of(&queues).purge(&queue.name).await?;
            output::print(&format!("queue {}: {} purged\n", queue.name, plural(purged, "message")))
        }
        Request::Redrive { name, to, message, part, .. } if !message.is_empty() => {
            chosen::redrive(&part.of(&queues), &name, message, to.as_deref()).await
        }
        Request::Redrive { name, group: Some(group), max, part, .. } => {
            redrive::to_group(&part.of(&queues), &name, &group, max).await
        }
        Request::Redrive { name, to, max, part, .. } => {
            redrive::run(&part.of(&queues), &name, to.as_deref(), max).await
        }
        Request::DeleteMessages(args) => chosen::delete(&args.part.of(&queues), args).await,
        Request::DeadLetter { name, position } => chosen::give_up(&queues, &name, position).await,
        Request::Pause { name } => {
            queues.pause(&name).await?;
            output::print(&format!("queue {name} paused\n"))
        }
        Request::Resume { name } => {
            queues.resume(&name).await?;
            output::print(&format!("queue {name} resumed\n"))
        }
        Request::Delete(queue) => {
            queue.confirm(&client, "deletes").await?;
            queues.delete(&queue.name).await?;
            output::print(&format!("queue {} deleted\n", queue.name))
        }
    }
}

/// A queue that a command is about to change.
async fn look_up(queues: &Queues, name: &str) -> Result<v1::Queue, CliError> {
    queues.describe(name).await.map_err(|e| connect::lookup_failed(&e, "manage:queue"))
}

/// For a command that has found nothing among the queue's messages. The hint is left out if the queue cannot be described.
async fn mention_own_letters(queues: &Queues, name: &str) {
    if !queues.uses_dead_letters()
        && let Ok(v1::Queue { own_dead_letters: count @ 1.., .. }) = queues.describe(name).await
    {
        output::note(&format!(
            "the queue keeps {}; add --dead-letters for those",
            plural(count, "dead letter")
        ));
    }
}

async fn warn_of_unused(client: &Client, given: &HashMap<String, String>, queue: &v1::Queue) {
    let (given, all) = (Config::new(given), Config::new(&queue.settings));
    output::warn(no_effect::of_queue(&given, &all));
    output::warn(no_effect::of_deduplication(&given, &all, queue.fifo));
    output::warn(no_effect::without_exchange(client, &given).await);
}

/// Asks before a change that can remove messages or the queue.
async fn confirm_losses(
    client: &Client,
    name: &str,
    changes: &HashMap<String, String>,
    confirm: Confirm,
) -> Result<(), CliError> {
    if !confirm.is_needed() {
        return Ok(());
    }
    let queue = look_up(&client.queues(), name).await?;
    let mut after: Settings = queue.settings.iter().collect();
    for (key, value) in changes {
        after.set(key, Some(value.clone()).filter(|value| !value.is_empty()));
    }
    let named: Vec<&str> = changes.keys().map(String::as_str).collect();
    let mut consequences: Vec<String> = losses::of(&queue, &after).into_iter().collect();
    if let Some(release) = losses::of_release(&queue, &after, &named)
        && losses::is_held(client, name).await?
    {
        consequences.push(release);
    }
    consequences.extend(losses::of_route(client, &queue, &after).await?);
    consequences.extend(losses::of_first_reader(client, &queue, &after).await?);
    if consequences.is_empty() { Ok(()) } else { confirm.ask(consequences.join("; ")).await }
}

impl Receipts {
    async fn settle(self, client: &Client, settlement: Settlement) -> Result<(), CliError> {
        let total = self.receipt.len();
        let refused = client.queues().settle_all(&self.name, self.receipt, settlement).await?;
        let Some((_, first)) = refused.first() else { return Ok(()) };
        if total == 1 {
            return Err(failed(first));
        }
        let problems: Vec<_> =
            refused.iter().map(|(i, e)| format!("receipt {} of {total}: {e}", i + 1)).collect();
        Err(failed(first).list(&problems).help("the receipts that are not listed were accepted"))
    }
}

impl Confirmed {
    async fn confirm(&self, client: &Client, verb: &str) -> Result<(), CliError> {
        if !self.confirm.is_needed() {
            return Ok(());
        }
        let queue = look_up(&client.queues(), &self.name).await?;
        let messages = plural(total(&queue.counts.unwrap_or_default()), "message");
        let letters = match queue.own_dead_letters {
            count @ 1.. if verb == "deletes" => format!(" and {}", plural(count, "dead letter")),
            _ => String::new(),
        };
        self.confirm.ask(format!("this {verb} queue {}, which holds {messages}{letters}", self.name)).await
    }
}

/// Runs a command that makes one request.
pub fn run(global: &Global, host: &VirtualHost, request: Request) -> Result<(), CliError> {
    // The commands with which somebody looks for a group's dead letters.
    let maybe_topic = match &request {
        Request::Peek(peek::PeekArgs { name, .. })
        | Request::Describe { name, .. }
        | Request::Redrive { name, .. } => Some(name.clone()),
        _ => None,
    };
    connect::run(global, |client| async move {
        match (Box::pin(execute(client.clone(), host, request)).await, maybe_topic) {
            (Err(error), Some(name)) => Err(Box::pin(on_topic::explain(&client, &name, error)).await),
            (result, _) => result,
        }
    })
}
