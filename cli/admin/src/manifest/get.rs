//! `get`.

use tidemill_cli_common::{
    error::CliError,
    table::{Listing, Output, Row},
};
use tidemill_client::{Client, v1};

use super::{
    bindings, exchanges, groups,
    kind::{Kind, Selector},
    mirrors, observe, schemas, show,
};

/// The topics that are named, or all.
pub(super) async fn topics(
    client: &Client,
    kind: Kind,
    names: &[String],
    namespace: &str,
) -> Result<Vec<v1::TopicState>, CliError> {
    let all = observe::all(client).await?;
    if names.is_empty() {
        return Ok(all);
    }
    let find = |name: &String| {
        all.iter()
            .find(|t| show::is_named(t, namespace, name))
            .cloned()
            .ok_or_else(|| show::not_found(kind, name))
    };
    names.iter().map(find).collect()
}

pub(super) async fn listing(
    client: &Client,
    selector: Selector,
    names: &[String],
    namespace: &str,
    form: Output,
) -> Result<Listing, CliError> {
    let (heads, wide_heads, mut rows) = match selector.kind {
        Kind::ConsumerGroup => groups::listing(client, selector, names, namespace).await?,
        Kind::Exchange => exchanges::listing(client, names, namespace).await?,
        Kind::Mirror => Box::pin(mirrors::listing(client, names)).await?,
        Kind::Schema => Box::pin(schemas::export::listing(client, names, namespace, form)).await?,
        _ => topic_listing(client, names, namespace).await?,
    };
    if matches!(form, Output::Json | Output::Yaml) {
        bindings::export(client, selector.kind, &mut rows).await?;
    }
    Ok((heads, wide_heads, rows))
}

async fn topic_listing(client: &Client, names: &[String], namespace: &str) -> Result<Listing, CliError> {
    let found = topics(client, Kind::Topic, names, namespace).await?;
    let defaults =
        observe::named(client, found.iter().take(1).map(|t| t.name.clone()).collect()).await?.defaults();
    let rows = found.iter().map(|topic| row(topic, &defaults)).collect();
    Ok((
        &["NAME", "READY", "REASON", "PARTITIONS", "COPIES"],
        &["TOPIC", "CLAIMED-BY", "PURGE-AT", "CONFIG"],
        rows,
    ))
}

fn row(t: &v1::TopicState, defaults: &std::collections::BTreeMap<String, String>) -> Row {
    let (ready, reason) = show::ready(t);
    let name = show::object_name(t);
    let mut config: Vec<String> =
        t.config.iter().filter(|(_, v)| !v.is_empty()).map(|(k, v)| format!("{k}={v}")).collect();
    config.sort();
    let key = |k: &str| t.config.get(k).cloned().unwrap_or_default();
    Row {
        name: format!("{}/{name}", Kind::Topic.full()),
        columns: vec![
            name,
            ready.to_owned(),
            reason.to_owned(),
            t.partitions.to_string(),
            format!("{}/{}", key("copies"), key("ackQuorum")),
        ],
        wide: vec![
            t.name.clone(),
            t.claim.as_ref().map_or_else(|| "-".to_owned(), |c| c.owner.clone()),
            t.tombstone.as_ref().map_or_else(|| "-".to_owned(), |t| show::time(t.purge_at_ms)),
            config.join(","),
        ],
        json: show::manifest(t, defaults),
    }
}
