//! The names that AMQP applications have declared for queues and exchanges that are stored under other names.

use serde_json::{Value, json};
use tidemill_cli_common::{connect::failed, error::CliError, table::Row};
use tidemill_client::{ClientError, v1};
use tidemill_routing::{namespace_prefix, scoped_name};

const HEAD: &str = "DECLARED-AS";

pub(crate) struct DeclaredName {
    name: String,
    virtual_host: Option<String>,
}

impl From<&v1::DeclaredName> for DeclaredName {
    fn from(declared: &v1::DeclaredName) -> Self {
        let virtual_host = Some(declared.virtual_host.clone()).filter(|host| !host.is_empty());
        Self { name: declared.name.clone(), virtual_host }
    }
}

impl DeclaredName {
    /// Reads it from the settings of the object `stored`. Users can change those, so a name counts only if it leads to `stored`.
    pub(crate) fn of<'a>(stored: &str, setting: impl Fn(&str) -> Option<&'a String>) -> Option<Self> {
        let virtual_host = setting("amqp.vhost").cloned();
        let namespace = virtual_host.as_deref().unwrap_or_default();
        let name = match setting("amqp.name") {
            Some(name) => name.clone(),
            None => stored.strip_prefix(&namespace_prefix(namespace))?.to_owned(),
        };
        let is_valid = name != stored && scoped_name(namespace, &name) == stored;
        is_valid.then_some(Self { name, virtual_host })
    }

    pub(crate) fn text(&self) -> String {
        match &self.virtual_host {
            Some(host) => format!("{} (virtual host {host})", self.name),
            None => self.name.clone(),
        }
    }

    /// Whether the name contains `search`, which is in lower case.
    pub(crate) fn contains(&self, search: &str) -> bool {
        self.name.to_lowercase().contains(search)
    }

    pub(crate) fn add_to(&self, object: &mut Value) {
        object["declaredName"] = json!(self.name);
        object["virtualHost"] = json!(self.virtual_host.as_deref().unwrap_or("/"));
    }
}

/// Adds a column with the declared names, if any row has one.
pub(crate) fn with_column<'a>(
    heads: &[&'a str],
    rows: impl Iterator<Item = Row>,
    names: impl Iterator<Item = Option<DeclaredName>>,
) -> (Vec<&'a str>, Vec<Row>) {
    let names: Vec<Option<DeclaredName>> = names.collect();
    let (mut heads, mut rows): (_, Vec<Row>) = (heads.to_vec(), rows.collect());
    if names.iter().any(Option::is_some) {
        heads.push(HEAD);
        for (row, name) in rows.iter_mut().zip(names) {
            row.columns.push(name.as_ref().map_or_else(|| "-".to_owned(), DeclaredName::text));
            if let Some(name) = name {
                name.add_to(&mut row.json);
            }
        }
    }
    (heads, rows)
}

/// The stored name to try after a lookup of `name` has failed, in case an application declared it in the default virtual host.
pub(crate) fn alternative(name: &str) -> Option<String> {
    Some(scoped_name("", name)).filter(|stored| stored != name)
}

/// Looks up an object by its stored or its declared name. If there is none, the error's help names the virtual hosts in which
/// that name is declared.
pub(crate) async fn find<T>(
    name: &str,
    describe: impl AsyncFn(&str) -> Result<T, ClientError>,
    list: impl Future<Output = Result<Vec<T>, ClientError>>,
    declared: fn(&T) -> Option<DeclaredName>,
) -> Result<T, CliError> {
    let error = match describe(name).await {
        Err(error) if error.code.is_some_and(|code| !code.retryable()) => error,
        described => return described.map_err(|e| failed(&e)),
    };
    if let Some(stored) = alternative(name)
        && let Ok(object) = describe(&stored).await
    {
        return Ok(object);
    }
    // The list only improves the help of an error.
    let all = list.await.unwrap_or_default();
    Err(not_found(name, &error, all.iter().filter_map(declared)))
}

fn not_found(name: &str, error: &ClientError, others: impl Iterator<Item = DeclaredName>) -> CliError {
    let hosts: Vec<String> =
        others.filter(|other| other.name == name).filter_map(|other| other.virtual_host).collect();
    match hosts.first() {
        Some(first) => failed(error)
            .help(format!("this name is declared in virtual host {}; add --vhost {first}", hosts.join(", "))),
        None => failed(error),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn text(stored: &str, key: &str, value: &str) -> Option<String> {
        let settings = BTreeMap::from([(key.to_owned(), value.to_owned())]);
        DeclaredName::of(stored, |key| settings.get(key)).map(|declared| declared.text())
    }

    #[test]
    fn a_declared_name_must_lead_to_the_stored_one() {
        assert_eq!(text(&scoped_name("", "A:b"), "amqp.name", "A:b").as_deref(), Some("A:b"));
        assert_eq!(text("shop--jobs", "amqp.vhost", "shop").as_deref(), Some("jobs (virtual host shop)"));
        assert_eq!(text("jobs", "amqp.name", "A:b"), None);
        assert_eq!(text("jobs", "other", "x"), None);
    }
}
