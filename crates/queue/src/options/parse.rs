//! Parses and validates a queue's settings.

use std::str::FromStr;

use tidemill_types::{
    Settings, TopicName,
    exchange::{ExchangeName, MAX_KEY_LEN},
    give_up::DEFAULT_AFTER_MS,
    hold::RESTORE_HOLD,
    own_letters,
    setting::Values,
};

use super::{MAX_DELAY_MS, Options, Row, keys};
use crate::{Overflow, earlier::EarlierLimits, policy::stored_overrides};

/// The first and the longest backoff of a queue that gives up by time, unless configured.
const DEFAULT_BACKOFF_MS: (u64, u64) = (100, 30_000);
const MAX_TOPICS: usize = 256;

/// A setting that is not allowed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    /// No such key.
    #[error("unknown queue setting {0:?}")]
    UnknownKey(String),
    /// The key does not allow this value.
    #[error("invalid {key} {value:?}: expected {allowed}")]
    Invalid {
        /// The key.
        key: String,
        /// The value, cut at 64 characters.
        value: String,
        /// What the key allows.
        allowed: String,
    },
}

impl Options {
    /// Validates settings before they are stored.
    ///
    /// # Errors
    /// The first key or value that is not allowed.
    pub fn parse(settings: &Settings) -> Result<Self, OptionError> {
        let mut options = Self::default();
        settings.iter().try_for_each(|(key, value)| options.set(key, value))?;
        options.check_dead_letters()?;
        Ok(options.complete(settings))
    }

    /// Reads stored settings. What only a newer version understands keeps its default.
    #[must_use]
    pub fn stored(settings: &Settings) -> Self {
        let mut options = Self::default();
        for (key, value) in settings.iter() {
            if !key.starts_with(keys::INTERNAL_PREFIX) {
                let _understood = options.set(key, value);
            }
        }
        for (key, value) in stored_overrides(settings) {
            if key == keys::MAX_DELIVERIES {
                options.max_deliveries = None;
            }
            let _understood = options.set(key, value);
        }
        options.held = settings.get(RESTORE_HOLD).is_some();
        options.id = settings.parse(keys::ID).unwrap_or(0);
        options.dedup_salt = settings.parse(keys::DEDUP_SALT).unwrap_or(options.id);
        options.earlier = settings.get(keys::EARLIER).map(EarlierLimits::parse).unwrap_or_default();
        options.complete(settings)
    }

    fn check_dead_letters(&self) -> Result<(), OptionError> {
        let refuse = |key: &str, value: &Option<String>, allowed: String| match value {
            Some(value) => Err(Given { key, value, values: Values::Any }.invalid(allowed)),
            None => Ok(()),
        };
        if self.dead_letter_topic.is_some() {
            refuse(
                keys::DEAD_LETTER_EXCHANGE,
                &self.dead_letter_exchange,
                format!("none together with {}", keys::DEAD_LETTER_TOPIC),
            )?;
        }
        if self.dead_letter_exchange.is_none() {
            let allowed = || format!("none without {}", keys::DEAD_LETTER_EXCHANGE);
            refuse(keys::DEAD_LETTER_KEY, &self.dead_letter_key, allowed())?;
            refuse(keys::DEAD_LETTER_NAMESPACE, &self.dead_letter_namespace, allowed())?;
        }
        Ok(())
    }

    fn complete(mut self, settings: &Settings) -> Self {
        if self.dead_letter_exchange.is_some() && settings.get(keys::DEAD_LETTER_EXPIRED).is_none() {
            self.dead_letter_expired = true;
        }
        self.exact_ttl |= self.ttl_ms == Some(0);
        let has = |key: &str| settings.get(key).is_some();
        // AMQP and share groups have defaults of their own. SQS names a count with every dead-letter queue, and rejects nothing.
        let is_foreign = has(keys::DECLARED_DURABLE) || has(keys::SUBSCRIBED);
        self.drops_given_up |= has(keys::SESSION) || (is_foreign && !has(keys::GIVEN_UP));
        self.deletion_protection &= !has(keys::SESSION);
        let is_named = self.dead_letter_topic.is_some()
            || (self.has_dead_letters() && (!is_foreign || has(keys::GIVE_UP_AFTER)));
        let after_ms = self.give_up_after_ms.unwrap_or(DEFAULT_AFTER_MS);
        self.give_up_after_ms = (is_named && self.max_deliveries.is_none()).then_some(after_ms);
        if self.give_up_after_ms.is_some() && !has(keys::BACKOFF) {
            self.backoff_ms = DEFAULT_BACKOFF_MS.0;
            if !has(keys::MAX_BACKOFF) {
                self.max_backoff_ms = DEFAULT_BACKOFF_MS.1;
            }
        }
        let max_ms = if has(keys::MAX_BACKOFF) { self.max_backoff_ms } else { MAX_DELAY_MS };
        self.max_fallback_ms = (!has(keys::BACKOFF) && self.give_up_after_ms.is_none()).then_some(max_ms);
        let is_chosen =
            has(keys::OVERFLOW) || stored_overrides(settings).any(|(key, _)| key == keys::OVERFLOW);
        self.refuses_by_default = has(keys::REFUSES_OVERFLOW);
        if self.refuses_by_default && !is_chosen && (has(keys::MAX_LENGTH) || has(keys::MAX_LENGTH_BYTES)) {
            self.overflow = Overflow::Reject;
        }
        self
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), OptionError> {
        let Some(row) = Row::find(key) else {
            let unknown = || OptionError::UnknownKey(key.chars().take(64).collect());
            return keys::is_opaque(key).then_some(()).ok_or_else(unknown);
        };
        let given = Given { key, value, values: row.setting.values };
        given.values.normalise(value).ok_or_else(|| given.unexpected())?;
        (row.store)(self, &given)
    }
}

/// A value for a key.
pub(super) struct Given<'a> {
    pub(super) key: &'a str,
    pub(super) value: &'a str,
    values: Values,
}

impl Given<'_> {
    pub(super) fn invalid(&self, allowed: impl Into<String>) -> OptionError {
        let (key, value) = (self.key.to_owned(), self.value.chars().take(64).collect());
        OptionError::Invalid { key, value, allowed: allowed.into() }
    }

    fn unexpected(&self) -> OptionError {
        self.invalid(match self.values {
            Values::Boolean => "false or true".to_owned(),
            Values::OneOf([others @ .., last]) => format!("{} or {last}", others.join(", ")),
            values => values.expected(),
        })
    }

    pub(super) fn store<T: FromStr>(&self, option: &mut T) -> Result<(), OptionError> {
        *option = self.value.parse().map_err(|_| self.unexpected())?;
        Ok(())
    }

    pub(super) fn store_some<T: FromStr + Default>(&self, option: &mut Option<T>) -> Result<(), OptionError> {
        let mut value = T::default();
        self.store(&mut value).map(|()| *option = Some(value))
    }

    pub(super) fn overflow(&self) -> Result<Overflow, OptionError> {
        Overflow::from_name(self.value).ok_or_else(|| self.unexpected())
    }

    pub(super) fn topic(&self, name: &str) -> Result<TopicName, OptionError> {
        let name = TopicName::new(name)
            .ok()
            .filter(|name| !name.is_internal() && !own_letters::is_name(name.as_str()));
        name.ok_or_else(|| self.invalid("a topic name that does not begin with two underscores"))
    }

    pub(super) fn exchange(&self) -> Result<String, OptionError> {
        if self.value.is_empty() || ExchangeName::new(self.value).is_ok() {
            return Ok(self.value.to_owned());
        }
        Err(self.invalid("the name of an exchange, or nothing for the default exchange"))
    }

    pub(super) fn short_text(&self) -> Result<String, OptionError> {
        if self.value.len() <= MAX_KEY_LEN {
            return Ok(self.value.to_owned());
        }
        Err(self.invalid(format!("at most {MAX_KEY_LEN} bytes")))
    }

    pub(super) fn topics(&self) -> Result<Vec<TopicName>, OptionError> {
        let topics = self.value.split(',').map(|name| self.topic(name)).collect::<Result<Vec<_>, _>>()?;
        if topics.len() > MAX_TOPICS || (1..topics.len()).any(|i| topics[..i].contains(&topics[i])) {
            return Err(self.invalid(format!("1 to {MAX_TOPICS} different topic names, separated by commas")));
        }
        Ok(topics)
    }
}
