//! The names that applications have declared. Requests and rows use stored names, and a response lists the declared ones apart.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidemill_broker_core::api::{
    ApplicationName, QueueInfo,
    exchanges::{Binding, Destination, ExchangeRecord, scoped_name},
};
use tidemill_types::user::{Permission, ResourceKind};

use super::Call;

/// The declared names in one response, by the console's section and the stored name.
#[derive(Default)]
pub(super) struct Names(BTreeMap<(&'static str, String), ApplicationName>);

impl Names {
    pub(super) fn add_queue(&mut self, queue: &QueueInfo) {
        let declared = ApplicationName::of(&queue.name, &queue.settings);
        self.0.extend(declared.map(|declared| (("queues", queue.name.clone()), declared)));
    }

    /// Adds nothing unless the caller may describe the exchange.
    pub(super) fn add_exchange(&mut self, call: &Call<'_>, stored: &str) {
        let declared = with_exchange(call, stored, of_exchange);
        self.0.extend(declared.map(|declared| (("exchanges", stored.to_owned()), declared)));
    }

    pub(super) fn add_binding(&mut self, call: &Call<'_>, binding: &Binding) {
        self.add_exchange(call, binding.source.as_str());
        match &binding.destination {
            Destination::Exchange(name) => self.add_exchange(call, name.as_str()),
            Destination::Queue(name) => {
                if let Some(queue) = known_queue(call, name.as_str()) {
                    self.add_queue(&queue);
                }
            }
            Destination::Topic(_) => {}
        }
    }

    pub(super) fn attach_to(self, mut reply: Value) -> Value {
        let entry = |((kind, stored), declared): ((&str, String), ApplicationName)| {
            let ApplicationName { name, virtual_host } = declared;
            json!({ "kind": kind, "stored": stored, "name": name, "virtualHost": virtual_host })
        };
        reply["declared"] = self.0.into_iter().map(entry).collect();
        reply
    }
}

pub(super) fn of_exchange(exchange: &ExchangeRecord) -> Option<ApplicationName> {
    ApplicationName::of(exchange.name.as_str(), &exchange.config.settings)
}

fn with_exchange<T>(call: &Call<'_>, stored: &str, read: fn(&ExchangeRecord) -> Option<T>) -> Option<T> {
    let exchange = call.broker.exchanges().find_exchange(&call.ctx, stored)?;
    read(&exchange).filter(|_| call.ctx.permits(Permission::Describe, ResourceKind::Exchange, stored))
}

pub(super) fn known_queue(call: &Call<'_>, stored: &str) -> Option<QueueInfo> {
    call.broker.queues().catalog().known_queue(&call.ctx, stored)
}

/// The stored name of the queue or exchange that the parameter `name` stands for. A stored name wins over a declared one, which
/// is looked up in the default virtual host.
pub(super) fn resolve(call: &Call<'_>) -> Value {
    let name = call.text("name");
    let exists = |stored: &str| match call.text("kind") {
        "exchanges" => with_exchange(call, stored, |_| Some(())).is_some(),
        _ => known_queue(call, stored).is_some(),
    };
    let stored = [name.to_owned(), scoped_name("", name)].into_iter().find(|stored| exists(stored));
    let mut names = Names::default();
    match (call.text("kind"), &stored) {
        ("exchanges", Some(stored)) => names.add_exchange(call, stored),
        (_, Some(stored)) => known_queue(call, stored).iter().for_each(|queue| names.add_queue(queue)),
        (_, None) => {}
    }
    names.attach_to(json!({ "stored": stored }))
}
