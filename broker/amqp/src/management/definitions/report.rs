//! What an import has created, found, changed and skipped.

use serde_json::{Value, json};

use crate::{
    VirtualHost,
    management::json::{JsonList, with_lists},
};

/// What an import can create.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Exchange,
    Queue,
    Binding,
    User,
}

impl Kind {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Exchange => "exchange",
            Self::Queue => "queue",
            Self::Binding => "binding",
            Self::User => "user",
        }
    }
}

/// The response to an import. The counts are in the order of [`Kind`].
#[derive(Debug, Default)]
pub(super) struct Report {
    created: [u64; 4],
    existing: [u64; 4],
    pub(super) vhosts: u64,
    pub(super) policies: u64,
    /// Only a dry run has this list.
    would_create: Option<JsonList>,
    at_risk: JsonList,
    changed: JsonList,
    skipped: JsonList,
}

/// Describes a definition, or a part of one, that an import or export has left out.
pub(super) fn skipped_entry(kind: &str, vhost: Option<&VirtualHost>, name: &str, reason: &str) -> Value {
    json!({ "kind": kind, "vhost": vhost.map(VirtualHost::name), "name": name, "reason": reason })
}

impl Report {
    pub(super) fn new(dry_run: bool) -> Self {
        Self { would_create: dry_run.then(JsonList::default), ..Self::default() }
    }

    /// Names a new definition, if this is a dry run.
    pub(super) fn create(&mut self, kind: &str, vhost: Option<&VirtualHost>, name: &str) {
        if let Some(list) = &mut self.would_create {
            list.push(&json!({ "kind": kind, "vhost": vhost.map(VirtualHost::name), "name": name }));
        }
    }

    /// Adds a queue that can lose messages.
    pub(super) fn warn(&mut self, vhost: &VirtualHost, queue: &str, reason: &str) {
        self.at_risk.push(&skipped_entry("queue", Some(vhost), queue, reason));
    }

    pub(super) fn count(&mut self, kind: Kind, vhost: Option<&VirtualHost>, name: &str, is_created: bool) {
        if is_created {
            self.create(kind.as_str(), vhost, name);
        }
        let counts = if is_created { &mut self.created } else { &mut self.existing };
        counts[kind as usize] += 1;
    }

    pub(super) fn skip(&mut self, kind: &str, vhost: Option<&VirtualHost>, name: &str, reason: &str) {
        self.skipped.push(&skipped_entry(kind, vhost, name, reason));
    }

    /// Adds a definition that now differs from the file, or that existed and was changed.
    pub(super) fn change(&mut self, kind: &str, vhost: &VirtualHost, name: &str, reason: &str) {
        self.changed.push(&skipped_entry(kind, Some(vhost), name, reason));
    }

    /// Adds what differs for a user that exists now.
    pub(super) fn note_user(&mut self, name: &str, reason: &str) {
        self.changed.push(&skipped_entry("user", None, name, reason));
    }

    pub(super) fn render(self) -> String {
        let counts = |[exchanges, queues, bindings, _]: [u64; 4]| json!({ "exchanges": exchanges, "queues": queues, "bindings": bindings });
        let mut head = json!({ "created": counts(self.created), "existing": counts(self.existing) });
        let users = Kind::User as usize;
        head["users"] = json!({ "created": self.created[users], "existing": self.existing[users] });
        head["stored"] = json!({ "vhosts": self.vhosts, "policies": self.policies });
        head["dry_run"] = self.would_create.is_some().into();
        let mut lists = vec![("changed", self.changed), ("skipped", self.skipped), ("at_risk", self.at_risk)];
        lists.extend(self.would_create.map(|list| ("would_create", list)));
        with_lists(&head, lists)
    }
}
