//! The paths that dead letters take through a file's exchanges. A dead letter that reaches no queue is dropped, so these paths
//! must be complete before a policy sends messages along them. All names are stored ones.

use std::collections::{BTreeMap, HashMap, HashSet};

use tidemill_amqp_wire::{Table, Value};
use tidemill_broker_core::{
    Deadline, RequestContext,
    api::{
        exchanges::scoped_name,
        policies::{Policy, PolicyEffect},
    },
    names::is_generated_queue_name,
};
use tidemill_types::Subcode;

use super::{
    file::{BindingEntry, File},
    import::{Import, Plan},
    queue_rules::{Queue, Rules},
    steps::Progress,
};
use crate::{
    VirtualHost,
    management::{Call, TIMEOUT, error::Result},
};

/// What is known about the exchanges that dead letters and unrouted messages can reach.
#[derive(Default)]
pub(super) struct DeadLetterPaths {
    /// The file's alternates and bindings between exchanges, each with its source and its destination.
    links: Vec<(String, String)>,
    reachable: HashSet<String>,
    /// The exchanges that have an imported binding or alternate.
    bound: HashSet<String>,
    /// The exchanges from which a part of the file's paths was not imported.
    incomplete: HashSet<String>,
    /// Whether each queue of the file was imported, except for temporary ones.
    queues: HashMap<String, bool>,
    /// The file's queues, except for temporary ones and streams, by virtual host.
    pub(super) file_queues: BTreeMap<String, Vec<Queue>>,
    /// The queues that exist, by virtual host.
    stored_queues: HashMap<String, Vec<Queue>>,
}

fn argument<'a>(arguments: &'a Table, name: &str) -> Option<&'a str> {
    arguments.get(name).and_then(Value::as_str)
}

/// `start`, and everything that `links` lead to from there.
fn closure<'a>(mut start: Vec<&'a str>, links: impl Iterator<Item = (&'a str, &'a str)>) -> HashSet<String> {
    let mut next: HashMap<&str, Vec<&str>> = HashMap::new();
    for (from, to) in links {
        next.entry(from).or_default().push(to);
    }
    let mut found: HashSet<String> = HashSet::new();
    while let Some(name) = start.pop() {
        found.insert(name.to_owned());
        start.extend(next.remove(name).unwrap_or_default());
    }
    found
}

impl DeadLetterPaths {
    /// Call it when the settings of the virtual hosts are imported.
    pub(super) async fn read(import: Import<'_>, plan: &Plan<'_>, progress: &Progress) -> Result<Self> {
        let call = import.call;
        let file = plan.file;
        let mut file_queues: BTreeMap<String, Vec<Queue>> = BTreeMap::new();
        let mut stored_queues: HashMap<String, Vec<Queue>> = HashMap::new();
        let mut links: Vec<(String, String)> = Vec::new();
        let mut start: Vec<String> = Vec::new();
        for (vhost, method) in &file.exchanges {
            if let Some(alternate) =
                argument(&method.arguments, "alternate-exchange").filter(|name| !name.is_empty())
            {
                links.push((vhost.exchange(&method.exchange), vhost.exchange(alternate)));
                start.push(vhost.exchange(alternate));
            }
        }
        for entry in file.bindings.iter().filter(|entry| !entry.is_to_queue) {
            links.push((entry.stored_source(), entry.stored_destination()));
        }
        for entry in &file.queues {
            let exchange = argument(&entry.method.arguments, "x-dead-letter-exchange");
            start.extend(exchange.map(|name| entry.vhost.exchange(name)));
            if !entry.is_temporary() {
                let queue = Queue::of_entry(entry, progress.queue_type(import, &entry.vhost));
                file_queues.entry(entry.vhost.name().to_owned()).or_default().extend(queue);
            }
        }
        for host in &plan.stored_hosts {
            let vhost = VirtualHost::new(&host.name);
            let names = host
                .policies
                .iter()
                .filter_map(|record| record.policy.definition.get("dead-letter-exchange"));
            start.extend(names.map(|name| vhost.exchange(name)));
        }
        for (vhost, entry) in file.hosts.policies() {
            let names =
                ["dead-letter-exchange", "alternate-exchange"].map(|key| entry.policy.definition.get(key));
            start.extend(names.into_iter().flatten().map(|name| vhost.exchange(name)));
        }
        if !file.bindings.is_empty() || file.hosts.policies().next().is_some() {
            let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
            let queues = call.broker.queues().catalog().list_all_queues(&ctx).await?;
            start.extend(queues.iter().filter_map(|queue| queue.options.dead_letter_exchange.clone()));
            for info in queues.iter().filter(|info| !is_generated_queue_name(&info.name)) {
                let queue = Queue::of_stored(info);
                stored_queues.entry(queue.vhost.name().to_owned()).or_default().push(queue);
            }
        }
        let forward = links.iter().map(|(from, to)| (from.as_str(), to.as_str()));
        let reachable = closure(start.iter().map(String::as_str).collect(), forward);
        Ok(Self { links, reachable, file_queues, stored_queues, ..Self::default() })
    }

    pub(super) fn includes(&self, binding: &BindingEntry) -> bool {
        self.reachable.contains(&binding.stored_source())
    }

    /// Notes what the import has done with the exchanges, the queues, and the `included` bindings, of which some have `failed`.
    pub(super) fn note_outcome(
        &mut self,
        file: &File,
        progress: &Progress,
        included: &[&BindingEntry],
        failed: &[&BindingEntry],
    ) {
        let mut temporary: HashSet<String> = HashSet::new();
        for entry in &file.queues {
            let name = entry.stored_name();
            if entry.is_temporary() {
                temporary.insert(name);
            } else {
                self.queues.insert(name.clone(), progress.queues.contains(&name));
            }
        }
        // Clients declare and bind their temporary queues again.
        let is_lasting =
            |entry: &&&BindingEntry| !(entry.is_to_queue && temporary.contains(&entry.stored_destination()));
        let mut gaps: Vec<String> =
            failed.iter().filter(is_lasting).map(|entry| entry.stored_source()).collect();
        let exchanges = file.exchanges.iter().map(|(vhost, method)| vhost.exchange(&method.exchange));
        gaps.extend(exchanges.filter(|name| !progress.exchanges.contains_key(name)));
        let backward = self.links.iter().map(|(from, to)| (to.as_str(), from.as_str()));
        self.incomplete = closure(gaps.iter().map(String::as_str).collect(), backward);
        self.bound = included.iter().filter(is_lasting).map(|entry| entry.stored_source()).collect();
        self.bound.extend(self.links.iter().map(|(from, _)| from.clone()));
    }

    /// The queues of a virtual host whose dead letters may take an incomplete path. It is empty if all paths are complete.
    pub(super) fn suspects(&self, vhost: &VirtualHost) -> Vec<&Queue> {
        if self.incomplete.is_empty() && self.queues.values().all(|is_imported| *is_imported) {
            return Vec::new();
        }
        let lists = [self.file_queues.get(vhost.name()), self.stored_queues.get(vhost.name())];
        lists.into_iter().flatten().flatten().collect()
    }

    /// What is missing of the file's path for the dead letters of a queue.
    pub(super) fn gap_of_queue(&self, vhost: &VirtualHost, rules: &Rules<'_>) -> Option<String> {
        self.gap(vhost, rules.text("dead-letter-exchange"), rules.text("dead-letter-routing-key"))
    }

    /// What is missing of the file's path for the dead letters of `policy`.
    pub(super) fn gap_of_policy(&self, vhost: &VirtualHost, policy: &Policy) -> Option<String> {
        let own = |key: &str| policy.definition.get(key);
        self.gap(vhost, own("dead-letter-exchange"), own("dead-letter-routing-key"))
    }

    /// Unlike elsewhere, these are the clients' names.
    fn gap(&self, vhost: &VirtualHost, exchange: Option<&str>, key: Option<&str>) -> Option<String> {
        match (exchange?, key) {
            ("", Some(queue)) => (self.queues.get(&vhost.queue(queue)) == Some(&false))
                .then(|| format!("dead-letter queue '{queue}' was not imported")),
            ("", None) => None,
            (name, _) => self.incomplete.contains(&vhost.exchange(name)).then(|| {
                format!("dead-letter exchange '{name}' or something that it routes to was not imported")
            }),
        }
    }

    /// Whether the dead letters of a queue have a destination. Its bindings can still fail to match them.
    pub(super) async fn keeps_dead_letters(
        &self,
        call: Call<'_>,
        ctx: &RequestContext,
        effect: &PolicyEffect,
    ) -> Result<bool> {
        let options = &effect.options;
        match (options.dead_letter_exchange.as_deref(), options.dead_letter_key.as_deref()) {
            (None, _) => Ok(options.dead_letter_topic.is_some()),
            (Some(""), None) => Ok(false),
            (Some(""), Some(key)) => {
                let queue = scoped_name(options.dead_letter_namespace.as_deref().unwrap_or_default(), key);
                let exists = self.queues.get(&queue) == Some(&true)
                    || call.broker.queues().catalog().known_queue(ctx, &queue).is_some()
                    || call.broker.queues().streams().known_stream(ctx, &queue).is_some();
                Ok(exists && queue != effect.queue)
            }
            (Some(name), _) if self.incomplete.contains(name) => Ok(false),
            (Some(name), _) if self.bound.contains(name) => Ok(true),
            (Some(name), _) => match call.broker.exchanges().describe_exchange(ctx, name).await {
                Ok(exchange) => Ok(exchange.bindings > 0 || exchange.record.config.alternate.is_some()),
                // It is missing, or the caller may not see it.
                Err(error) if !error.code().retryable() || error.has_subcode(Subcode::UNKNOWN_EXCHANGE) => {
                    Ok(false)
                }
                Err(error) => Err(error.into()),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closure_follows_chains_and_ends_in_cycles() {
        let links = [("a", "b"), ("b", "c"), ("c", "a"), ("d", "a")];
        assert_eq!(closure(vec!["b"], links.into_iter()), ["a", "b", "c"].map(str::to_owned).into());
    }
}
