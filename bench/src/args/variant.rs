//! Changes to a Tidemill cluster, with which one binary can be measured with and without a feature.

use std::{path::PathBuf, str::FromStr};

/// One difference from a cluster with default settings. The texts have the form `KEY=VALUE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A configuration key of every topic.
    Topic(String),
    /// A configuration key of the bookies.
    Bookie(String),
    /// A configuration key of the brokers.
    Broker(String),
    /// Another binary for the bookies. The metadata node runs it too, so that the cluster has a feature level that they know.
    BookieBinary(PathBuf),
}

impl FromStr for Change {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(file) = text.strip_prefix("bookies=") {
            return Ok(Self::BookieBinary(file.into()));
        }
        match text.split_once('.').filter(|(_, setting)| setting.contains('=')) {
            Some(("topic", setting)) => Ok(Self::Topic(setting.to_owned())),
            Some(("bookie", setting)) => Ok(Self::Bookie(setting.to_owned())),
            Some(("broker", setting)) => Ok(Self::Broker(setting.to_owned())),
            _ => {
                Err("expected topic.KEY=VALUE, bookie.KEY=VALUE, broker.KEY=VALUE or bookies=FILE".to_owned())
            }
        }
    }
}

/// A further cluster that takes turns with the others.
#[derive(Clone, Debug)]
pub(crate) struct Variant {
    /// The title of its column.
    pub(crate) name: String,
    pub(crate) changes: Vec<Change>,
}

impl FromStr for Variant {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let changes: Result<Vec<Change>, String> = text.split(',').map(str::parse).collect();
        Ok(Self { name: format!("`{text}`"), changes: changes? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variant_is_a_list_of_changes() {
        let variant: Variant = "topic.retention.ms=5,bookie.gc-pass-ms=1s,bookies=../old".parse().unwrap();
        let expected = [
            Change::Topic("retention.ms=5".into()),
            Change::Bookie("gc-pass-ms=1s".into()),
            Change::BookieBinary("../old".into()),
        ];
        assert_eq!(variant.changes, expected);
        for invalid in ["", "retention.ms=5", "topic.retention", "broker.a=1,"] {
            assert!(invalid.parse::<Variant>().is_err(), "{invalid}");
        }
    }
}
