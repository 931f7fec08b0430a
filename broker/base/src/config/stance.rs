//! Whom a configuration lets in without credentials.

use tidemill_types::meta::Stance;

use super::{AuthMode, BrokerConfig, ConfigError};

impl BrokerConfig {
    pub(crate) fn stance(&self) -> Stance {
        let listeners = [
            Some(self.listen),
            self.kafka_listen,
            self.kafka_external_listen,
            self.sqs_listen,
            self.amqp_listen,
            self.amqp_management_listen,
            self.schema_registry_listen,
            self.console_listen,
        ];
        if self.auth == AuthMode::Required {
            Stance::Secure
        } else if self.insecure {
            Stance::Insecure
        } else if listeners.iter().flatten().all(|address| address.ip().to_canonical().is_loopback()) {
            Stance::Loopback
        } else {
            Stance::Exposed
        }
    }
}

pub(super) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    if config.insecure && config.auth == AuthMode::Required {
        return Err(ConfigError { key: "insecure", why: "it contradicts --auth required".to_owned() });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_listener_beyond_loopback_exposes_the_broker() {
        let local = BrokerConfig { listen: "127.0.0.1:1".parse().unwrap(), ..BrokerConfig::default() };
        assert_eq!(local.stance(), Stance::Loopback);
        let anywhere = Some("[::]:2".parse().unwrap());
        let kafka = BrokerConfig { kafka_listen: anywhere, auth: AuthMode::Optional, ..local.clone() };
        assert_eq!(kafka.stance(), Stance::Exposed);
        assert_eq!(BrokerConfig { console_listen: anywhere, ..local.clone() }.stance(), Stance::Exposed);
        assert_eq!(BrokerConfig { insecure: true, ..kafka }.stance(), Stance::Insecure);
        assert!(check(&BrokerConfig { insecure: true, auth: AuthMode::Required, ..local }).is_err());
    }
}
