//! Leaves out what a plan for people would say twice. The JSON output keeps every finding.

use std::collections::{BTreeMap, BTreeSet};

use super::finding::{Effect, Finding, ObjectId};

/// The findings without equal ones, and without the changed fields that another finding of their object shows.
pub(super) fn left_out(all: &[Finding]) -> Vec<Finding> {
    let mut said: BTreeMap<&ObjectId, Vec<&str>> = BTreeMap::new();
    for finding in all.iter().filter(|finding| finding.effect != Effect::Updated) {
        if let Some(id) = &finding.object {
            said.entry(id)
                .or_default()
                .extend(finding.details.iter().chain([&finding.message]).map(String::as_str));
        }
    }
    let mut seen = BTreeSet::new();
    let mut kept = Vec::new();
    for finding in
        all.iter().filter(|one| seen.insert((&one.object, &one.source, &one.message, &one.details)))
    {
        let mut shown = finding.clone();
        if finding.effect == Effect::Updated
            && let Some(lines) = finding.object.as_ref().and_then(|id| said.get(id))
        {
            shown.details.retain(|line| !is_said(line, &finding.details, lines));
            if shown.details.is_empty() && !finding.details.is_empty() {
                continue;
            }
        }
        kept.push(shown);
    }
    kept
}

/// The `OLD -> NEW` of a line `FIELD: OLD -> NEW`.
fn values(line: &str) -> Option<(&str, &str)> {
    line.split_once(": ")?.1.split_once(" -> ")
}

/// Other findings may call a field by the name of its setting, so the values decide, unless another field has them too.
fn is_said(line: &str, fields: &[String], others: &[&str]) -> bool {
    if others.contains(&line) {
        return true;
    }
    let Some((old, new)) = values(line) else { return false };
    let in_words = format!(" from {old} to {new} ");
    fields.iter().filter(|field| values(field) == Some((old, new))).count() == 1
        && others.iter().any(|other| values(other) == Some((old, new)) || other.contains(&in_words))
}
