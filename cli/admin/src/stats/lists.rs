//! The options with which `topic list`, `group list` and `queue list` show statistics.

use clap::Args;
use tidemill_cli_common::table::Output;

use super::{GROUP_COLUMNS, PageArgs, QUEUE_COLUMNS, StatsCommand, TOPIC_COLUMNS};

/// What a list shows.
pub(crate) enum View {
    /// Every object with its state.
    Plain(Output),
    /// One page of figures.
    Statistics(StatsCommand),
}

/// `tidemill topic list`.
#[derive(Debug, Args)]
pub struct TopicListArgs {
    /// Show the size of one replica, write rates and the largest lag. Every other option except --output implies this.
    #[arg(long)]
    stats: bool,
    /// Column that orders the rows. [default: size]
    #[arg(long, value_name = "COLUMN", value_parser = TOPIC_COLUMNS)]
    sort: Option<String>,
    #[command(flatten)]
    page: PageArgs,
}

impl TopicListArgs {
    pub(crate) fn view(self) -> View {
        let Self { stats, sort, page } = self;
        if !(stats || sort.is_some() || page.selects_rows()) {
            return View::Plain(page.output);
        }
        View::Statistics(StatsCommand::Topics { sort: sort.unwrap_or_else(|| "size".to_owned()), page })
    }
}

/// `tidemill group list`.
#[derive(Debug, Args)]
pub struct GroupListArgs {
    /// Show commit rates, and the largest lag first. Every other option except --output implies this.
    #[arg(long)]
    stats: bool,
    /// Column that orders the rows. [default: lag]
    #[arg(long, value_name = "COLUMN", value_parser = GROUP_COLUMNS)]
    sort: Option<String>,
    /// Show only the groups that read this topic. [default: all topics]
    #[arg(long)]
    topic: Option<String>,
    #[command(flatten)]
    page: PageArgs,
}

impl GroupListArgs {
    pub(crate) fn view(self) -> View {
        let Self { stats, sort, topic, page } = self;
        if !(stats || sort.is_some() || topic.is_some() || page.selects_rows()) {
            return View::Plain(page.output);
        }
        View::Statistics(StatsCommand::Groups { sort: sort.unwrap_or_else(|| "lag".to_owned()), topic, page })
    }
}

/// `tidemill queue list`.
#[derive(Debug, Args)]
pub struct QueueListArgs {
    /// Show dead letters, sizes and rates. Every other option except --output implies this.
    #[arg(long)]
    stats: bool,
    /// Column that orders the rows. [default: available]
    #[arg(long, value_name = "COLUMN", value_parser = QUEUE_COLUMNS)]
    sort: Option<String>,
    /// Show only the queues that read this topic. [default: all topics]
    #[arg(long)]
    topic: Option<String>,
    #[command(flatten)]
    page: PageArgs,
}

impl QueueListArgs {
    pub(crate) fn view(self) -> View {
        let Self { stats, sort, topic, page } = self;
        if !(stats || sort.is_some() || topic.is_some() || page.selects_rows()) {
            return View::Plain(page.output);
        }
        View::Statistics(StatsCommand::Queues {
            sort: sort.unwrap_or_else(|| "available".to_owned()),
            topic,
            page,
        })
    }
}
