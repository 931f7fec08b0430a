//! `group reset --shift-by`.

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{Cluster, Options};

use super::at;

#[test]
fn a_shift_moves_the_selected_offsets_within_their_partitions() -> Result<()> {
    let mut cluster = Cluster::start(Options { processes: false, ..Options::default() })?;
    let run = |line: &str| at(&cluster, &line.split(' ').collect::<Vec<_>>(), b"");
    let committed = || -> Result<Vec<i64>> {
        let file: serde_json::Value = serde_json::from_str(&run("group export g")?.ok()?.stdout)?;
        let offsets = file["offsets"].as_array().context("offsets")?;
        offsets.iter().map(|entry| entry["offset"].as_i64().context("an offset")).collect()
    };
    run("topic create t --partitions 3")?.ok()?;
    for partition in ["0", "1"] {
        at(&cluster, &["produce", "t", "--partition", partition], "x\n".repeat(10).as_bytes())?.ok()?;
    }
    run("group reset g --topic t --partition 0,1 --to 5 --execute")?.ok()?;
    run("topic truncate t --partition 0 --before 2")?.ok()?;

    for (flags, expected, is_clamped) in [
        ("--shift-by 1", [5, 5], false),
        ("--shift-by +1 --topic t --partition 1 --execute", [5, 6], false),
        ("--shift-by -2 --execute", [3, 4], false),
        ("--shift-by -4 --execute", [2, 0], true),
        ("--shift-by 9 --execute", [10, 9], true),
        ("--shift-by -9223372036854775808 --execute", [2, 0], true),
        ("--shift-by 9223372036854775807 --execute", [10, 10], true),
    ] {
        let done = run(&format!("group reset g {flags}"))?.ok()?;
        ensure!(committed()? == expected, "{flags}: {done:?}");
        ensure!(done.stderr.contains("the shift stops") == is_clamped, "{flags}: {done:?}");
    }
    for (line, code, message) in [
        ("group reset g --to +1 --execute", 2, "--shift-by +1"),
        ("group reset g --topic t --shift-by -1 --execute", 4, "t/2 has no committed offset"),
        ("group reset other --shift-by 1 --execute", 3, "UNKNOWN_GROUP"),
    ] {
        let done = run(line)?;
        ensure!(done.code == Some(code) && done.stderr.contains(message), "{line}: {done:?}");
    }
    ensure!(committed()? == [10, 10]);
    cluster.stop()
}
