//! `get --watch`: prints objects again when they change.

use std::{collections::BTreeMap, time::Duration};

use tidemill_cli_common::{
    error::CliError,
    output,
    table::{self, Output},
};
use tidemill_client::Client;

use super::{get, kind::Selector};

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn watch(
    client: &Client,
    selector: Selector,
    names: &[String],
    namespace: &str,
    form: Output,
) -> Result<(), CliError> {
    let mut known = BTreeMap::new();
    for round in 0u64.. {
        let (heads, wide_heads, mut rows) = get::listing(client, selector, names, namespace, form).await?;
        let now: BTreeMap<_, _> =
            rows.iter().map(|row| (row.name.clone(), (row.columns.clone(), row.wide.clone()))).collect();
        for gone in known.keys().filter(|name| !now.contains_key(*name)) {
            output::note(&format!("{gone} deleted"));
        }
        rows.retain(|row| known.get(&row.name) != now.get(&row.name));
        if round == 0 || !rows.is_empty() {
            table::print(form, heads, wide_heads, rows)?;
            table::hide_headers();
        }
        known = now;
        tokio::time::sleep(INTERVAL).await;
    }
    Ok(())
}
