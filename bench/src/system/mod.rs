//! The systems that are compared.

mod interface;
mod java;
mod kafka;
mod kafka_listener;
mod members;
mod place;
mod pulsar;
mod rabbitmq;
mod running;
mod segments;
mod sorting;
mod tidemill;

pub(crate) use self::{
    interface::{Owners, System},
    java::maven_packages,
    kafka::Kafka,
    kafka_listener::KafkaListener,
    members::{Layout, Members},
    pulsar::Pulsar,
    rabbitmq::Rabbit,
    running::Running,
    tidemill::{Tidemill, metric},
};
