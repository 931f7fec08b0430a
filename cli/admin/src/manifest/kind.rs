//! The kinds and their names.

use tidemill_cli_common::error::CliError;

/// A kind of manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A cluster.
    Cluster,
    /// A topic.
    Topic,
    /// A consumer group or a queue.
    ConsumerGroup,
    /// An exchange.
    Exchange,
    /// A mirror of another cluster.
    Mirror,
    /// A user.
    User,
    /// A subject's schema.
    Schema,
}

impl Kind {
    /// By the name in a manifest.
    pub fn of(kind: &str) -> Option<Self> {
        [
            Self::Cluster,
            Self::Topic,
            Self::ConsumerGroup,
            Self::Exchange,
            Self::Mirror,
            Self::User,
            Self::Schema,
        ]
        .into_iter()
        .find(|known| known.name().eq_ignore_ascii_case(kind))
    }

    /// The name in a manifest.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cluster => "Cluster",
            Self::Topic => "Topic",
            Self::ConsumerGroup => "ConsumerGroup",
            Self::Exchange => "Exchange",
            Self::Mirror => "Mirror",
            Self::User => "User",
            Self::Schema => "Schema",
        }
    }

    /// By what a person types, in lower case: singular, plural, short name.
    fn typed(text: &str) -> Option<Self> {
        Some(match text {
            "topic" | "topics" | "tmt" => Self::Topic,
            "consumergroup" | "consumergroups" | "group" | "groups" | "tmcg" => Self::ConsumerGroup,
            "exchange" | "exchanges" | "tmx" => Self::Exchange,
            "mirror" | "mirrors" | "tmm" => Self::Mirror,
            "cluster" | "clusters" | "tmc" => Self::Cluster,
            "schema" | "schemas" | "tms" => Self::Schema,
            "user" | "users" => Self::User,
            _ => return None,
        })
    }

    /// As kubectl writes it: `topic.tidemill.dev`.
    pub(crate) fn full(self) -> &'static str {
        match self {
            Self::Cluster => "cluster.tidemill.dev",
            Self::Topic => "topic.tidemill.dev",
            Self::ConsumerGroup => "consumergroup.tidemill.dev",
            Self::Exchange => "exchange.tidemill.dev",
            Self::Mirror => "mirror.tidemill.dev",
            Self::User => "user.tidemill.dev",
            Self::Schema => "schema.tidemill.dev",
        }
    }
}

/// The objects that `get` looks at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Selector {
    pub(super) kind: Kind,
    /// Leaves out the ConsumerGroups that are not queues.
    pub(super) only_queues: bool,
}

impl From<Kind> for Selector {
    fn from(kind: Kind) -> Self {
        Self { kind, only_queues: false }
    }
}

impl Selector {
    fn typed(text: &str) -> Option<Self> {
        let text = text.to_ascii_lowercase();
        match text.strip_suffix(".tidemill.dev").unwrap_or(&text) {
            "queue" | "queues" => Some(Self { kind: Kind::ConsumerGroup, only_queues: true }),
            kind => Kind::typed(kind).map(Self::from),
        }
    }
}

/// `KIND NAME...`, `KIND/NAME NAME...`.
pub(super) fn parse(text: &str, mut names: Vec<String>) -> Result<(Selector, Vec<String>), CliError> {
    let (kind, first) = text.split_once('/').map_or((text, None), |(k, n)| (k, Some(n)));
    let allowed = "topic (tmt), consumergroup (tmcg), queue, exchange (tmx), mirror (tmm) or schema (tms)";
    let selector = Selector::typed(kind)
        .ok_or_else(|| CliError::usage(format!("unknown kind {kind:?}"), format!("expected {allowed}")))?;
    if selector.kind == Kind::Cluster {
        return Err(CliError::usage("kind", "Cluster objects exist only in Kubernetes")
            .help("`tidemill cluster status` shows this cluster"));
    }
    if selector.kind == Kind::User {
        return Err(CliError::usage("kind", "users have their own commands")
            .help("use `tidemill user list`, `tidemill user describe` or `tidemill user delete`"));
    }
    if let Some(first) = first {
        names.insert(0, first.to_owned());
    }
    Ok((selector, names))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_as_kubectl_knows_them() {
        for text in ["topic", "topics", "tmt", "Topic", "topics.tidemill.dev"] {
            assert_eq!(parse(text, vec![]).unwrap(), (Kind::Topic.into(), vec![]), "{text}");
        }
        let two = parse("tmcg/a", vec!["b".into()]).unwrap();
        assert_eq!(two, (Kind::ConsumerGroup.into(), vec!["a".to_owned(), "b".to_owned()]));
        assert_eq!(
            parse("Queues", vec![]).unwrap().0,
            Selector { kind: Kind::ConsumerGroup, only_queues: true }
        );
        assert!(parse("pod", vec![]).unwrap_err().why.contains("expected topic"));
        assert!(parse("cluster", vec![]).is_err());
        assert!(parse("users", vec![]).unwrap_err().help.unwrap().contains("tidemill user list"));
    }
}
