//! How the listener layer treats gRPC clients.

use prost::Message;
use prost_types::FileDescriptorSet;
use tidemill_broker_core::{
    ListenerName,
    listener::{Affinity, Authentication, OnAbort, Policy, QuotaPolicy, Traffic, Transport},
};
use tidemill_proto::DESCRIPTORS;
use tidemill_runtime::net::tls::Protocol;

/// Other brokers use this port too, so the limit is far above what the clients of one broker need.
const MAX_CONNECTIONS: usize = 100_000;

pub(crate) const TRANSPORT: Transport = Transport {
    tls: Protocol::Broker,
    // The HTTP/2 preface and a few requests' headers.
    unauthenticated_bytes: 64 << 10,
    await_advertised: None,
    max_unsent_bytes: None,
    on_abort: OnAbort::Finish,
};

/// Its operations are the methods of all described services, such as `tidemill.v1.Producer/Produce`.
pub(crate) fn policy() -> Result<Policy, prost::DecodeError> {
    let mut operations = Vec::new();
    for descriptors in [DESCRIPTORS, tonic_health::pb::FILE_DESCRIPTOR_SET] {
        for file in FileDescriptorSet::decode(descriptors)?.file {
            for service in &file.service {
                for method in &service.method {
                    let name = format!("{}.{}/{}", file.package(), service.name(), method.name());
                    let traffic = traffic(&name);
                    operations.push((name, traffic));
                }
            }
        }
    }
    Ok(Policy {
        name: ListenerName::PRIMARY,
        max_connections: MAX_CONNECTIONS,
        authentication: Authentication::PerRequest { recount_after_expiry: false },
        quota: QuotaPolicy::PerMessage,
        operations,
    })
}

/// What a method such as `tidemill.v1.Producer/Produce` carries.
pub(crate) fn traffic(method: &str) -> Traffic {
    let (streams, writes, reads) = match method.strip_prefix("tidemill.v1.").unwrap_or_default() {
        "Producer/Produce"
        | "Messages/Publish"
        | "Messages/PublishBatch"
        | "Messages/PublishDeadLetter"
        | "Queues/Send"
        | "Exchanges/Publish" => (false, true, false),
        "Producer/ProduceStream" => (true, true, false),
        "Consumer/Fetch"
        | "Messages/Consume"
        | "Queues/Receive"
        | "Queues/PeekMessages"
        | "Schemas/GetSchema"
        | "Schemas/ListSchemas" => (false, false, true),
        "Consumer/FetchStream" | "Messages/ConsumeStream" | "Queues/ReceiveStream" => (true, false, true),
        "Groups/Subscribe" => (true, false, false),
        _ => (false, false, false),
    };
    Traffic { streams, writes, reads }
}

/// What a client's call of a method shows about its connection.
pub(crate) fn affinity(method: &str) -> Affinity {
    match method.strip_prefix("tidemill.v1.").and_then(|method| method.split_once('/')) {
        Some(("Messages" | "Queues" | "Transactions", _)) => Affinity::AnyBroker,
        // These go to the owner of a partition or the coordinator of a group.
        Some(("Producer" | "Consumer", _) | ("Groups", "Subscribe")) => Affinity::ThisBroker,
        _ => Affinity::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_with_its_own_quota_rule_is_an_operation() {
        let operations = policy().unwrap().operations;
        assert_eq!(operations.iter().filter(|(_, traffic)| *traffic != Traffic::default()).count(), 17);
        assert!(operations.iter().any(|(name, _)| name == "grpc.health.v1.Health/Check"));
    }
}
