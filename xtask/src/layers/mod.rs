//! `cargo xtask layers`: dependencies go downwards through the layers of ARCHITECTURE.md, and some packages stay
//! behind the crate that hides them. Inside the broker's core and the benchmarks, imports between modules point one way too,
//! and no type of the core has too many methods.

mod bench_modules;
mod contexts;
mod core_modules;
mod imports;
mod methods;
mod modules;
mod resolved;
mod rules;
mod table;

use crate::workspace::Workspace;

/// Checks the workspace and says whether it is clean.
pub(crate) fn run(workspace: &Workspace) -> anyhow::Result<bool> {
    let members = workspace.metadata()?.packages;
    let mut violations: Vec<String> = rules::check(&members).iter().map(ToString::to_string).collect();
    violations.extend(resolved::check(workspace)?);
    violations.extend(core_modules::check(workspace)?);
    violations.extend(contexts::check(workspace)?);
    violations.extend(bench_modules::check(workspace)?);
    for violation in &violations {
        println!("layers: {violation}");
    }
    println!("layers: {} crates, {} violations", members.len(), violations.len());
    Ok(violations.is_empty())
}
