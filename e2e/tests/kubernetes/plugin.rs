//! `kubectl tidemill`, in scripts and on a terminal.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use tidemill_e2e::kube::{CLUSTER, Namespace, Size, apply, checkout, cluster, delete, seen};
use tidemill_e2e::{Finished, run};

const LIMIT: Duration = Duration::from_secs(120);
const QUESTION: &str = "Continue? [y/N]";

/// A shell that has the plugin, an empty folder, and the namespace in `$NS`.
struct Shell<'a> {
    namespace: &'a str,
    folder: tempfile::TempDir,
}

impl Shell<'_> {
    fn start(&self, program: &str, args: &[&str], input: &[u8]) -> Result<Finished> {
        let path = format!("{}:{}", checkout("cli").display(), std::env::var("PATH")?);
        let mut command = Command::new(program);
        command.args(args).current_dir(self.folder.path());
        run(command.env("PATH", path).env("SHELL", "/bin/bash").env("NS", self.namespace), input, LIMIT)
    }

    fn script(&self, line: &str) -> Result<Finished> {
        self.start("bash", &["-eo", "pipefail", "-c", line], b"")
    }

    /// Runs a line on a pseudo-terminal, whose screen is the standard output of the result.
    fn terminal(&self, line: &str, typed: &str) -> Result<Finished> {
        self.start("script", &["--quiet", "--return", "--command", line, "/dev/null"], typed.as_bytes())
    }

    fn fails(&self, line: &str, code: i32, message: &str) -> Result<()> {
        let done = self.script(line)?;
        ensure!(done.code == Some(code) && done.stderr.contains(message), "{line}: {done:?}");
        Ok(())
    }
}

#[test]
#[ignore = "a minute: cargo xtask e2e --full"]
fn the_plugin_finds_a_broker_and_keeps_pipes_and_confirmations() -> Result<()> {
    let namespace = Namespace::with_cluster("plugin", Size::SMALL)?;
    let shell = Shell { namespace: namespace.name(), folder: tempfile::tempdir()? };
    shell.script("for name in a b c; do kubectl tidemill topic create $name -n $NS; done")?.ok()?;
    keeps_bytes(&shell)?;
    confirms(&shell)?;
    chooses(&shell)?;
    seen("kubectl tidemill keeps bytes and exit codes, asks on a terminal, and needs --yes without one")
}

fn keeps_bytes(shell: &Shell<'_>) -> Result<()> {
    let mut line: Vec<u8> = (0..=u8::MAX).filter(|byte| *byte != b'\n').cycle().take(100_000).collect();
    line.push(b'\n');
    std::fs::write(shell.folder.path().join("in"), &line)?;
    shell.terminal("kubectl tidemill --namespace=$NS produce a < in", "")?.ok()?;
    let consume = "kubectl tidemill consume a --from earliest -n 1 --namespace $NS";
    shell.script(&format!("{consume} | cmp - in"))?.ok()?;
    shell.terminal(&format!("{consume} > out && cmp out in"), "")?.ok().map(drop)
}

fn confirms(shell: &Shell<'_>) -> Result<()> {
    let delete = |topic: &str| format!("kubectl tidemill -n $NS topic delete {topic}");
    let topics =
        || Ok::<_, anyhow::Error>(shell.script("kubectl tidemill -n$NS topic list -o name")?.ok()?.stdout);
    let all = topics()?;
    ensure!(all.lines().count() == 3, "{all}");
    shell.fails(&format!("{} <<< y", delete("a")), 2, "add --yes")?;
    for redirection in ["< /dev/null", "2> errors"] {
        let done = shell.terminal(&format!("{} {redirection}", delete("a")), "y\n")?;
        ensure!(done.code == Some(2), "{redirection}: {done:?}");
    }
    for redirection in ["", "> out"] {
        let done = shell.terminal(&format!("{} {redirection}", delete("a")), "n\n")?;
        ensure!(done.code != Some(0) && done.stdout.contains(QUESTION), "{redirection}: {done:?}");
        ensure!(done.stdout.contains("nothing was changed"), "{redirection}: {done:?}");
    }
    ensure!(topics()? == all, "a topic was deleted without confirmation");

    shell.terminal(&delete("a"), "y\n")?.ok()?;
    shell.terminal(&format!("{} > out", delete("b")), "y\n")?.ok()?;
    shell.script(&format!("{} --yes", delete("c")))?.ok()?;
    let left = topics()?;
    ensure!(left.is_empty(), "{left}");
    Ok(())
}

fn chooses(shell: &Shell<'_>) -> Result<()> {
    let own = "kubectl config view --raw > config; kubectl --kubeconfig config config set-context --current --namespace $NS";
    shell.script(&format!("{own}; kubectl tidemill topic list --kubeconfig config"))?.ok()?;
    shell.fails("kubectl tidemill -n $NS topic list --context absent", 1, "absent")?;
    shell.fails("kubectl tidemill -n kube-public topic list", 2, "has no Tidemill Cluster")?;
    shell.fails("kubectl tidemill -n '' topic list", 2, "-n needs a value")?;

    let mut second = cluster(Size::SMALL);
    second["metadata"]["name"] = json!("idle");
    second["spec"]["paused"] = json!(true);
    apply(shell.namespace, &second.to_string())?;
    shell.fails("kubectl tidemill -n $NS topic list", 2, "several Clusters (idle tide)")?;
    shell.fails("kubectl tidemill -n $NS --cluster other topic list", 2, "has no Cluster other")?;
    shell.fails("kubectl tidemill -n $NS --cluster idle topic list", 5, "has no running broker")?;
    shell.script(&format!("kubectl tidemill -n $NS --cluster {CLUSTER} topic list"))?.ok()?;
    delete(shell.namespace, "cluster", "idle", LIMIT)
}
