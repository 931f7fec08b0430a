//! Keeps a channel's entry in the management API up to date.

use tidemill_amqp_wire::Method;
use tidemill_broker_core::api::{ChannelOptions, ConsumerDetails};

use super::{Channel, outcomes::Mode};
use crate::names::REPLY_TO;

impl Channel {
    /// Call it before the response to `method` is sent, so that a client which has the response sees the change.
    pub(super) fn update_listing(&self, method: &Method, response: Option<&Method>) {
        let options = ChannelOptions {
            confirms: self.outcomes.mode == Mode::Confirm,
            is_transactional: self.outcomes.mode == Mode::Transaction,
            prefetch: self.prefetch,
            shared_prefetch: self.shared_prefetch,
        };
        let listing = &self.connection.listing;
        listing.set_channel(
            self.number,
            options,
            self.deliveries.as_ref().map(|deliveries| &deliveries.queues),
        );
        if let (Method::BasicConsume(method), Some(Method::BasicConsumeOk(response))) = (method, response)
            && method.queue != REPLY_TO
        {
            let consumer = ConsumerDetails {
                tag: response.consumer_tag.clone(),
                queue: method.queue.clone(),
                stored_queue: self.connection.client.vhost.queue(&method.queue),
                acknowledges: !method.no_ack,
                is_exclusive: method.exclusive,
                prefetch: self.prefetch,
            };
            listing.add_consumer(self.number, consumer);
        }
    }
}
