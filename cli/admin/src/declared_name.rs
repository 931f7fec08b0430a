//! The names that AMQP applications have declared for queues and exchanges that are stored under other names.

use serde_json::{Value, json};
use tidemill_client::ClientError;
use tidemill_routing::{namespace_prefix, scoped_name};

/// The head of the column that `-o wide` has if any row has a declared name.
pub(crate) const HEAD: &str = "DECLARED-AS";

pub(crate) struct DeclaredName {
    name: String,
    virtual_host: Option<String>,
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

    pub(crate) fn add_to(&self, object: &mut Value) {
        object["declaredName"] = json!(self.name);
        object["virtualHost"] = json!(self.virtual_host.as_deref().unwrap_or("/"));
    }
}

/// The stored name to try after a lookup of `name` has failed, in case an application declared it in the default virtual host.
pub(crate) fn alternative(name: &str, error: &ClientError) -> Option<String> {
    let is_final = error.code.is_some_and(|code| !code.retryable());
    Some(scoped_name("", name)).filter(|stored| is_final && stored != name)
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
