//! Finds the stored name of a queue or an exchange that an AMQP application declared in the default virtual host.

use std::convert::Infallible;

use tidemill_client::{Client, ErrorCode};
use tidemill_routing::scoped_name;
use tidemill_types::{GroupName, TopicName};

/// The name under which a declared `name` is stored. An empty name and a valid topic name stand for themselves.
fn mapped(name: &str) -> String {
    if name.is_empty() || TopicName::new(name).is_ok() { name.to_owned() } else { scoped_name("", name) }
}

/// The value of an argument that names an existing exchange.
pub fn of_exchange(name: &str) -> Result<String, Infallible> {
    Ok(mapped(name))
}

/// The stored name of an existing queue.
///
/// A queue that reads other topics can have any group name, so a name such as `a:b` can be stored or declared. Only such a name
/// is looked up, and the stored one wins. If neither is found, the command's own request reports the error.
pub async fn of_queue(client: &Client, name: &str) -> String {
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
