//! How an imported queue or exchange differs from its definition in RabbitMQ.

use super::file::QueueEntry;
use crate::{VirtualHost, arguments::lifted_limits, names::NAME_KEY};

/// What applies to both queues and exchanges.
pub(super) fn common(vhost: &VirtualHost, name: &str, durable: bool) -> Vec<String> {
    let mut differences = Vec::new();
    if vhost.settings_for(name).get(NAME_KEY).is_some() {
        differences.push(format!("grants and other protocols know it as {}", vhost.exchange(name)));
    }
    if !durable {
        differences.push("it survives a restart although it is not durable".to_owned());
    }
    differences
}

/// `has_type` is whether its arguments or its virtual host have given it a type.
pub(super) fn of_queue(entry: &QueueEntry, has_type: bool) -> Vec<String> {
    let QueueEntry { vhost, method, queue_type } = entry;
    let mut differences = common(vhost, &method.queue, method.durable);
    for name in lifted_limits(&method.arguments) {
        differences.push(format!("{name} is above the maximum, so it sets no limit"));
    }
    if queue_type == "quorum" && !has_type {
        differences.push(
            "it has no x-queue-type, so it is a classic queue without a default delivery limit".to_owned(),
        );
    }
    differences
}

#[cfg(test)]
mod tests {
    use tidemill_amqp_wire::{Table, methods::QueueDeclare};

    use super::*;

    #[test]
    fn limits_and_types_that_do_not_carry_over_are_named() {
        let arguments = Table::default().with("x-message-ttl", i64::MAX).with("x-delivery-limit", 1_000_i64);
        let method = QueueDeclare { queue: "q".to_owned(), arguments, ..QueueDeclare::default() };
        let entry = QueueEntry { vhost: VirtualHost::new("/"), method, queue_type: "quorum".to_owned() };
        assert_eq!(
            of_queue(&entry, false),
            [
                "it survives a restart although it is not durable",
                "x-message-ttl is above the maximum, so it sets no limit",
                "x-delivery-limit is above the maximum, so it sets no limit",
                "it has no x-queue-type, so it is a classic queue without a default delivery limit",
            ]
        );
    }
}
