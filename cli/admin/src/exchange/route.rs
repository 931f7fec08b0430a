//! `tidemill exchange route`.

use clap::Args;
use serde_json::{Value, json};
use tidemill_cli_common::{
    error::CliError,
    output,
    table::{self, Output},
    values::{self, joined_pairs, key_value},
};
use tidemill_client::{Exchanges, v1};
use tidemill_types::{exchange::Binding, units::format_millis};

use super::show::{binding_json, decoded};

/// `tidemill exchange route`.
#[derive(Debug, Args)]
pub struct RouteArgs {
    /// Exchange name.
    pub(super) name: String,
    /// The message's routing key.
    key: Option<String>,
    /// A header of the message. Repeatable. [default: none]
    #[arg(long = "header", value_name = "KEY=VALUE", value_parser = key_value)]
    headers: Vec<(String, String)>,
    /// Output format. `wide` also shows what each exchange does.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
}

/// What one exchange does, as lines of text and as JSON.
fn step(step: v1::RouteStep) -> Result<(String, Value), CliError> {
    let matched: Vec<Binding> = step.matched.into_iter().map(decoded).collect::<Result<_, _>>()?;
    let alternate = Some(step.alternate).filter(|name| !name.is_empty());
    let text = match &alternate {
        Some(alternate) => format!("exchange {} -> its alternate {alternate}\n", step.exchange),
        None if matched.is_empty() => format!("exchange {}: no binding matches\n", step.exchange),
        None => matched.iter().map(|binding| format!("{binding}\n")).collect(),
    };
    let matched: Vec<Value> = matched.iter().map(binding_json).collect();
    Ok((text, json!({"exchange": step.exchange, "matched": matched, "alternate": alternate})))
}

pub(super) async fn run(exchanges: &Exchanges, args: RouteArgs) -> Result<(), CliError> {
    output::warn(joined_pairs("--header", &args.headers));
    let request = v1::ExplainRouteRequest {
        exchange: args.name,
        routing_key: args.key.unwrap_or_default(),
        headers: values::headers(&args.headers),
    };
    let explained = exchanges.explain(request).await?;
    let (mut names, mut rows, mut routes) = (String::new(), Vec::new(), Vec::new());
    for route in explained.routes {
        let binding = decoded(route.binding.unwrap_or_default())?;
        let delay = if route.delay_ms > 0 { format_millis(route.delay_ms) } else { "-".to_owned() };
        names.push_str(&format!("{}/{}\n", binding.destination.kind(), binding.destination.name()));
        rows.push(vec![
            binding.destination.to_string(),
            binding.source.to_string(),
            binding.key.clone(),
            delay,
        ]);
        let mut value = binding_json(&binding);
        value["delayMs"] = json!(route.delay_ms);
        routes.push(value);
    }
    let steps: Vec<(String, Value)> = explained.steps.into_iter().map(step).collect::<Result<_, _>>()?;
    let (lines, steps): (String, Vec<Value>) = steps.into_iter().unzip();
    if explained.truncated {
        output::note("warning: too many bindings match, so some are not shown");
    } else if routes.is_empty() {
        output::note("note: the message would reach no queue or topic that you may see");
    }
    let mut text = table::columns(&["DESTINATION", "FROM", "KEY", "DELAY"], rows);
    match args.output {
        Output::Name => return output::print(&names),
        Output::Wide => text.push_str(&format!("\n{lines}")),
        Output::Table | Output::Json | Output::Yaml => {}
    }
    table::object(args.output, "", &text, &json!({"routes": routes, "steps": steps}))
}
