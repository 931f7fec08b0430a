//! `tidemill exchange bind` and `unbind`.

use clap::Args;
use tidemill_cli_common::{
    error::CliError,
    output,
    values::{joined_pairs, key_value},
};
use tidemill_client::{Client, Exchanges, v1};
use tidemill_types::exchange::{Binding, HeaderCondition, HeaderFilter};

use super::show;
use crate::{confirm::Confirm, newly_stopped::StoppedBefore, no_effect};

/// Where a binding leads.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct DestinationArgs {
    /// The destination is this queue. [default: none]
    #[arg(long, value_name = "NAME")]
    pub(super) queue: Option<String>,
    /// The destination is this topic. [default: none]
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// The destination is this exchange. [default: none]
    #[arg(long, value_name = "NAME")]
    pub(super) exchange: Option<String>,
}

impl DestinationArgs {
    pub(super) fn destination(self) -> Option<v1::Destination> {
        [("queue", self.queue), ("topic", self.topic), ("exchange", self.exchange)]
            .into_iter()
            .find_map(|(kind, name)| Some(v1::Destination { kind: kind.to_owned(), name: name? }))
    }
}

/// A binding.
#[derive(Debug, Args)]
pub struct BindingArgs {
    /// Name of the exchange that the messages come from.
    pub(super) name: String,
    #[command(flatten)]
    pub(super) to: DestinationArgs,
    /// The routing key for a direct exchange, or a pattern such as 'orders.*.eu' for a topic exchange. `*` is one word, `#` any
    /// number of words. For a consistent-hash exchange, a weight such as 1. [default: empty]
    #[arg(long)]
    key: Option<String>,
    /// For a headers exchange: a value that a header must have. Repeatable. [default: none]
    #[arg(long = "header", value_name = "KEY=VALUE", value_parser = key_value)]
    headers: Vec<(String, String)>,
    /// One matching header is enough.
    #[arg(long, requires = "headers")]
    any: bool,
}

impl BindingArgs {
    fn binding(self) -> Result<Binding, CliError> {
        output::warn(joined_pairs("--header", &self.headers));
        let missing = || CliError::usage("a destination is required", "give --queue, --topic or --exchange");
        let message = v1::Binding {
            source: self.name,
            destination: Some(self.to.destination().ok_or_else(missing)?),
            key: self.key.unwrap_or_default(),
            ..v1::Binding::default()
        };
        let binding = Binding::try_from(message).map_err(|e| CliError::usage("binding", e.to_string()))?;
        let conditions =
            self.headers.iter().map(|(name, value)| HeaderCondition::equals(name, value.as_bytes()));
        Ok(Binding {
            filter: in_order(HeaderFilter { any: self.any, conditions: conditions.collect() }),
            ..binding
        })
    }
}

/// The order of conditions has no effect, but would make two bindings distinct.
fn in_order(mut filter: HeaderFilter) -> HeaderFilter {
    filter.conditions.sort();
    filter
}

pub(super) async fn bind(client: &Client, args: BindingArgs) -> Result<(), CliError> {
    let binding = args.binding()?;
    let exchanges = client.exchanges();
    let stopped = StoppedBefore::read(client).await;
    let is_new = exchanges.bind(v1::Binding::from(&binding)).await?;
    stopped.warn_of_new(client).await;
    if !binding.key.is_empty() {
        output::warn(match exchanges.describe(binding.source.as_str()).await {
            Ok(exchange) => no_effect::of_binding(&binding, &exchange.config.unwrap_or_default().kind),
            Err(e) => Some(format!("cannot check whether the key suits the exchange: {e}")),
        });
    }
    output::print(&format!("{}: {binding}\n", if is_new { "bound" } else { "already bound" }))
}

/// It ignores the arguments that other protocols store in a binding, which no flag can express.
pub(super) async fn unbind(
    exchanges: &Exchanges,
    args: BindingArgs,
    all: bool,
    confirm: Confirm,
) -> Result<(), CliError> {
    let wanted = args.binding()?;
    let destination = Some(v1::Destination::from(&wanted.destination));
    let mut found = show::fetch_bindings(exchanges, wanted.source.to_string(), destination).await?;
    found.retain(|(stored, ..)| {
        all || stored.key == wanted.key && in_order(stored.filter.clone()) == wanted.filter
    });
    if found.is_empty() {
        output::note(&format!("note: there is no binding {wanted}"));
    } else if all {
        confirm.ask(format!("this removes {} bindings of exchange {}", found.len(), wanted.source)).await?;
    }
    for (binding, ..) in &found {
        exchanges.unbind(v1::Binding::from(binding)).await?;
        output::print(&format!("unbound: {binding}\n"))?;
    }
    Ok(())
}
