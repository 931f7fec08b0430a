//! Who has to authenticate.

use serde::{Deserialize, Serialize};

/// Who has to authenticate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AuthMode {
    /// Nobody. Every caller has full access.
    #[default]
    Off,
    /// Callers with TLS. Callers in plain text have full access, except to users.
    Optional,
    /// Everybody, over TLS.
    Required,
}
