//! The settings of topics and queues, as people type them.

mod flags;
#[cfg(test)]
mod reference;

use tidemill_cli_common::values;
use tidemill_types::setting::{self, Setting};

pub(crate) use self::flags::Flags;

/// A table of settings.
pub(crate) trait Table {
    /// Its settings, in the order of the reference.
    fn settings() -> impl Iterator<Item = &'static Setting>;

    /// Converts a duration or size to a plain number, and a word to the broker's spelling. The broker validates the rest.
    fn plain_value(key: &str, value: &str) -> Result<String, String> {
        setting::plain_value(Self::settings().find(|setting| setting.has_key(key)), key, value)
    }

    /// The help of the flag that sets any key.
    fn help() -> String {
        let keys: Vec<&str> =
            Self::settings().filter(|setting| setting.flag.is_none()).map(|setting| setting.key).collect();
        format!(
            "Set any key, or reset it with an empty value. Comma-separated or repeated. The keys without a flag of their own \
             are {}. [default: none]",
            keys.join(", ")
        )
    }
}

/// The settings of a topic.
#[derive(Clone, Debug)]
pub(crate) enum OfTopic {}

impl Table for OfTopic {
    fn settings() -> impl Iterator<Item = &'static Setting> {
        tidemill_topic_config::TABLE.iter().map(|row| &row.setting)
    }
}

/// The settings of a queue.
#[derive(Clone, Debug)]
pub(crate) enum OfQueue {}

impl Table for OfQueue {
    fn settings() -> impl Iterator<Item = &'static Setting> {
        tidemill_queue::TABLE.iter().map(|row| &row.setting)
    }
}

/// The keys and values of one flag, as the broker expects them.
#[derive(Clone, Debug)]
pub(crate) struct Settings(pub(crate) Vec<(String, String)>);

/// Parses `KEY=VALUE[,KEY=VALUE...]` for a topic. No value of a topic contains `=`.
pub(crate) fn of_topic(text: &str) -> Result<Settings, String> {
    parse::<OfTopic>(text, |part| part.contains('='))
}

/// The same for a queue, whose values can be any text.
pub(crate) fn of_queue(text: &str) -> Result<Settings, String> {
    parse::<OfQueue>(text, |part| part.trim_start().starts_with("queue.") && part.contains('='))
}

fn parse<T: Table>(text: &str, starts_setting: fn(&str) -> bool) -> Result<Settings, String> {
    let all = values::split_settings(text, starts_setting);
    let pair = |setting: &String| {
        let (key, value) =
            setting.split_once('=').filter(|(key, _)| !key.is_empty()).ok_or("expected KEY=VALUE")?;
        Ok((key.trim().to_owned(), T::plain_value(key.trim(), value)?))
    };
    all.iter().map(pair).collect::<Result<_, String>>().map(Settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(settings: Result<Settings, String>) -> Vec<String> {
        settings.unwrap().0.into_iter().map(|(key, value)| format!("{key}={value}")).collect()
    }

    #[test]
    fn values_get_the_spelling_of_the_broker() {
        for (given, expected) in [
            ("retention.ms=7d", "retention.ms=604800000"),
            ("retention.ms=1000", "retention.ms=1000"),
            ("retention.bytes=Unlimited", "retention.bytes=-1"),
            ("roll.bytes = 1GiB", "roll.bytes=1073741824"),
            ("roll.ms=", "roll.ms="),
            ("local.retention.ms=unlimited", "local.retention.ms=-1"),
            ("cleanup.policy=Compact,DELETE", "cleanup.policy=compact,delete"),
            ("message.timestamp.type=logappendtime", "message.timestamp.type=LogAppendTime"),
            ("placement.owner.zones=EU-1,b", "placement.owner.zones=EU-1,b"),
        ] {
            assert_eq!(sent(of_topic(given)), [expected]);
        }
        assert!(of_topic("retention.ms=x").unwrap_err().contains("-1"));
        assert!(of_topic("roll.ms=unlimited").is_err() && of_topic("a,b=c").is_err());
    }

    #[test]
    fn commas_separate_settings_but_not_the_items_of_a_value() {
        assert_eq!(
            sent(of_topic("cleanup.policy=compact,delete,roll.ms=1s")),
            ["cleanup.policy=compact,delete", "roll.ms=1000"]
        );
        assert_eq!(
            sent(of_queue("queue.filter.header.a=X,y=z,queue.ttl.ms=1s")),
            ["queue.filter.header.a=X,y=z", "queue.ttl.ms=1000"]
        );
    }
}
