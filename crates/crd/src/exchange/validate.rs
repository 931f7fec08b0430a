//! The rules of the definition once more (rule 13), for the operator and for clusters without Kubernetes.

use tidemill_types::exchange::{ExchangeName, MAX_KEY_LEN};

use super::{Exchange, ExchangeType};
use crate::{binding, topic::Violation};

/// Everything that is wrong with an Exchange.
#[must_use]
pub fn validate(exchange: &Exchange) -> Vec<Violation> {
    let spec = &exchange.spec;
    let mut out = Vec::new();
    let names = [
        ("spec.exchangeName", Some(exchange.exchange_name())),
        ("spec.alternate", spec.alternate.as_deref()),
    ];
    for (field, name) in names {
        if name.is_some_and(|name| ExchangeName::new(name).is_err()) {
            out.push(Violation::new(field, format!("must be {}", ExchangeName::ALLOWED)));
        }
    }
    for (field, name) in [("spec.delayHeader", &spec.delay_header), ("spec.hashHeader", &spec.hash_header)] {
        if name.as_ref().is_some_and(|name| !(1..=MAX_KEY_LEN).contains(&name.len())) {
            out.push(Violation::new(field, format!("must be 1 to {MAX_KEY_LEN} bytes")));
        }
    }
    if spec.hash_header.is_some() && spec.type_ != ExchangeType::ConsistentHash {
        out.push(Violation::new("spec.hashHeader", "requires the type ConsistentHash".to_owned()));
    }
    out.extend(binding::violation(exchange.destination(), &spec.bindings));
    out
}
