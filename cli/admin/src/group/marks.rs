//! `group lift-marks`, and the wait that it ends.

use tidemill_cli_common::{error::CliError, output};
use tidemill_client::{Groups, v1};
use tidemill_types::text::escape;

/// The partitions that `describe` names.
const LISTED: usize = 10;

pub(super) async fn lift(groups: &Groups, name: &str) -> Result<(), CliError> {
    let result = match groups.lift_marks(name).await? {
        0 => "does not wait at any marks, so nothing has changed",
        _ => "no longer waits at the marks, and may handle a key's newer records before its older ones",
    };
    output::print(&format!("group {} {result}\n", escape(name)))
}

/// The partitions that hold the group at the marks, if it waits.
pub(super) fn describe(name: &str, offsets: &[v1::GroupOffset]) -> String {
    let line = |o: &v1::GroupOffset| {
        let until = match o.unpassed_mark? {
            ..0 => "has an owner that stores its mark".to_owned(),
            mark => format!("reaches offset {mark}"),
        };
        Some(format!("  {}/{} {until}\n", o.topic, o.partition))
    };
    let mut lines: Vec<String> = offsets.iter().filter_map(line).collect();
    if lines.is_empty() {
        return String::new();
    }
    if lines.len() > LISTED {
        let more = lines.split_off(LISTED).len();
        lines.push(format!("  and {more} more\n"));
    }
    format!(
        "\nPartitions were added, so newer records wait at the marks until:\n{}\
         To continue without the order of keys, run: tidemill group lift-marks {}\n",
        lines.concat(),
        escape(name)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_group_that_waits_is_told_how_to_continue() {
        let offsets = [(0, None), (1, Some(7)), (2, Some(-1))].map(|(partition, unpassed_mark)| {
            v1::GroupOffset { topic: "t".to_owned(), partition, unpassed_mark, ..Default::default() }
        });
        assert_eq!(describe("g", &offsets[..1]), "");
        let text = describe("g", &offsets);
        assert!(text.contains("until:\n  t/1 reaches offset 7\n  t/2 has an owner"), "{text}");
        assert!(text.ends_with("tidemill group lift-marks g\n"), "{text}");
    }
}
