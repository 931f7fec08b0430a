//! Keeps fronts from making a context that passes every check of grants. The crates of the core need such contexts, so the
//! compiler cannot hide them.

use std::fs;

use anyhow::Context;

use super::imports::tokens;
use crate::workspace::Workspace;

const CORE: [&str; 4] = ["base", "topics", "queues", "core"];

/// Describes each source file of a front that makes such a context.
pub(super) fn check(workspace: &Workspace) -> anyhow::Result<Vec<String>> {
    let mut found = Vec::new();
    for file in workspace.files()?.into_iter().filter(|file| is_source_of_a_front(file)) {
        let source = fs::read_to_string(workspace.root().join(&file))
            .with_context(|| format!("cannot read {file}"))?;
        if skips_grants(&source) {
            found.push(format!("{file} may not use the broker's own grants: take the listener's context"));
        }
    }
    Ok(found)
}

fn is_source_of_a_front(file: &str) -> bool {
    let parts: Vec<&str> = file.split('/').collect();
    matches!(parts[..], ["broker", name, "src", ..] if !CORE.contains(&name)) && file.ends_with(".rs")
}

fn skips_grants(source: &str) -> bool {
    tokens(source).windows(3).any(|three| {
        matches!(three, ["RequestContext", "::", "system" | "elevated"] | [".", "elevated", "("])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_core_may_skip_grants() {
        assert!(is_source_of_a_front("broker/sqs/src/send.rs"));
        assert!(!is_source_of_a_front("broker/queues/src/mover.rs"));
        assert!(skips_grants("let ctx = RequestContext::system(deadline);"));
        assert!(skips_grants("send(&ctx\n    .elevated())"));
        assert!(!skips_grants("// RequestContext::system\nlet ctx = session.context();"));
    }
}
