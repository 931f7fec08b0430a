//! The advertised addresses of the Kafka listeners in a broker's configuration.

use std::{collections::BTreeMap, net::SocketAddr};

use tidemill_types::Endpoint;

use crate::{
    access::ListenerName,
    config::{BrokerConfig, ConfigError, parse_endpoint},
};

impl BrokerConfig {
    /// The address that clients are given for each enabled listener.
    pub fn listener_addresses(&self) -> Result<BTreeMap<String, Endpoint>, ConfigError> {
        let mut addresses = BTreeMap::new();
        for (listener, key, listen, advertise) in [
            (ListenerName::ADVERTISED, "kafka-advertise", self.kafka_listen, &self.kafka_advertise),
            (
                ListenerName::ADVERTISED_EXTERNAL,
                "kafka-external-advertise",
                self.kafka_external_listen,
                &self.kafka_external_advertise,
            ),
        ] {
            let address = advertised(&self.name, listen, advertise.as_deref())
                .map_err(|why| ConfigError { key, why })?;
            addresses.extend(listen.and(address).map(|address| (listener.0.to_owned(), address)));
        }
        Ok(addresses)
    }
}

/// The suffix `+id` adds the ordinal that ends the broker's name to the port, so that all pods can share one template.
fn advertised(
    name: &str,
    listen: Option<SocketAddr>,
    advertise: Option<&str>,
) -> Result<Option<Endpoint>, String> {
    let Some(text) = advertise else {
        return match listen {
            Some(at) if at.ip().is_unspecified() => {
                Err(format!("required, because clients cannot connect to the listen address {at}"))
            }
            _ => Ok(listen.map(|at| Endpoint { host: at.ip().to_string(), port: at.port() })),
        };
    };
    let base = text.strip_suffix("+id");
    let endpoint = parse_endpoint(base.unwrap_or(text))
        .filter(|endpoint| endpoint.host.len() <= crate::limits::MAX_NAME);
    let mut endpoint = endpoint.ok_or_else(|| format!("{text:?} is not host:port or host:port+id"))?;
    if base.is_some() {
        let ordinal = name.rsplit_once('-').and_then(|(_, digits)| digits.parse().ok());
        endpoint.port = ordinal
            .and_then(|ordinal| endpoint.port.checked_add(ordinal))
            .ok_or("+id needs a name that ends in a number, such as broker-0, and a port of at most 65535")?;
    }
    Ok(Some(endpoint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_the_listen_address_or_the_advertised_one() {
        let port = |name, listen: &str, advertise| {
            advertised(name, listen.parse().ok(), advertise).map(|e| e.map(|e| e.port))
        };
        assert_eq!(port("b-2", "127.0.0.1:9092", None), Ok(Some(9092)));
        assert_eq!(port("b-2", "0.0.0.0:9092", Some("node:31000+id")), Ok(Some(31002)));
        assert!(port("b-2", "0.0.0.0:9092", None).is_err());
        assert!(port("b", "0.0.0.0:9092", Some("node:31000+id")).is_err());
        assert!(port("b-2", "0.0.0.0:9092", Some("node:65535+id")).is_err());
    }
}
