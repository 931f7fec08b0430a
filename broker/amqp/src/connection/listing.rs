//! What the management API shows of a connection. Publishes, deliveries and acknowledgements do not touch it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use tidemill_amqp_wire::{Exception, MAX_SHORT_STRING, ReplyCode, Table};
use tidemill_broker_core::{
    QueueChannel,
    api::{
        ChannelDetails, ChannelOptions, ConnectionDetails, ConnectionFilter, ConsumerDetails,
        ManagedConnection,
    },
};
use tidemill_runtime::net::tls::Peer;

use super::Connection;

/// The properties of a client that are kept. Others are long, and the same for every client of a library.
const PROPERTIES: [&str; 4] = ["connection_name", "platform", "product", "version"];

/// The open channels of a connection, by number.
#[derive(Default)]
pub(crate) struct Listing(Mutex<BTreeMap<u16, Listed>>);

#[derive(Default)]
struct Listed {
    options: ChannelOptions,
    queues: Weak<QueueChannel>,
    consumers: BTreeMap<String, ConsumerDetails>,
}

pub(super) fn client_properties(table: &Table) -> Vec<(String, String)> {
    let property = |name: &str| {
        let text = table.get(name)?.as_str()?;
        Some((name.to_owned(), text[..text.floor_char_boundary(MAX_SHORT_STRING)].to_owned()))
    };
    PROPERTIES.into_iter().filter_map(property).collect()
}

impl Listing {
    pub(crate) fn set_channel(
        &self,
        number: u16,
        options: ChannelOptions,
        queues: Option<&Arc<QueueChannel>>,
    ) {
        let mut channels = self.0.lock();
        let channel = channels.entry(number).or_default();
        (channel.options, channel.queues) = (options, queues.map(Arc::downgrade).unwrap_or_default());
    }

    pub(crate) fn remove_channel(&self, number: u16) {
        self.0.lock().remove(&number);
    }

    pub(crate) fn add_consumer(&self, number: u16, consumer: ConsumerDetails) {
        if let Some(channel) = self.0.lock().get_mut(&number) {
            channel.consumers.insert(consumer.tag.clone(), consumer);
        }
    }

    pub(crate) fn remove_consumer(&self, number: u16, tag: &str) {
        if let Some(channel) = self.0.lock().get_mut(&number) {
            channel.consumers.remove(tag);
        }
    }

    /// The number of channels, and those that the filter asks for.
    fn describe(&self, filter: &ConnectionFilter) -> (usize, Vec<ChannelDetails>) {
        let describe = |(number, channel): (&u16, &Listed)| {
            let all = channel.consumers.values().take_while(|_| filter.with_consumers);
            let consumers: Vec<_> =
                all.filter(|own| selects(filter.queue.as_deref(), &own.stored_queue)).cloned().collect();
            (filter.queue.is_none() || !consumers.is_empty()).then(|| ChannelDetails {
                number: *number,
                options: channel.options,
                unsettled: channel
                    .queues
                    .upgrade()
                    .map_or(0, |queues| queues.unsettled_up_to(u64::MAX).len()),
                consumer_count: channel.consumers.len(),
                consumers,
            })
        };
        let channels = self.0.lock();
        (channels.len(), channels.iter().take_while(|_| filter.with_channels).filter_map(describe).collect())
    }
}

fn selects(wanted: Option<&str>, value: &str) -> bool {
    wanted.is_none_or(|wanted| wanted == value)
}

impl ManagedConnection for Connection {
    fn describe(&self, filter: &ConnectionFilter) -> Option<ConnectionDetails> {
        let (client, info, (broker, port)) = (&self.client, self.session.info(), &self.shared.endpoint);
        let peer = info.remote_addr.map(|address| address.to_string()).unwrap_or_default();
        // All brokers can listen on the same address, so their names take its place.
        let name = format!("{peer} -> {broker}:{port}");
        let is_selected = selects(filter.name.as_deref(), &name)
            && selects(filter.user.as_deref(), &client.user)
            && selects(filter.virtual_host.as_deref(), client.vhost.name());
        if !is_selected || self.is_abandoned() {
            return None;
        }
        let (channel_count, channels) = self.listing.describe(filter);
        (filter.queue.is_none() || !channels.is_empty()).then(|| ConnectionDetails {
            name,
            broker: broker.clone(),
            port: *port,
            peer: info.remote_addr,
            user: client.user.clone(),
            virtual_host: client.vhost.name().to_owned(),
            mechanism: client.mechanism.clone(),
            tls: info.peer != Peer::Plaintext,
            is_blocked: *self.blocks.lock() > 0,
            connected_ms: client.connected_ms,
            heartbeat_secs: client.limits.heartbeat_secs,
            max_frame_bytes: client.limits.frame_max,
            max_channels: client.limits.channel_max,
            properties: client.properties.clone(),
            channel_count,
            channels,
        })
    }

    fn close(&self, reason: &str) {
        self.fail(Exception::new(ReplyCode::ConnectionForced, reason));
    }
}
