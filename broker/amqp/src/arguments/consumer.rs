//! The arguments of `basic.consume`.

use std::time::Duration;

use tidemill_amqp_wire::{Exception, methods::BasicConsume};
use tidemill_broker_core::api::ConsumerSpec;

use super::{Arguments, stream::STREAM_OFFSET};
use crate::VirtualHost;

/// What `basic.consume` asks the core for, with the channel's prefetch.
pub(crate) fn consumer_spec(
    vhost: &VirtualHost,
    method: &BasicConsume,
    prefetch: u16,
) -> Result<ConsumerSpec, Exception> {
    let label = &vhost.label("queue", &method.queue);
    let arguments = Arguments { table: &method.arguments, label };
    if method.arguments.get(STREAM_OFFSET).is_some() {
        return Err(arguments.invalid(STREAM_OFFSET, "none, because the queue is not a stream"));
    }
    let priority = arguments.integer("x-priority", &(i64::MIN..=i64::MAX))?.unwrap_or(0);
    let timeout_ms = arguments.integer("x-consumer-timeout", &(1..=i64::MAX))?;
    Ok(ConsumerSpec {
        queue: vhost.queue(&method.queue),
        prefetch: prefetch.into(),
        auto_ack: method.no_ack,
        priority: i32::try_from(priority).unwrap_or(if priority < 0 { i32::MIN } else { i32::MAX }),
        exclusive: method.exclusive,
        timeout: timeout_ms.map(|ms| Duration::from_millis(ms.unsigned_abs())),
    })
}
