//! Draws changes from the tables of settings, so that a new setting is tried without a change here.

use rand::{RngExt, rngs::StdRng};
use tidemill_client::{Client, ClientError};
use tidemill_types::setting::{Setting, Values};

/// Values for the settings whose table gives none. Brokers reject those that do not fit.
const WORDS: [&str; 6] = ["dead", "failed", "nowhere", "orders-dead", "ledger", "0.1"];

/// A topic or a queue, by name.
#[derive(Clone, Copy, Debug)]
pub(super) enum Object {
    Topic(&'static str),
    Queue(&'static str),
}

pub(super) fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())]
}

/// Small numbers, because those delete soonest. An empty value resets the setting.
fn value(rng: &mut StdRng, values: Values) -> String {
    if rng.random_bool(0.2) {
        return String::new();
    }
    match values {
        Values::Boolean => rng.random_bool(0.7).to_string(),
        Values::Number(min, max) => pick(rng, &[min, 1, 1_000]).clamp(min, max).to_string(),
        Values::Limit(max) => pick(rng, &[-1, 1, 1_000]).min(max).to_string(),
        Values::OneOf(words) | Values::SetOf(words) => pick(rng, words).to_owned(),
        Values::Text { .. } | Values::Any | Values::List => pick(rng, &WORDS).to_owned(),
    }
}

impl Object {
    /// Its settings, each with whether the table says that a change of it can delete.
    pub(super) fn settings(self) -> Vec<(Setting, bool)> {
        match self {
            Self::Topic(_) => (tidemill_topic_config::TABLE.iter())
                .map(|row| (row.setting, row.deletes.change().is_some()))
                .collect(),
            Self::Queue(_) => tidemill_queue::TABLE
                .iter()
                .map(|row| (row.setting, row.deletes.change().is_some()))
                .collect(),
        }
    }

    /// A key other than the `spared` ones, and a value for it.
    pub(super) fn draw(self, rng: &mut StdRng, spared: &[&str]) -> (&'static str, String) {
        let mut all = self.settings();
        all.retain(|(setting, _)| !spared.contains(&setting.key));
        let (setting, _) = pick(rng, &all);
        (setting.key, value(rng, setting.values))
    }

    pub(super) async fn set(self, client: &Client, key: &str, value: &str) -> Result<(), ClientError> {
        let change = [(key.to_owned(), value.to_owned())];
        match self {
            Self::Topic(name) => client.admin().alter_topic(name, 0, change).await.map(drop),
            Self::Queue(name) => client.queues().alter(name, change.into()).await.map(drop),
        }
    }
}

/// A key of a policy for queues, and a value for it.
pub(super) fn draw_policy(rng: &mut StdRng) -> (String, String) {
    let keys = tidemill_queue::TABLE.iter().filter_map(|row| Some((row.setting.policy?, row.setting.values)));
    let keys: Vec<_> = keys.collect();
    let (key, values) = pick(rng, &keys);
    (key.to_owned(), value(rng, values))
}
