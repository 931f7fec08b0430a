//! Finds the stored name of a queue or an exchange that an AMQP application declared.

use clap::Args;
use tidemill_client::{Client, ErrorCode};
use tidemill_routing::{is_in_root_namespace, namespace_prefix, scoped_name};
use tidemill_types::{GroupName, TopicName};

use crate::error::CliError;

/// `--vhost`.
#[derive(Clone, Debug, Args)]
pub struct VirtualHost {
    /// Find queues and exchanges by the names that AMQP applications declared in this virtual host. [default: stored names, and those declared in /]
    #[arg(long, global = true, value_name = "NAME")]
    vhost: Option<String>,
}

impl VirtualHost {
    fn namespace(&self) -> Option<&str> {
        self.vhost.as_deref().map(|name| if name == "/" { "" } else { name })
    }

    /// The stored name in the virtual host, or `name` itself without the flag.
    #[must_use]
    pub fn scoped(&self, name: &str) -> String {
        self.namespace().map_or_else(|| name.to_owned(), |namespace| scoped_name(namespace, name))
    }

    /// The stored name of an existing exchange or topic. An empty name stands for none.
    #[must_use]
    pub fn exchange(&self, name: &str) -> String {
        match self.namespace() {
            Some(namespace) if !name.is_empty() => scoped_name(namespace, name),
            _ => mapped(name),
        }
    }

    /// The stored name of an existing queue.
    pub async fn queue(&self, client: &Client, name: &str) -> String {
        match self.namespace() {
            Some(namespace) => scoped_name(namespace, name),
            None => of_queue(client, name).await,
        }
    }

    /// Whether a list shows the object with this stored name.
    #[must_use]
    pub fn contains(&self, stored: &str) -> bool {
        match self.namespace() {
            None => true,
            Some("") => is_in_root_namespace(stored),
            Some(namespace) => stored.starts_with(&namespace_prefix(namespace)),
        }
    }

    /// Fails if the flag is given to a `command` that cannot use it. `remedy` is followed by the prefix of the stored names.
    pub fn refuse(&self, command: &str, remedy: &str) -> Result<(), CliError> {
        let Some(namespace) = self.namespace() else { return Ok(()) };
        let help = match namespace_prefix(namespace).as_str() {
            "" => "leave it out".to_owned(),
            prefix => format!("{remedy} {prefix}"),
        };
        Err(CliError::usage("--vhost", format!("{command} does not support it")).help(help))
    }
}

/// The name under which a declared `name` is stored. An empty name and a valid topic name stand for themselves.
fn mapped(name: &str) -> String {
    if name.is_empty() || TopicName::new(name).is_ok() { name.to_owned() } else { scoped_name("", name) }
}

/// The stored name of an existing queue, without `--vhost`.
///
/// A queue that reads other topics can have any group name, so a name such as `a:b` can be stored or declared. Only such a name
/// is looked up, and the stored one wins. If neither is found, the command's own request reports the error.
async fn of_queue(client: &Client, name: &str) -> String {
    let stored = mapped(name);
    if stored == name || GroupName::new(name).is_err() {
        return stored;
    }
    let queues = client.queues();
    let code = queues.describe(name).await.err().and_then(|e| e.code);
    let is_absent = matches!(code, Some(ErrorCode::UnknownQueue | ErrorCode::PermissionDenied));
    if is_absent && queues.describe(&stored).await.is_ok() { stored } else { name.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_virtual_host_has_its_own_names() {
        let host = |name: &str| VirtualHost { vhost: Some(name.to_owned()) };
        assert_eq!(["jobs", ""].map(|name| host("shop").exchange(name)), ["shop--jobs", ""]);
        assert_eq!(host("/").exchange("jobs"), "jobs");
        assert_eq!(["shop", "/", "sho"].map(|name| host(name).contains("shop--jobs")), [true, false, false]);
    }

    #[test]
    fn only_invalid_names_are_mapped() {
        for name in ["", "jobs", "shop--jobs", "__internal"] {
            assert_eq!(mapped(name), name);
        }
        for name in ["a:b", "two words"] {
            let stored = mapped(name);
            assert_eq!(stored, scoped_name("", name));
            assert_eq!(mapped(&stored), stored);
        }
    }
}
