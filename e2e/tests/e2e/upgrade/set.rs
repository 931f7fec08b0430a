//! One of a fixture's two sets of objects, through the CLI.

use anyhow::{Context, Result};
use serde_json::Value;
use tidemill_e2e::security::SecureCluster;

use super::wait_until;

/// Runs commands on one set of queues and topics. In a command, `@` stands for the prefix of their names.
pub(crate) struct Set<'a> {
    pub(crate) secure: &'a SecureCluster,
    pub(crate) prefix: &'a str,
}

impl Set<'_> {
    /// Runs a command whose arguments contain no spaces.
    pub(crate) fn run_as(&self, token: &str, line: &str, input: &str) -> Result<String> {
        let line = line.replace('@', &format!("{}-", self.prefix));
        let args: Vec<&str> = line.split(' ').chain(["--quiet"]).collect();
        Ok(self.secure.cli(token, &args, input.as_bytes())?.ok().with_context(|| line.clone())?.stdout)
    }

    pub(crate) fn run(&self, line: &str) -> Result<String> {
        self.run_as(&self.secure.admin, line, "")
    }

    /// Runs a command that deletion protection must refuse, with an error that says how to lift it.
    pub(crate) fn is_protected_from(&self, line: &str) -> Result<()> {
        let result = self.run(line).map_err(|error| format!("{error:#}"));
        let says_how =
            |error: &String| error.contains("--deletion-protection=false") && error.contains("WRONG_STATE");
        anyhow::ensure!(result.as_ref().is_err_and(says_how), "{line}: {result:?}");
        Ok(())
    }

    /// Gives a command so many lines of input.
    pub(crate) fn write(&self, line: &str, count: usize) -> Result<()> {
        self.run_as(&self.secure.admin, line, &"message\n".repeat(count)).map(drop)
    }

    pub(crate) fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{line} -o json"))?)?)
    }

    pub(crate) fn create_topic(&self, name: &str) -> Result<()> {
        self.run(&format!("topic create {name} --retention unlimited")).map(drop)
    }

    /// Creates a topic that keeps its records, and a queue with the same name. `flags` is empty or begins with a space.
    pub(crate) fn create(&self, name: &str, flags: &str) -> Result<()> {
        self.create_topic(name)?;
        self.run(&format!("queue create {name} --topic {name}{flags}")).map(drop)
    }

    /// Receives one message, and runs `queue ack`, `queue release` or `queue reject` on it.
    pub(crate) fn settle(&self, verb: &str, queue: &str) -> Result<()> {
        let receipt = self.run(&format!("queue receive {queue} --wait 30s -o receipt"))?;
        self.run(&format!("queue {verb} {queue} {}", receipt.trim())).map(drop)
    }

    /// The counts that are not 0, as in `accepted=2 available=1`. The queue first reads its topic, and stores what it has read.
    pub(crate) fn counts(&self, queue: &str) -> Result<String> {
        let queue = self.json(&format!("queue describe {queue}"))?;
        let totals = "accepted available inFlight delayed moving acknowledged deadLettered redriven filtered purged dropped";
        let reasons = "expired deliveryLimit rejected overflow deleted unreadable unknown";
        let mut counts = Vec::new();
        for (object, keys) in [(&queue, totals), (&queue["droppedBy"], reasons)] {
            for key in keys.split(' ') {
                let count = object[key].as_u64().with_context(|| format!("no {key} in {queue}"))?;
                if count > 0 {
                    counts.push(format!("{key}={count}"));
                }
            }
        }
        Ok(counts.join(" "))
    }

    pub(crate) fn wait_for_count(&self, queue: &str, count: &str) -> Result<()> {
        wait_until(&format!("{count} in {queue}"), || Ok(self.counts(queue)?.split(' ').any(|c| c == count)))
    }

    /// Above 0 once a snapshot has replaced the earlier events of all queues.
    pub(crate) fn state_log_start(&self) -> Result<u64> {
        let topic = self.json("topic describe __queue_state")?;
        topic["partitions"][0]["logStart"].as_u64().with_context(|| format!("no log start in {topic}"))
    }
}

/// A snapshot of the queue state starts after 4 MiB of events. Each release stores its error, which compresses well.
pub(super) fn force_state_snapshot(set: &Set<'_>) -> Result<()> {
    set.run("queue create filler")?;
    set.write("queue send filler", 200)?;
    let error = "e".repeat(1_000);
    wait_until("a snapshot of the queue state", || {
        let receipts = set.run("queue receive filler --max 200 --wait 30s -o receipt")?;
        set.run(&format!("queue release filler {} --error {error}", receipts.trim().replace('\n', " ")))?;
        Ok(set.state_log_start()? > 0)
    })?;
    set.run("queue delete filler --yes").map(drop)
}
