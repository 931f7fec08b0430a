//! Every address of a released manual still leads to a page and a heading, directly or through `docs/redirects.txt`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, Result, ensure};

use crate::generated::root;
use crate::links;

/// Each line has a released page and the anchors of its headings. The generated references are listed without anchors.
const RELEASED: &str = include_str!("released-manual.txt");

fn read(file: &str) -> Result<String> {
    fs::read_to_string(root().join("docs").join(file)).with_context(|| file.to_owned())
}

/// The pages of the manual, and each of their headings as `PAGE#ANCHOR`.
fn addresses() -> Result<BTreeSet<String>> {
    let mut addresses = BTreeSet::new();
    for (page, _) in links::targets(&read("SUMMARY.md")?) {
        addresses.insert(page.to_owned());
        addresses.extend(links::anchors(&read(page)?).iter().map(|anchor| format!("{page}#{anchor}")));
    }
    Ok(addresses)
}

fn redirects() -> Result<BTreeMap<String, String>> {
    let mut redirects = BTreeMap::new();
    for line in read("redirects.txt")?.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (old, new) = line.split_once(' ').with_context(|| format!("{line:?} lacks the new address"))?;
        ensure!(redirects.insert(old.to_owned(), new.to_owned()).is_none(), "{old} is redirected twice");
    }
    Ok(redirects)
}

#[test]
fn every_released_address_exists_or_is_redirected() -> Result<()> {
    let (addresses, redirects) = (addresses()?, redirects()?);
    let mut released = Vec::new();
    for line in RELEASED.lines() {
        let (page, anchors) = line.split_once(' ').unwrap_or((line, ""));
        released.push(page.to_owned());
        released.extend(anchors.split_whitespace().map(|anchor| format!("{page}#{anchor}")));
    }
    ensure!(!released.is_empty(), "no released address is listed");
    released.retain(|address| !addresses.contains(address) && !redirects.contains_key(address));
    ensure!(released.is_empty(), "add a line to docs/redirects.txt for each of {released:#?}");
    Ok(())
}

#[test]
fn every_redirect_leads_from_a_former_address_to_a_present_one() -> Result<()> {
    let (addresses, mut wrong) = (addresses()?, redirects()?);
    wrong.retain(|old, new| addresses.contains(old) || !addresses.contains(new.as_str()));
    ensure!(wrong.is_empty(), "correct these lines of docs/redirects.txt: {wrong:#?}");
    Ok(())
}
