//! Reads a definitions file. A malformed one fails here, before anything is created.

use serde_json::{Map, Value};
use tidemill_amqp_wire::{
    MAX_SHORT_STRING, Table, Value as Field,
    methods::{ExchangeDeclare, QueueDeclare},
};
use tidemill_broker_core::api::policies::PolicyKind;

use super::{
    SKIPPED_SECTION,
    policy::{Hosts, OPERATOR_POLICY},
    report::Report,
};
use crate::{
    BindingSpec, BindingTarget, VirtualHost,
    arguments::queue_declaration,
    management::{
        error::{ApiError, Result},
        input::Fields,
    },
};

/// The entries of all sections together.
const MAX_ENTRIES: usize = 100_000;
/// Each policy has a compiled pattern, which is tested against every queue and exchange.
const MAX_POLICIES: usize = 1_000;

const NO_USERS: &str = "an import into one virtual host has no users: use /api/definitions";

/// The definitions that can be imported.
#[derive(Debug, Default)]
pub(super) struct File {
    pub(super) exchanges: Vec<(VirtualHost, ExchangeDeclare)>,
    pub(super) queues: Vec<QueueEntry>,
    pub(super) bindings: Vec<BindingEntry>,
    pub(super) hosts: Hosts,
}

#[derive(Debug)]
pub(super) struct QueueEntry {
    pub(super) vhost: VirtualHost,
    pub(super) method: QueueDeclare,
    /// `classic`, `quorum` or `stream`.
    pub(super) queue_type: String,
}

impl QueueEntry {
    pub(super) fn stored_name(&self) -> String {
        self.vhost.queue(&self.method.queue)
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.queue_type != "stream"
            && queue_declaration(&self.vhost, &self.method)
                .is_ok_and(|declaration| declaration.is_temporary())
    }
}

#[derive(Debug)]
pub(super) struct BindingEntry {
    pub(super) vhost: VirtualHost,
    source: String,
    destination: String,
    pub(super) is_to_queue: bool,
    key: String,
    arguments: Table,
}

impl BindingEntry {
    pub(super) fn spec(&self) -> BindingSpec<'_> {
        let name = self.destination.as_str();
        let target =
            if self.is_to_queue { BindingTarget::Queue(name) } else { BindingTarget::Exchange(name) };
        BindingSpec { source: &self.source, target, key: &self.key, arguments: &self.arguments }
    }

    pub(super) fn stored_source(&self) -> String {
        self.vhost.exchange(&self.source)
    }

    pub(super) fn stored_destination(&self) -> String {
        if self.is_to_queue {
            self.vhost.queue(&self.destination)
        } else {
            self.vhost.exchange(&self.destination)
        }
    }

    /// Its name in a report.
    pub(super) fn label(&self) -> String {
        let kind = if self.is_to_queue { "queue" } else { "exchange" };
        format!("{} to {kind} {} with key '{}'", self.source, self.destination, self.key)
    }
}

/// One entry of a section.
#[derive(Clone, Copy)]
struct Entry<'a> {
    section: &'a str,
    fields: Fields<'a>,
    /// The virtual host in the request's path, which replaces that of the entry.
    selected: Option<&'a VirtualHost>,
}

impl<'a> Entry<'a> {
    fn new(section: &'a str, index: usize, object: &'a Value, selected: Option<&'a VirtualHost>) -> Self {
        Self { section, fields: Fields { object, place: Some((section, index)) }, selected }
    }

    fn vhost(self) -> Result<VirtualHost> {
        if let Some(selected) = self.selected {
            return Ok(selected.clone());
        }
        let missing = || self.fields.invalid("vhost", "a string, or the path /api/definitions/VHOST");
        self.fields.optional_text("vhost")?.map(VirtualHost::new).ok_or_else(missing)
    }

    fn exchange(self) -> Result<(VirtualHost, ExchangeDeclare)> {
        let method = ExchangeDeclare {
            exchange: self.fields.text("name")?.to_owned(),
            kind: self.fields.text("type")?.to_owned(),
            durable: self.fields.flag("durable", true)?,
            auto_delete: self.fields.flag("auto_delete", false)?,
            internal: self.fields.flag("internal", false)?,
            arguments: self.fields.table("arguments")?,
            ..ExchangeDeclare::default()
        };
        Ok((self.vhost()?, method))
    }

    fn queue(self) -> Result<QueueEntry> {
        let method = QueueDeclare {
            queue: self.fields.text("name")?.to_owned(),
            durable: self.fields.flag("durable", true)?,
            auto_delete: self.fields.flag("auto_delete", false)?,
            arguments: self.fields.table("arguments")?,
            ..QueueDeclare::default()
        };
        if method.queue.is_empty() {
            return Err(self.fields.invalid("name", "a string that is not empty"));
        }
        let declared = method.arguments.get("x-queue-type").and_then(Field::as_str);
        let queue_type = declared.or(self.fields.optional_text("type")?).unwrap_or("classic").to_owned();
        Ok(QueueEntry { vhost: self.vhost()?, method, queue_type })
    }

    fn binding(self) -> Result<BindingEntry> {
        let is_to_queue = match self.fields.optional_text("destination_type")? {
            Some("queue") => true,
            Some("exchange") => false,
            _ => return Err(self.fields.invalid("destination_type", "queue or exchange")),
        };
        Ok(BindingEntry {
            vhost: self.vhost()?,
            source: self.fields.text("source")?.to_owned(),
            destination: self.fields.text("destination")?.to_owned(),
            is_to_queue,
            key: self.fields.optional_text("routing_key")?.unwrap_or_default().to_owned(),
            arguments: self.fields.table("arguments")?,
        })
    }

    fn add_policy(self, kind: PolicyKind, hosts: &mut Hosts, report: &mut Report) -> Result<()> {
        let is_nested = kind == PolicyKind::Operator || self.section == SKIPPED_SECTION;
        let fields = if is_nested { &self.fields.object["value"] } else { self.fields.object };
        let added = hosts.add_policy(self.vhost()?, (kind, self.fields.text("name")?), fields, report);
        added.map_err(|error| self.fields.invalid(&error.field, &error.allowed))
    }

    fn add_host(self, hosts: &mut Hosts, report: &mut Report) -> Result<()> {
        let vhost = VirtualHost::new(self.fields.text("name")?);
        check_limits(&vhost, self.fields.object, report);
        if self.selected.is_some_and(|selected| *selected != vhost) {
            report.skip("vhost", Some(&vhost), vhost.name(), "the request's path names another virtual host");
            return Ok(());
        }
        hosts
            .add_host(vhost, self.fields.object)
            .map_err(|error| self.fields.invalid(&error.field, &error.allowed))
    }

    /// Reports an entry of a section that is not imported. Only its name is repeated: the rest can hold passwords.
    fn skip(self, report: &mut Report) {
        let text = |field: &str| self.fields.object[field].as_str().map(shortened);
        let (kind, reason) = match self.section {
            "users" => ("user", NO_USERS),
            "permissions" => ("permission", NO_USERS),
            "topic_permissions" => ("topic permission", NO_USERS),
            "parameters" => ("parameter", "federation, shovels and limits are not supported"),
            "global_parameters" => ("global parameter", "runtime parameters are not supported"),
            other => (shortened(other), "this section is not supported"),
        };
        let name = text("name").or_else(|| text("user")).unwrap_or_default();
        let name =
            text("component").map_or_else(|| name.to_owned(), |component| format!("{component} {name}"));
        report.skip(kind, text("vhost").map(VirtualHost::new).as_ref(), &name, reason);
    }
}

fn shortened(text: &str) -> &str {
    text.char_indices().nth(MAX_SHORT_STRING).map_or(text, |(end, _)| &text[..end])
}

fn is_empty(value: &Value) -> bool {
    value.is_null()
        || value.as_array().is_some_and(Vec::is_empty)
        || value.as_object().is_some_and(Map::is_empty)
}

fn check_limits(vhost: &VirtualHost, fields: &Value, report: &mut Report) {
    if !is_empty(&fields["limits"]) {
        report.skip("vhost", Some(vhost), vhost.name(), "limits are not supported: use the quotas of users");
    }
}

impl File {
    /// Adds the sections and policies that cannot be imported to `report`.
    pub(super) fn parse(
        document: &Value,
        selected: Option<&VirtualHost>,
        report: &mut Report,
    ) -> Result<Self> {
        let sections =
            document.as_object().ok_or_else(|| ApiError::bad_request("the file must be a JSON object"))?;
        let length = |section: &Value| section.as_array().map_or(1, Vec::len);
        if sections.values().map(length).sum::<usize>() > MAX_ENTRIES
            || length(&document["policies"]) > MAX_POLICIES
        {
            let reason = format!(
                "a file can have at most {MAX_ENTRIES} entries and {MAX_POLICIES} policies: split it"
            );
            return Err(ApiError::too_large(reason));
        }
        let mut file = Self::default();
        if let Some(vhost) = selected {
            check_limits(vhost, document, report);
            if !is_empty(&document["metadata"]) {
                file.hosts.add_host(vhost.clone(), document)?;
            }
        }
        for (section, value) in sections {
            let section = section.as_str();
            let is_imported = matches!(section, "vhosts" | "exchanges" | "queues" | "bindings" | "policies");
            let is_checked = selected.is_some() && matches!(section, "metadata" | "limits");
            match value {
                _ if is_empty(value) || is_checked || (section == SKIPPED_SECTION && !value.is_array()) => {}
                _ if selected.is_none() && super::users::SECTIONS.contains(&section) => {}
                Value::Array(entries) => {
                    for (index, fields) in entries.iter().enumerate() {
                        file.add(Entry::new(section, index, fields, selected), report)?;
                    }
                }
                _ if is_imported => {
                    return Err(ApiError::bad_request(format!("invalid {section}: expected a list")));
                }
                Value::Object(_) => Entry::new(section, 0, value, selected).skip(report),
                // Versions and descriptions.
                _ => {}
            }
        }
        // Operator policies are in another section.
        if file.hosts.policies().count() > 2 * MAX_POLICIES {
            let reason =
                format!("a file can have at most {} policies of both kinds: split it", 2 * MAX_POLICIES);
            return Err(ApiError::too_large(reason));
        }
        Ok(file)
    }

    fn add(&mut self, entry: Entry<'_>, report: &mut Report) -> Result<()> {
        match entry.section {
            "vhosts" => entry.add_host(&mut self.hosts, report)?,
            "exchanges" => self.exchanges.push(entry.exchange()?),
            "queues" => self.queues.push(entry.queue()?),
            "bindings" => self.bindings.push(entry.binding()?),
            "policies" => entry.add_policy(PolicyKind::Regular, &mut self.hosts, report)?,
            "parameters" if entry.fields.object["component"] == OPERATOR_POLICY => {
                entry.add_policy(PolicyKind::Operator, &mut self.hosts, report)?;
            }
            // An export has its policies without keys here, because RabbitMQ refuses them. They still hide lower ones.
            SKIPPED_SECTION if entry.fields.object["value"].is_object() => {
                let kind = PolicyKind::of(entry.fields.object["kind"] == PolicyKind::Operator.as_str());
                entry.add_policy(kind, &mut self.hosts, report)?;
            }
            SKIPPED_SECTION => {}
            _ => entry.skip(report),
        }
        Ok(())
    }
}
