//! The key `auth-passwords-without-tls`.

use super::{AuthMode, BrokerConfig, ConfigError};

impl BrokerConfig {
    /// The listeners that `auth-passwords-without-tls` can name.
    pub const PASSWORD_LISTENERS: [&str; 5] =
        ["kafka", "kafka-external", "amqp", "amqp-management", "schema-registry"];
}

pub(super) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    let (named, allowed) = (&config.auth_passwords_without_tls, BrokerConfig::PASSWORD_LISTENERS);
    let why = match named.iter().find(|name| !allowed.contains(&name.as_str())) {
        Some(name) => format!("{name:?} is not one of {}", allowed.join(", ")),
        None if !named.is_empty() && config.auth == AuthMode::Off => {
            "it needs --auth optional or required".to_owned()
        }
        None => return Ok(()),
    };
    Err(ConfigError { key: "auth-passwords-without-tls", why })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_needs_authentication_and_a_listener_with_passwords() {
        let check = |auth, name: &str| {
            let auth_passwords_without_tls = vec![name.to_owned()];
            check(&BrokerConfig { auth, auth_passwords_without_tls, ..BrokerConfig::default() })
                .map_err(|e| e.why)
        };
        assert_eq!(check(AuthMode::Optional, "amqp"), Ok(()));
        assert!(check(AuthMode::Required, "grpc").unwrap_err().contains("is not one of kafka,"));
        assert!(check(AuthMode::Off, "amqp").unwrap_err().contains("needs --auth"));
    }
}
