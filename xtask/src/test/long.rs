//! The list of tests that only `--full` runs.

use std::fs;

use anyhow::Context;

use super::job::Job;

const LIST: &str = "xtask/long-tests.txt";

/// The arguments with which nextest or Rust's test harness leaves out the long tests below `folder`.
pub(super) fn skip_args(job: &Job<'_>, folder: &str) -> anyhow::Result<Vec<String>> {
    let names = left_out(job, folder, ".rs")?;
    Ok(names.into_iter().flat_map(|name| ["--skip".to_owned(), name]).collect())
}

/// The arguments that select the long or the short form of the pytest suite in `folder`.
pub(super) fn pytest_args(job: &Job<'_>, folder: &str) -> anyhow::Result<Vec<String>> {
    let names = left_out(job, folder, ".py")?;
    let mut args = Vec::from_iter(job.args.full.then(|| "--full".to_owned()));
    if !names.is_empty() {
        args.extend(["-k".to_owned(), format!("not ({})", names.join(" or "))]);
    }
    Ok(args)
}

fn left_out(job: &Job<'_>, folder: &str, extension: &str) -> anyhow::Result<Vec<String>> {
    if job.args.full {
        return Ok(Vec::new());
    }
    let text = fs::read_to_string(job.workspace.root().join(LIST)).context(LIST)?;
    let (mut tests, folder) = (parse(&text)?, format!("{folder}/"));
    tests.retain(|(file, _)| file.starts_with(&folder) && file.ends_with(extension));
    Ok(tests.into_iter().map(|(_, name)| name.to_owned()).collect())
}

/// The file and the name of each test.
fn parse(text: &str) -> anyhow::Result<Vec<(&str, &str)>> {
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let test = |line| str::split_once(line, ' ').filter(|(_, name)| !name.is_empty() && !name.contains(' '));
    lines
        .map(|line| test(line).with_context(|| format!("{LIST}: expected FILE TEST, found {line:?}")))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::Args;
    use super::*;
    use crate::workspace::Workspace;

    /// The test runners match a part of a name, so a name that is part of another would leave out both tests.
    #[test]
    fn each_line_names_exactly_one_test() {
        let workspace = Workspace::find().unwrap();
        let read = |file: &str| fs::read_to_string(workspace.root().join(file)).unwrap();
        let (list, files, mut suites) = (read(LIST), workspace.files().unwrap(), BTreeMap::new());
        for (file, name) in parse(&list).unwrap() {
            let suite = file.split_once("/tests/").map_or(file, |(package, _)| package);
            let functions = suites.entry(suite).or_insert_with(|| {
                let sources = files.iter().filter(|other| other.starts_with(suite));
                let mut functions = Vec::new();
                for other in sources.filter(|other| other.ends_with(".rs") || other.ends_with(".py")) {
                    let text = read(other);
                    let heads = text.lines().filter_map(|line| line.split_once('(')).map(|(head, _)| head);
                    let names = heads.filter_map(|head| head.split_once("fn ").or(head.split_once("def ")));
                    functions.extend(names.map(|(_, name)| (other.as_str(), name.to_owned())));
                }
                functions
            });
            let matching: Vec<_> = functions.iter().filter(|(_, other)| other.contains(name)).collect();
            assert_eq!(matching, [&(file, name.to_owned())], "correct {LIST}");
        }
    }

    #[test]
    fn only_a_full_run_includes_the_long_tests() {
        let workspace = Workspace::find().unwrap();
        let (all, full) = (Args { all: true, ..Args::default() }, Args { full: true, ..Args::default() });
        let (all, full) = (Job::new(&workspace, &all, true), Job::new(&workspace, &full, true));
        assert_eq!(skip_args(&all, "sim/cluster").unwrap()[..2], ["--skip", "two_seeds_are_two_runs"]);
        assert!(skip_args(&all, "broker/sqs").unwrap().is_empty());
        assert!(pytest_args(&all, "broker/sqs/tests").unwrap()[1].starts_with("not (test_"));
        assert!(skip_args(&full, "sim/cluster").unwrap().is_empty());
        assert_eq!(pytest_args(&full, "broker/sqs/tests").unwrap(), ["--full"]);
    }

    #[test]
    fn a_line_without_a_test_is_rejected() {
        assert!(parse("# why\n\na.rs\n").unwrap_err().to_string().contains("FILE TEST"));
    }
}
