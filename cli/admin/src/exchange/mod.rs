//! `tidemill exchange`.

mod bind;
mod route;
pub(crate) mod show;

use clap::Subcommand;
use tidemill_cli_common::{
    connect, error::CliError, global::Global, output, stored_name::VirtualHost, table::Output,
};
use tidemill_client::{Client, v1};
use tidemill_crd::exchange::OnRefusal;
use tidemill_routing::ON_REFUSAL;
use tidemill_types::exchange::HASH_HEADER;

use self::bind::{BindingArgs, DestinationArgs};
use crate::{confirm::Confirm, newly_stopped::StoppedBefore};

/// The commands that manage exchanges.
#[derive(Debug, Subcommand)]
pub enum Request {
    /// Create an exchange. This succeeds if it already exists with the same configuration.
    Create {
        /// Exchange name: 1 to 249 characters of a-z, A-Z, 0-9, '.', '_' and '-'.
        name: String,
        /// Which bindings get a message: those with its key, all, those whose pattern matches its key, those whose headers match, or one
        /// that a hash of its key chooses.
        #[arg(long = "type", value_name = "TYPE", default_value = "direct", value_parser = ["direct", "fanout", "topic", "headers", "consistent-hash"])]
        kind: String,
        /// The exchange that gets the messages which match no binding. [default: none]
        #[arg(long, value_name = "EXCHANGE")]
        alternate: Option<String>,
        /// Delay each message by the milliseconds in this header, such as x-delay. [default: none]
        #[arg(long, value_name = "NAME")]
        delay_header: Option<String>,
        /// For a consistent-hash exchange: hash this header instead of the routing key. [default: none]
        #[arg(long, value_name = "NAME")]
        hash_header: Option<String>,
        /// Accept only dead letters, and messages from other exchanges.
        #[arg(long)]
        internal: bool,
        /// Delete the exchange when its last binding is removed.
        #[arg(long)]
        auto_delete: bool,
        /// When a destination refuses a message, for example because it is full: fail the publish, or skip that destination. [default: fail]
        #[arg(long, value_name = "ACTION", value_parser = ["fail", "skip"])]
        on_refusal: Option<String>,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Change an exchange's options.
    Alter {
        /// Exchange name.
        name: String,
        /// The exchange that gets the messages which match no binding. An empty value removes it. [default: unchanged]
        #[arg(long, value_name = "EXCHANGE")]
        alternate: Option<String>,
        /// Delay each message by the milliseconds in this header. An empty value removes it. [default: unchanged]
        #[arg(long, value_name = "NAME")]
        delay_header: Option<String>,
        /// For a consistent-hash exchange: hash this header instead of the routing key. An empty value removes it. [default: unchanged]
        #[arg(long, value_name = "NAME")]
        hash_header: Option<String>,
        /// Whether to accept only dead letters, and messages from other exchanges. [default: unchanged]
        #[arg(long, value_name = "BOOL")]
        internal: Option<bool>,
        /// When a destination refuses a message, for example because it is full: fail the publish, or skip that destination. [default: unchanged]
        #[arg(long, value_name = "ACTION", value_parser = ["fail", "skip"])]
        on_refusal: Option<String>,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// List exchanges.
    List {
        /// Show only the exchanges whose stored or declared name contains this text, in any case. [default: all]
        #[arg(long, value_name = "TEXT")]
        search: Option<String>,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Show an exchange's options and its bindings.
    Describe {
        /// Exchange name.
        name: String,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Route an exchange's messages to a queue, a topic or another exchange.
    Bind(BindingArgs),
    /// Remove the binding with this destination, key and headers.
    Unbind {
        /// The binding.
        #[command(flatten)]
        binding: BindingArgs,
        /// Remove every binding from the exchange to the destination. On a terminal, this asks for confirmation.
        #[arg(long, conflicts_with_all = ["key", "headers", "any"])]
        all: bool,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
    },
    /// List bindings, optionally those of one exchange or to one destination.
    Bindings {
        /// Exchange name. Without it, the bindings of all exchanges are listed.
        name: Option<String>,
        /// Where they lead.
        #[command(flatten)]
        to: DestinationArgs,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Show where a message would go, without publishing it.
    Route(route::RouteArgs),
    /// Delete an exchange and its bindings. On a terminal, this asks for confirmation.
    Delete {
        /// Exchange name.
        name: String,
        /// Fail if the exchange has bindings.
        #[arg(long)]
        if_unused: bool,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
    },
}

impl Request {
    /// The names of the exchanges that it refers to. `describe` tries a declared name itself.
    fn exchanges(&mut self) -> Vec<&mut String> {
        let names = match self {
            Self::List { .. } | Self::Describe { .. } => [None, None],
            Self::Create { alternate, .. } => [None, alternate.as_mut()],
            Self::Alter { name, alternate, .. } => [Some(name), alternate.as_mut()],
            Self::Delete { name, .. } => [Some(name), None],
            Self::Bind(binding) | Self::Unbind { binding, .. } => {
                [Some(&mut binding.name), binding.to.exchange.as_mut()]
            }
            Self::Bindings { name, to, .. } => [name.as_mut(), to.exchange.as_mut()],
            Self::Route(args) => [Some(&mut args.name), None],
        };
        names.into_iter().flatten().collect()
    }

    /// The queue that it names as a destination.
    fn queue(&mut self) -> Option<&mut String> {
        match self {
            Self::Bind(binding) | Self::Unbind { binding, .. } => binding.to.queue.as_mut(),
            Self::Bindings { to, .. } => to.queue.as_mut(),
            _ => None,
        }
    }
}

async fn execute(client: Client, host: &VirtualHost, mut request: Request) -> Result<(), CliError> {
    for name in request.exchanges() {
        *name = host.exchange(name);
    }
    if let Some(name) = request.queue() {
        *name = host.queue(&client, name.as_str()).await;
    }
    let exchanges = client.exchanges();
    match request {
        Request::Create {
            name,
            kind,
            alternate,
            delay_header,
            hash_header,
            internal,
            auto_delete,
            on_refusal,
            output,
        } => {
            host.refuse("exchange create", "begin the name with")?;
            let (alternate, delay_header) = (alternate.unwrap_or_default(), delay_header.unwrap_or_default());
            let config = v1::ExchangeConfig {
                kind,
                alternate,
                delay_header,
                internal,
                auto_delete,
                settings: [(ON_REFUSAL, on_refusal), (HASH_HEADER, hash_header)]
                    .into_iter()
                    .filter_map(|(key, value)| Some((key.to_owned(), value?)))
                    .collect(),
            };
            let stopped = StoppedBefore::read(&client).await;
            let created = exchanges.create(&name, config).await?;
            stopped.warn_of_new(&client).await;
            if !created.created {
                output::note(&format!("note: exchange {name} already exists"));
            }
            show::definition(output, &created.exchange.unwrap_or_default())
        }
        Request::Alter { name, alternate, delay_header, hash_header, internal, on_refusal, output } => {
            if alternate.is_none()
                && delay_header.is_none()
                && hash_header.is_none()
                && internal.is_none()
                && on_refusal.is_none()
            {
                return Err(CliError::usage("exchange alter", "no change was given")
                    .help("`tidemill exchange alter --help` lists the options"));
            }
            let stored = exchanges.describe(&name).await?;
            let mut config = stored.config.unwrap_or_default();
            config.alternate = alternate.unwrap_or(config.alternate);
            config.delay_header = delay_header.unwrap_or(config.delay_header);
            config.internal = internal.unwrap_or(config.internal);
            if let Some(name) = hash_header {
                config.settings.remove(HASH_HEADER);
                config.settings.extend((!name.is_empty()).then(|| (HASH_HEADER.to_owned(), name)));
            }
            if let Some(action) = on_refusal {
                if action == "skip" { OnRefusal::Skip } else { OnRefusal::Fail }.store(&mut config);
            }
            let (config, version) = (Some(config), Some(stored.version));
            let request =
                v1::ApplyExchangeRequest { name: name.clone(), config, version, ..Default::default() };
            let stopped = StoppedBefore::read(&client).await;
            exchanges.apply(request).await?;
            stopped.warn_of_new(&client).await;
            show::definition(output, &exchanges.describe(&name).await?)
        }
        Request::List { search, output } => {
            let mut all = exchanges.list().await?;
            all.retain(|exchange| host.contains(&exchange.name));
            show::list(output, all, search.as_deref())
        }
        Request::Describe { name, output } => {
            show::describe(&exchanges, output, &show::find(&exchanges, &host.scoped(&name)).await?).await
        }
        Request::Bind(binding) => bind::bind(&client, binding).await,
        Request::Unbind { binding, all, confirm } => bind::unbind(&exchanges, binding, all, confirm).await,
        Request::Bindings { name, to, output } => {
            let mut found =
                show::fetch_bindings(&exchanges, name.unwrap_or_default(), to.destination()).await?;
            found.retain(|listed| host.contains(listed.0.source.as_str()));
            show::bindings(output, &found)
        }
        Request::Route(args) => route::run(&exchanges, args).await,
        Request::Delete { name, if_unused, confirm } => {
            let bindings = exchanges.describe(&name).await?.bindings;
            confirm.ask(format!("this deletes exchange {name}, which has {bindings} bindings")).await?;
            let request =
                v1::DeleteExchangeRequest { name: name.clone(), if_unused, claim_uid: String::new() };
            exchanges.delete(request).await?;
            output::print(&format!("exchange {name} deleted\n"))
        }
    }
}

/// Runs a command that manages exchanges.
pub fn run(global: &Global, host: &VirtualHost, request: Request) -> Result<(), CliError> {
    connect::run(global, |client| Box::pin(execute(client, host, request)))
}
