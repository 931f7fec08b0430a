//! Conversions between the messages of the Exchanges service and the types of `tidemill-types`.

use std::collections::HashMap;

use tidemill_types::{
    Claim, GroupName, Settings, TopicName,
    exchange::{
        Binding, Destination, ExchangeConfig, ExchangeKind, ExchangeName, HeaderCondition, HeaderFilter,
        HeaderTest, InvalidRouting, NumberLimit, ValueTest,
    },
};

use crate::v1::{self, header_test, value_test};

fn invalid(field: &'static str, allowed: &str) -> InvalidRouting {
    InvalidRouting { field, allowed: allowed.to_owned() }
}

fn map(settings: &Settings) -> HashMap<String, String> {
    settings.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// The name of an exchange in `field`.
///
/// # Errors
/// It is not a valid name.
pub fn name(field: &'static str, text: &str) -> Result<ExchangeName, InvalidRouting> {
    ExchangeName::new(text).map_err(|error| InvalidRouting { field, ..error })
}

/// The configuration in a message.
///
/// # Errors
/// An unknown kind, or an invalid alternate.
pub fn config(message: v1::ExchangeConfig) -> Result<ExchangeConfig, InvalidRouting> {
    let kind = match message.kind.as_str() {
        "" => ExchangeKind::Direct,
        text => ExchangeKind::parse(text)
            .ok_or_else(|| invalid("kind", "direct, fanout, topic, headers or consistent-hash"))?,
    };
    let alternate = match message.alternate.as_str() {
        "" => None,
        text => Some(name("alternate", text)?),
    };
    Ok(ExchangeConfig {
        kind,
        alternate,
        delay_header: Some(message.delay_header).filter(|header| !header.is_empty()),
        internal: message.internal,
        auto_delete: message.auto_delete,
        settings: message.settings.into_iter().collect(),
    })
}

/// The destination in a message.
///
/// # Errors
/// An unknown kind, or a name that is not valid for it.
pub fn destination(message: &v1::Destination) -> Result<Destination, InvalidRouting> {
    let text = message.name.as_str();
    let found = match message.kind.as_str() {
        "queue" => GroupName::new(text).ok().map(Destination::Queue),
        "topic" => TopicName::new(text).ok().map(Destination::Topic),
        "exchange" => ExchangeName::new(text).ok().map(Destination::Exchange),
        _ => return Err(invalid("destination.kind", "queue, topic or exchange")),
    };
    found.ok_or_else(|| invalid("destination.name", ExchangeName::ALLOWED))
}

/// The binding in a message. Its limits are not checked.
///
/// # Errors
/// An invalid name, or a test that is not set.
pub fn binding(message: v1::Binding) -> Result<Binding, InvalidRouting> {
    let filter = message.filter.unwrap_or_default();
    let conditions = filter.conditions.into_iter().map(condition).collect::<Result<_, _>>()?;
    Ok(Binding {
        source: name("source", &message.source)?,
        destination: destination(&message.destination.unwrap_or_default())?,
        key: message.key,
        filter: HeaderFilter { any: filter.any, conditions },
        arguments: message.arguments.into_iter().collect(),
    })
}

fn condition(message: v1::HeaderCondition) -> Result<HeaderCondition, InvalidRouting> {
    let tests = message.tests.into_iter().map(test_of_header).collect::<Result<_, _>>()?;
    Ok(HeaderCondition { header: message.header, tests })
}

fn test_of_header(message: v1::HeaderTest) -> Result<HeaderTest, InvalidRouting> {
    Ok(match message.test.ok_or_else(|| invalid("filter.tests", "exists, matches or none_of"))? {
        header_test::Test::Exists(true) => HeaderTest::Exists,
        header_test::Test::Exists(false) => HeaderTest::Absent,
        header_test::Test::Matches(test) => HeaderTest::Is(test_of_value(test)?),
        header_test::Test::NoneOf(list) => {
            HeaderTest::IsNoneOf(list.tests.into_iter().map(test_of_value).collect::<Result<_, _>>()?)
        }
    })
}

fn test_of_value(message: v1::ValueTest) -> Result<ValueTest, InvalidRouting> {
    let limit = |limit: v1::NumberLimit| NumberLimit { value: limit.value, inclusive: limit.inclusive };
    Ok(match message.test.ok_or_else(|| invalid("filter.tests", "equal_to, prefix, suffix or number"))? {
        value_test::Test::EqualTo(bytes) => ValueTest::Equals(bytes),
        value_test::Test::Prefix(text) => ValueTest::Prefix(text),
        value_test::Test::Suffix(text) => ValueTest::Suffix(text),
        value_test::Test::Number(range) => {
            ValueTest::Number { min: range.min.map(limit), max: range.max.map(limit) }
        }
    })
}

impl TryFrom<v1::Binding> for Binding {
    type Error = InvalidRouting;

    fn try_from(message: v1::Binding) -> Result<Self, InvalidRouting> {
        binding(message)
    }
}

impl From<&Claim> for v1::RoutingClaim {
    fn from(claim: &Claim) -> Self {
        Self { uid: claim.uid.clone(), owner: claim.owner.clone() }
    }
}

impl From<&ExchangeConfig> for v1::ExchangeConfig {
    fn from(config: &ExchangeConfig) -> Self {
        Self {
            kind: config.kind.as_str().to_owned(),
            alternate: config.alternate.as_ref().map(ToString::to_string).unwrap_or_default(),
            delay_header: config.delay_header.clone().unwrap_or_default(),
            internal: config.internal,
            auto_delete: config.auto_delete,
            settings: map(&config.settings),
        }
    }
}

impl From<&Destination> for v1::Destination {
    fn from(destination: &Destination) -> Self {
        Self { kind: destination.kind().to_owned(), name: destination.name().to_owned() }
    }
}

impl From<&Binding> for v1::Binding {
    fn from(binding: &Binding) -> Self {
        let condition = |condition: &HeaderCondition| v1::HeaderCondition {
            header: condition.header.clone(),
            tests: condition.tests.iter().map(v1::HeaderTest::from).collect(),
        };
        let filter = (binding.filter != HeaderFilter::default()).then(|| v1::HeaderFilter {
            any: binding.filter.any,
            conditions: binding.filter.conditions.iter().map(condition).collect(),
        });
        Self {
            source: binding.source.to_string(),
            destination: Some(v1::Destination::from(&binding.destination)),
            key: binding.key.clone(),
            filter,
            arguments: map(&binding.arguments),
        }
    }
}

impl From<&HeaderTest> for v1::HeaderTest {
    fn from(test: &HeaderTest) -> Self {
        let test = match test {
            HeaderTest::Exists => header_test::Test::Exists(true),
            HeaderTest::Absent => header_test::Test::Exists(false),
            HeaderTest::Is(test) => header_test::Test::Matches(test.into()),
            HeaderTest::IsNoneOf(tests) => header_test::Test::NoneOf(v1::ValueTests {
                tests: tests.iter().map(v1::ValueTest::from).collect(),
            }),
        };
        Self { test: Some(test) }
    }
}

impl From<&ValueTest> for v1::ValueTest {
    fn from(test: &ValueTest) -> Self {
        let limit =
            |limit: &NumberLimit| v1::NumberLimit { value: limit.value.clone(), inclusive: limit.inclusive };
        let test = match test {
            ValueTest::Equals(bytes) => value_test::Test::EqualTo(bytes.clone()),
            ValueTest::Prefix(text) => value_test::Test::Prefix(text.clone()),
            ValueTest::Suffix(text) => value_test::Test::Suffix(text.clone()),
            ValueTest::Number { min, max } => value_test::Test::Number(v1::NumberRange {
                min: min.as_ref().map(limit),
                max: max.as_ref().map(limit),
            }),
        };
        Self { test: Some(test) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binding_keeps_every_field() {
        let min = Some(NumberLimit { value: "1.5".to_owned(), inclusive: true });
        let values = vec![ValueTest::Prefix("a".to_owned()), ValueTest::Suffix("z".to_owned())];
        let tests = vec![
            HeaderTest::Exists,
            HeaderTest::Absent,
            HeaderTest::Is(ValueTest::Number { min, max: None }),
            HeaderTest::IsNoneOf(values),
        ];
        let conditions =
            vec![HeaderCondition::equals("a", b"\xff"), HeaderCondition { header: "b".to_owned(), tests }];
        let original = Binding {
            source: ExchangeName::new("orders").unwrap(),
            destination: Destination::Queue(GroupName::new("jobs").unwrap()),
            key: "eu.#".to_owned(),
            filter: HeaderFilter { any: true, conditions },
            arguments: [("note", "kept")].into_iter().collect(),
        };
        assert_eq!(binding(v1::Binding::from(&original)), Ok(original));
    }

    #[test]
    fn an_error_names_the_field() {
        let to = |kind: &str, name: &str| v1::Binding {
            source: "orders".to_owned(),
            destination: Some(v1::Destination { kind: kind.to_owned(), name: name.to_owned() }),
            ..v1::Binding::default()
        };
        let bad = [v1::Binding::default(), to("stream", "a"), to("topic", "a b")];
        assert_eq!(
            bad.map(|message| binding(message).unwrap_err().field),
            ["source", "destination.kind", "destination.name"]
        );
    }
}
