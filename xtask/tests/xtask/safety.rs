//! The index of safety tests names tests that exist, for every rule and every mutation that it knows.
#![allow(clippy::unwrap_used, reason = "a test")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const INDEX: &str = "sim/TESTS.md";

/// Names of all tests of the workspace that run without being asked for.
fn functions(folder: &Path, out: &mut BTreeSet<String>) {
    for item in fs::read_dir(folder).unwrap() {
        let path = item.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() {
            if !["target", ".git", "node_modules"].contains(&name) {
                functions(&path, out);
            }
        } else if name.ends_with(".rs") {
            let text = fs::read_to_string(&path).unwrap();
            let mut test = false;
            for line in text.lines().map(str::trim) {
                if line.starts_with("#[test]") || line.starts_with("#[tokio::test") {
                    test = true;
                } else if line.starts_with("#[ignore") {
                    test = false;
                } else if let Some(rest) = line.strip_prefix("async fn ").or_else(|| line.strip_prefix("fn "))
                    && std::mem::take(&mut test)
                {
                    out.insert(rest.split('(').next().unwrap().to_owned());
                } else if !line.starts_with("#[") && !line.starts_with("//") {
                    test = false;
                }
            }
        }
    }
}

/// Bugs of other systems whose layers exist here: producers, groups, offsets, queues, retention, compaction, readers.
const BUGS: [u32; 45] = [
    1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28,
    29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 44, 45, 47, 53, 54,
];

fn number_of_bug(test: &str) -> Option<u32> {
    test.strip_prefix("bug_")?.split('_').next()?.parse().ok()
}

/// Of `M7`, `M6a` or `M3 (holds)`.
fn number_of_mutation(cell: &str) -> Option<u32> {
    let digits: String = cell.strip_prefix('M')?.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().ok()
}

#[test]
fn every_test_that_the_page_names_exists_and_every_rule_names_one() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let page = fs::read_to_string(top.join(INDEX)).unwrap();
    let mut tests = BTreeSet::new();
    functions(&top, &mut tests);
    assert!(tests.len() > 500, "few tests were found: {}", tests.len());
    let (mut rules, mut bugs, mut mutations) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let mut named = 0;
    for row in page.lines().filter(|l| l.starts_with("| ")) {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        // Tests are also named in the middle of a sentence.
        for name in row.split('`').skip(1).step_by(2).filter(|n| n.matches('_').count() >= 3) {
            assert!(tests.contains(name), "{INDEX} names the test `{name}`, which does not exist");
        }
        let last = cells.last().unwrap();
        let names: Vec<&str> = last.split('`').skip(1).step_by(2).collect();
        if !names.iter().all(|n| n.contains('_')) {
            continue;
        }
        for name in &names {
            assert!(tests.contains(*name), "{INDEX} names the test `{name}`, which does not exist");
            named += 1;
        }
        // A row that begins with a number is a bug's: its first test bears that number.
        if let Ok(bug) = cells[0].parse::<u32>()
            && let Some(first) = names.first()
        {
            assert_eq!(number_of_bug(first), Some(bug), "row {bug} of the bugs");
            bugs.extend(names.iter().filter(|n| number_of_bug(n) == Some(bug)).map(|n| (*n).to_owned()));
        }
        if !names.is_empty() {
            mutations.extend(cells[0].split(", ").filter_map(number_of_mutation));
        }
        if let Some(rule) = cells[0].strip_prefix('R').and_then(|n| n.parse::<u32>().ok()) {
            assert!(!names.is_empty(), "R{rule} names no test");
            rules.insert(rule);
        }
    }
    assert_eq!(rules, (1..=28).collect(), "each rule has a row");
    // M14 and M15 do not exist.
    assert_eq!(mutations, (1..=32).filter(|m| ![14, 15].contains(m)).collect(), "each mutation has a row");
    let numbers: BTreeSet<u32> = bugs.iter().filter_map(|n| number_of_bug(n)).collect();
    assert_eq!(numbers, BUGS.into(), "each bug has a row");
    let unnamed: Vec<_> = tests.iter().filter(|t| number_of_bug(t).is_some() && !bugs.contains(*t)).collect();
    assert!(unnamed.is_empty(), "{INDEX} does not name {unnamed:?}");
    assert!(named > 80, "only {named} tests are named");
}
