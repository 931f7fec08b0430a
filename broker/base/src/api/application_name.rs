//! The names that applications have declared for queues and exchanges.

use tidemill_proto::v1;
use tidemill_routing::{namespace_prefix, scoped_name};
use tidemill_types::Settings;

/// The name that an application has declared, for a queue or an exchange that is stored under another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplicationName {
    /// The name within its virtual host.
    pub name: String,
    /// `None` for the default virtual host.
    pub virtual_host: Option<String>,
}

impl ApplicationName {
    /// The setting with the declared name, if the stored name is sanitised.
    pub const NAME_KEY: &'static str = tidemill_routing::policy::NAME_KEY;
    /// The setting with the virtual host, unless that is the default one.
    pub const VIRTUAL_HOST_KEY: &'static str = tidemill_routing::policy::VIRTUAL_HOST_KEY;

    /// Reads it from the settings of the object `stored`. Users can change those, so a name counts only if it leads to `stored`.
    #[must_use]
    pub fn of(stored: &str, settings: &Settings) -> Option<Self> {
        let virtual_host = settings.get(Self::VIRTUAL_HOST_KEY);
        let namespace = virtual_host.unwrap_or_default();
        let name =
            settings.get(Self::NAME_KEY).or_else(|| stored.strip_prefix(&namespace_prefix(namespace)))?;
        (name != stored && scoped_name(namespace, name) == stored)
            .then(|| Self { name: name.to_owned(), virtual_host: virtual_host.map(str::to_owned) })
    }
}

impl From<ApplicationName> for v1::DeclaredName {
    fn from(declared: ApplicationName) -> Self {
        Self { name: declared.name, virtual_host: declared.virtual_host.unwrap_or_default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(stored: &str, settings: &[(&str, &str)]) -> Option<(String, Option<String>)> {
        ApplicationName::of(stored, &settings.iter().copied().collect()).map(|d| (d.name, d.virtual_host))
    }

    #[test]
    fn a_declared_name_must_lead_to_the_stored_one() {
        let (name, shop) = (("amqp.name", "Orders:Paid"), ("amqp.vhost", "shop"));
        assert_eq!(declared(&scoped_name("", name.1), &[name]), Some((name.1.into(), None)));
        assert_eq!(
            declared(&scoped_name("shop", name.1), &[name, shop]),
            Some((name.1.into(), Some("shop".into())))
        );
        assert_eq!(declared("shop--jobs", &[shop]), Some(("jobs".into(), Some("shop".into()))));
        assert_eq!(declared("jobs", &[]), None);
        assert_eq!(declared("jobs", &[name]), None);
        assert_eq!(declared("jobs", &[shop]), None);
    }
}
