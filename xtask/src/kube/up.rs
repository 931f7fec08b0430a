//! From nothing to a cluster.

use std::fs;

use anyhow::{Context, ensure};

use super::node::{Node, SANDBOX};
use super::state::State;
use super::tools::Tools;
use super::{control_plane, network, volumes};
use crate::image;
use crate::workspace::Workspace;

/// Starts everything, in the order in which it needs each other.
pub(super) fn up(workspace: &Workspace, tools: &Tools, state: &State, nodes: u8) -> anyhow::Result<()> {
    let root = workspace.root();
    for folder in [state.processes(), state.dir().join("logs")] {
        fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    }
    network::create().context("cannot set up the network (requires root and Debian's iproute2)")?;
    volumes::start_opener(state)?;
    let mut made = Vec::new();
    for number in 0..nodes {
        let node = Node::create(root, tools, state, number)?;
        node.start_runtime(tools)?;
        made.push(node);
    }
    control_plane::start_api_server(root, tools, state)?;
    control_plane::start_controllers(root, tools, state)?;
    let pause = state.dir().join("pause.tar");
    image::single(&tools.program("pause"), SANDBOX, &pause)?;
    for node in &made {
        node.import(&pause)?;
        node.start_kubelet(tools)?;
    }
    control_plane::ready(tools, state, nodes)
}

/// Fills `${name}` in; what is left over is an error.
pub(super) fn render(template: &str, values: &[(&str, &str)]) -> anyhow::Result<String> {
    let mut text = template.to_owned();
    for (name, value) in values {
        text = text.replace(&format!("${{{name}}}"), value);
    }
    let rest = text.lines().find(|line| line.contains("${") && !line.starts_with('#'));
    ensure!(rest.is_none(), "no value was provided for {}", rest.unwrap_or_default().trim());
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_are_filled_whole() {
        assert_eq!(render("a ${b} ${b}", &[("b", "c")]).unwrap(), "a c c");
        assert!(render("a ${b}", &[]).unwrap_err().to_string().contains("${b}"));
    }
}
