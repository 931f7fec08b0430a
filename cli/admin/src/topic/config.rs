//! A topic's configuration flags.

use clap::Args;

use crate::setting::{self, Flags, OfTopic, Settings, Table};

/// Configuration of a topic.
#[derive(Clone, Debug, Args)]
pub struct ConfigArgs {
    #[command(flatten)]
    flags: Flags<OfTopic>,
    #[arg(long = "config", short, value_name = "KEY=VALUE", value_parser = setting::of_topic, help = OfTopic::help())]
    config: Vec<Settings>,
}

impl ConfigArgs {
    /// Keys and values as the broker expects them.
    pub(super) fn pairs(self) -> Vec<(String, String)> {
        self.config.into_iter().flat_map(|settings| settings.0).chain(self.flags.pairs()).collect()
    }
}
