//! The types and arguments of `exchange.declare`.

use tidemill_amqp_wire::{Exception, Table, Value, methods::ExchangeDeclare};
use tidemill_broker_core::api::{
    exchanges::{
        ExchangeConfig, ExchangeKind, ExchangeName, ExchangeRecord, HASH_HEADER, ON_REFUSAL, skips_refusals,
    },
    queue_keys::DECLARED_DURABLE,
};

use super::{
    Arguments,
    hash::{self, kind_named, type_name},
    ignored,
};
use crate::{
    VirtualHost,
    exceptions::{inequivalent, precondition_failed},
};

const ALTERNATE: &str = "alternate-exchange";
/// The exchange type of RabbitMQ's delayed message plugin.
const DELAYED: &str = "x-delayed-message";
/// How such an exchange routes.
const DELAYED_TYPE: &str = "x-delayed-type";
const DELAY_HEADER: &str = "x-delay";
/// With `skip` instead of `fail`, a destination that refuses a message does not cause a nack.
pub(crate) const ON_REFUSAL_ARGUMENT: &str = "x-on-refusal";
/// The setting with the client's name of the alternate exchange.
const ALTERNATE_KEY: &str = "amqp.alternate";
/// The setting that marks an alternate which an imported policy has set. Declarations do not repeat such an alternate.
pub(crate) const POLICY_ALTERNATE_KEY: &str = "amqp.alternate.policy";

/// The exchanges that every virtual host has, besides the default one. They are stored at their first use.
pub(crate) const BUILT_IN_EXCHANGES: [(&str, ExchangeKind); 5] = [
    ("amq.direct", ExchangeKind::Direct),
    ("amq.fanout", ExchangeKind::Fanout),
    ("amq.topic", ExchangeKind::Topic),
    ("amq.headers", ExchangeKind::Headers),
    ("amq.match", ExchangeKind::Headers),
];

/// The declaration of `name`, if that is one of the [`BUILT_IN_EXCHANGES`].
pub(crate) fn built_in_exchange(name: &str) -> Option<ExchangeDeclare> {
    let (_, kind) = BUILT_IN_EXCHANGES.iter().find(|(built_in, _)| *built_in == name)?;
    let (exchange, kind) = (name.to_owned(), kind.as_str().to_owned());
    Some(ExchangeDeclare { exchange, kind, durable: true, ..ExchangeDeclare::default() })
}

fn is_ignored(name: &str, value: &Value) -> bool {
    match name {
        ALTERNATE => value.as_str() == Some(""),
        ON_REFUSAL_ARGUMENT => value.as_str() == Some("fail"),
        _ => name != DELAYED_TYPE && !hash::HASH_ARGUMENTS.contains(&name),
    }
}

/// What `exchange.declare` asks the core for.
///
/// # Errors
/// The type is not supported, or an argument is invalid.
pub(crate) fn exchange_config(
    vhost: &VirtualHost,
    method: &ExchangeDeclare,
) -> Result<ExchangeConfig, Exception> {
    let label = &vhost.label("exchange", &method.exchange);
    let (arguments, is_delayed) = (Arguments { table: &method.arguments, label }, method.kind == DELAYED);
    let kind = if is_delayed {
        let kind = arguments.text(DELAYED_TYPE)?.and_then(kind_named);
        kind.ok_or_else(|| {
            arguments.invalid(DELAYED_TYPE, "one of direct, fanout, topic, headers, x-consistent-hash")
        })?
    } else {
        kind_named(&method.kind).ok_or_else(|| {
            let allowed = format!("one of direct, fanout, topic, headers, x-consistent-hash, {DELAYED}");
            precondition_failed(format!("unknown exchange type '{}': expected {allowed}", method.kind))
        })?
    };
    let alternate = arguments.text(ALTERNATE)?.filter(|name| !name.is_empty());
    let mut settings = vhost.settings_for(&method.exchange);
    ignored::store(&method.arguments, is_ignored, &mut settings);
    settings.set(DECLARED_DURABLE, Some(method.durable.to_string()));
    settings.set(ON_REFUSAL, arguments.one_of(ON_REFUSAL_ARGUMENT, &["fail", "skip"])?.map(str::to_owned));
    settings.set(HASH_HEADER, hash::hashed_header(kind, arguments)?);
    settings.set(ALTERNATE_KEY, alternate.map(str::to_owned));
    let alternate = alternate.map(|name| ExchangeName::new(&vhost.exchange(name))).transpose();
    Ok(ExchangeConfig {
        kind,
        alternate: alternate.map_err(|error| arguments.invalid(ALTERNATE, &error.allowed))?,
        delay_header: is_delayed.then(|| DELAY_HEADER.to_owned()),
        internal: method.internal,
        auto_delete: method.auto_delete,
        settings,
    })
}

/// Whether another protocol has given an exchange a delay header that AMQP cannot declare.
pub(crate) fn has_own_delay_header(config: &ExchangeConfig) -> bool {
    config.delay_header.as_deref().is_some_and(|header| header != DELAY_HEADER)
}

/// The virtual host of an exchange, and the method that declares it.
pub(crate) fn declared_exchange(exchange: &ExchangeRecord) -> (VirtualHost, ExchangeDeclare) {
    let (name, config) = (exchange.name.as_str(), &exchange.config);
    let (vhost, mut arguments) = (VirtualHost::of(name, &config.settings), Table::default());
    if exchange.claim.is_none() && config.settings.get(DECLARED_DURABLE).is_some() {
        // Clients go on repeating the alternate that they have declared after an administrator has changed it.
        if let Some(declared) = config.settings.get(ALTERNATE_KEY) {
            arguments.insert(ALTERNATE, declared.into());
        }
    } else if let Some(alternate) = &config.alternate
        && config.settings.get(POLICY_ALTERNATE_KEY).is_none()
    {
        let declared = || config.settings.get(ALTERNATE_KEY).map(str::to_owned);
        arguments.insert(ALTERNATE, vhost.client_name_with(alternate.as_str(), &declared).as_str().into());
    }
    if skips_refusals(config) {
        arguments.insert(ON_REFUSAL_ARGUMENT, "skip".into());
    }
    hash::add_argument(config, &mut arguments);
    let is_delayed = config.delay_header.is_some();
    if is_delayed {
        arguments.insert(DELAYED_TYPE, type_name(config.kind).into());
    }
    let method = ExchangeDeclare {
        exchange: vhost.client_name(name, &config.settings),
        kind: if is_delayed { DELAYED } else { type_name(config.kind) }.to_owned(),
        durable: config.settings.parse(DECLARED_DURABLE).unwrap_or(true),
        auto_delete: config.auto_delete,
        internal: config.internal,
        arguments: ignored::restore(&config.settings, is_ignored, arguments),
        ..ExchangeDeclare::default()
    };
    (vhost, method)
}

/// Compares a declaration with that of the exchange that exists.
///
/// # Errors
/// The first field or argument that differs, with both values.
pub(crate) fn compare_exchanges(
    vhost: &VirtualHost,
    received: &ExchangeDeclare,
    current: &ExchangeDeclare,
) -> Result<(), Exception> {
    // A declaration without this argument matches either value.
    let compares_refusals = received.arguments.get(ON_REFUSAL_ARGUMENT).is_some();
    let fields = |method: &ExchangeDeclare| {
        let argument =
            |name: &str| method.arguments.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
        [
            ("type", Some(method.kind.clone())),
            ("durable", Some(method.durable.to_string())),
            ("auto_delete", Some(method.auto_delete.to_string())),
            ("internal", Some(method.internal.to_string())),
            (ALTERNATE, argument(ALTERNATE).map(str::to_owned)),
            (DELAYED_TYPE, argument(DELAYED_TYPE).filter(|_| method.kind == DELAYED).map(str::to_owned)),
            (
                ON_REFUSAL_ARGUMENT,
                compares_refusals.then(|| argument(ON_REFUSAL_ARGUMENT).unwrap_or("fail").to_owned()),
            ),
        ]
    };
    let mut pairs = fields(received).into_iter().zip(fields(current));
    let Some(((field, new), (_, old))) = pairs.find(|(new, old)| new != old) else { return Ok(()) };
    Err(inequivalent(field, &vhost.label("exchange", &received.exchange), new.as_deref(), old.as_deref()))
}

#[cfg(test)]
mod tests {
    use tidemill_types::Version;

    use super::*;

    #[test]
    fn a_stored_exchange_gives_back_its_declaration() {
        let vhost = VirtualHost::new("shop");
        let method = ExchangeDeclare {
            exchange: "Orders:Paid".to_owned(),
            kind: DELAYED.to_owned(),
            internal: true,
            arguments: Table::default()
                .with(ALTERNATE, "Orders:Other")
                .with(ON_REFUSAL_ARGUMENT, "skip")
                .with(DELAYED_TYPE, "topic"),
            ..ExchangeDeclare::default()
        };
        let config = exchange_config(&vhost, &method).unwrap();
        assert_eq!((config.kind, config.delay_header.as_deref()), (ExchangeKind::Topic, Some("x-delay")));
        let name = ExchangeName::new(&vhost.exchange(&method.exchange)).unwrap();
        let record = ExchangeRecord { name, version: Version(1), config, claim: None, created_ms: 0 };
        assert_eq!(declared_exchange(&record), (vhost, method));
    }

    #[test]
    fn a_difference_is_reported_with_both_values() {
        let (vhost, current) = (VirtualHost::new("/"), built_in_exchange("amq.topic").unwrap());
        assert_eq!(compare_exchanges(&vhost, &current, &current), Ok(()));
        let received =
            ExchangeDeclare { arguments: Table::default().with(ALTERNATE, "a"), ..current.clone() };
        assert_eq!(
            compare_exchanges(&vhost, &received, &current).unwrap_err().text,
            "inequivalent arg 'alternate-exchange' for exchange 'amq.topic' in vhost '/': received 'a' but current is none"
        );
    }
}
