//! What `group reset` says about the records that it skips, and when it only rewinds.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{Cluster, Options, binary, run};

use super::{LIMIT, at, json};

/// `script` from util-linux provides the terminal.
#[test]
fn a_reset_counts_the_records_that_it_skips_and_a_rewind_skips_none() -> Result<()> {
    let mut cluster = Cluster::start(Options { processes: false, ..Options::default() })?;
    let cli = |line: &str| at(&cluster, &line.split(' ').collect::<Vec<_>>(), b"")?.ok();
    let column = |line: &str, key: &str| -> Result<Vec<Option<i64>>> {
        let rows = json(&cluster, &line.split(' ').collect::<Vec<_>>())?;
        Ok(rows.as_array().context("rows")?.iter().map(|row| row[key].as_i64()).collect())
    };
    let committed = || column("group reset g --topic t --to 0", "from");
    cli("topic create t --partitions 3")?;
    for partition in ["0", "1", "2"] {
        at(&cluster, &["produce", "t", "--partition", partition], "x\n".repeat(10).as_bytes())?.ok()?;
    }
    cli("group reset g --topic t --partition 0 --to 10 --execute")?;
    cli("group reset g --topic t --partition 1 --to 1 --execute")?;
    // Deleted records do not count.
    cli("topic truncate t --partition 1 --before 2")?;

    let reset = "group reset g --topic t --to 5";
    let warning = "skips 8 records that the group has not processed, in 2 partitions";
    assert_eq!(column(reset, "skipped")?, [0, 3, 5].map(Some));
    ensure!(cli(reset)?.stderr.contains(warning));
    let line = format!("'{}' {reset} --execute --server={}", binary()?.display(), cluster.server());
    let declined = run(Command::new("script").args(["-qec", &line, "/dev/null"]), b"n\n", LIMIT)?;
    ensure!(declined.code == Some(4) && declined.stdout.contains(warning), "{declined:?}");
    assert_eq!(committed()?, [Some(10), Some(1), None]);

    let rewound = cli(&format!("{reset} --rewind-only --execute"))?;
    ensure!(!rewound.stderr.contains("skips"), "{rewound:?}");
    assert_eq!(committed()?, [Some(5), Some(1), None]);
    ensure!(cli(&format!("{reset} --execute"))?.stderr.contains(warning));
    assert_eq!(committed()?, [Some(5); 3]);

    let to_time = "group reset g --to 2100-01-01 --execute";
    ensure!(cli(to_time)?.stderr.contains("--allow-skip moves them, which skips 15 records"));
    assert_eq!(committed()?, [Some(5); 3]);
    // A new group has no position to lose.
    cli("group reset fresh --topic t --to 2100-01-01 --execute")?;
    assert_eq!(column("group reset fresh --to 0", "from")?, [Some(10); 3]);
    // A manifest's reset to a time rewinds, and skips nothing either.
    let declare = |year: u32| -> Result<Vec<Option<i64>>> {
        let manifest = format!(
            "apiVersion: tidemill.dev/v1alpha1\nkind: ConsumerGroup\nmetadata: {{name: declared}}\n\
             spec: {{clusterRef: {{name: c}}, topics: [t], reset: {{id: r{year}, to: '{year}-01-01T00:00:00Z'}}}}\n"
        );
        at(&cluster, &["apply", "-f", "-"], manifest.as_bytes())?.ok()?;
        column("group reset declared --topic t --to 0", "from")
    };
    assert_eq!(declare(2000)?, [0, 2, 0].map(Some));
    assert_eq!(declare(2100)?, [0, 2, 0].map(Some));
    cli("group reset declared --to 2100-01-01 --allow-skip --execute")?;
    assert_eq!(column("group reset declared --to 0", "from")?, [Some(10); 3]);
    assert_eq!(declare(2001)?, [0, 2, 0].map(Some));
    cli(&format!("{to_time} --allow-skip"))?;
    assert_eq!(committed()?, [Some(10); 3]);
    cli("group reset g --to 2000-01-01 --execute")?;
    assert_eq!(committed()?, [0, 2, 0].map(Some));

    // The group hears once of records that it never got.
    cli("topic truncate t --partition 0 --before 4")?;
    let consume = || at(&cluster, &["consume", "t", "--group=g", "--until-end"], b"");
    let overtaken = consume()?;
    ensure!(
        overtaken.code == Some(3) && overtaken.stderr.contains("4 offsets were deleted"),
        "{overtaken:?}"
    );
    assert_eq!(overtaken.stdout.lines().count(), 24);
    assert_eq!(consume()?.ok()?.stdout, "");

    // It also hears of them if no record follows.
    at(&cluster, &["produce", "t", "--partition", "0"], b"x\nx\n")?.ok()?;
    cli("topic truncate t --partition 0 --before 12")?;
    let emptied = consume()?;
    ensure!(emptied.code == Some(3) && emptied.stderr.contains("2 offsets were deleted"), "{emptied:?}");
    assert_eq!(emptied.stdout, "");
    assert_eq!(consume()?.ok()?.stdout, "");
    cluster.stop()
}
