//! `spec.bindings`: the bindings that lead to the queue, topic or exchange of an object.
#![allow(unreachable_pub, reason = "the derive of the schema makes copies of the types")]

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidemill_types::{
    GroupName, TopicName,
    exchange::{
        Binding, Destination, ExchangeName, HeaderCondition, HeaderFilter, HeaderTest, InvalidRouting,
        ValueTest,
    },
};

use crate::{
    ConsumerGroup, Exchange, Topic,
    group::{GroupMode, HeaderMatch},
    topic::Violation,
};

/// Selects messages of an exchange.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct BindingSpec {
    /// The exchange that the messages come from, by its name in the Cluster.
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[a-zA-Z0-9._-]+$"), length(min = 1, max = 249)))]
    pub exchange: String,
    /// The routing key for a direct exchange, or a pattern such as `orders.*.eu` for a topic exchange. Dots separate words; `*` matches
    /// one word and `#` any number. For a consistent-hash exchange: the weight, such as "1".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(max = 255)))]
    pub key: Option<String>,
    /// For a headers exchange: the values that headers must have, by header name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// Whether All of `headers` must match, which is the default, or Any of them.
    #[serde(rename = "match", default, skip_serializing_if = "Option::is_none")]
    pub match_: Option<HeaderMatch>,
}

impl BindingSpec {
    /// The binding to `destination`.
    ///
    /// # Errors
    /// The first field that is not allowed.
    pub fn to_binding(&self, destination: &Destination) -> Result<Binding, InvalidRouting> {
        if self.match_.is_some() && self.headers.is_empty() {
            return Err(InvalidRouting { field: "match", allowed: "absent without headers".to_owned() });
        }
        let conditions =
            self.headers.iter().map(|(name, value)| HeaderCondition::equals(name, value.as_bytes()));
        let binding = Binding {
            key: self.key.clone().unwrap_or_default(),
            filter: HeaderFilter {
                any: self.match_ == Some(HeaderMatch::Any),
                conditions: conditions.collect(),
            },
            ..Binding::new(ExchangeName::new(&self.exchange)?, destination.clone())
        };
        binding.check()?;
        Ok(binding)
    }

    /// The spec of a binding, or `None` if a spec cannot express its filter.
    #[must_use]
    pub fn of(binding: &Binding) -> Option<Self> {
        let pair = |condition: &HeaderCondition| match &condition.tests[..] {
            [HeaderTest::Is(ValueTest::Equals(value))] => {
                Some((condition.header.clone(), String::from_utf8(value.clone()).ok()?))
            }
            _ => None,
        };
        Some(Self {
            exchange: binding.source.to_string(),
            key: Some(binding.key.clone()).filter(|key| !key.is_empty()),
            headers: binding.filter.conditions.iter().map(pair).collect::<Option<_>>()?,
            match_: binding.filter.any.then_some(HeaderMatch::Any),
        })
    }
}

/// The bindings that an object asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredBindings {
    /// The object's queue, topic or exchange.
    pub destination: Destination,
    /// The bindings to it. There may be none.
    pub bindings: BTreeSet<Binding>,
}

fn desired(destination: Option<Destination>, specs: &[BindingSpec]) -> Option<DesiredBindings> {
    let destination = destination?;
    let bindings = specs.iter().map(|spec| spec.to_binding(&destination).ok()).collect::<Option<_>>()?;
    Some(DesiredBindings { destination, bindings })
}

/// The first entry that is not allowed. An invalid destination is reported with its own field instead.
pub(crate) fn violation(destination: Option<Destination>, specs: &[BindingSpec]) -> Option<Violation> {
    let destination = destination?;
    specs.iter().enumerate().find_map(|(index, spec)| {
        let error = spec.to_binding(&destination).err()?;
        let field = if error.field.starts_with("filter") { "headers" } else { error.field };
        Some(Violation::new(&format!("spec.bindings[{index}].{field}"), format!("must be {}", error.allowed)))
    })
}

impl Topic {
    /// Where its bindings lead, unless its name is invalid.
    #[must_use]
    pub fn destination(&self) -> Option<Destination> {
        TopicName::new(self.topic_name()).ok().map(Destination::Topic)
    }

    /// Its bindings, unless the spec is invalid.
    #[must_use]
    pub fn desired_bindings(&self) -> Option<DesiredBindings> {
        desired(self.destination(), &self.spec.bindings)
    }
}

impl ConsumerGroup {
    /// Where its bindings lead, if it is a queue with a valid name.
    #[must_use]
    pub fn destination(&self) -> Option<Destination> {
        let name = GroupName::new(self.group_name()).ok();
        name.filter(|_| self.spec.mode != GroupMode::Stream).map(Destination::Queue)
    }

    /// Its bindings, if it is a queue with a valid spec.
    #[must_use]
    pub fn desired_bindings(&self) -> Option<DesiredBindings> {
        desired(self.destination(), &self.spec.bindings)
    }
}

impl Exchange {
    /// Where its bindings lead, unless its name is invalid.
    #[must_use]
    pub fn destination(&self) -> Option<Destination> {
        ExchangeName::new(self.exchange_name()).ok().map(Destination::Exchange)
    }

    /// Its bindings, unless the spec is invalid.
    #[must_use]
    pub fn desired_bindings(&self) -> Option<DesiredBindings> {
        desired(self.destination(), &self.spec.bindings)
    }
}
