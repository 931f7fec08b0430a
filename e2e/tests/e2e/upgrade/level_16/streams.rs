//! A stream with a sanitised name, an argument and a record.

use std::net::SocketAddr;

use anyhow::Result;
use tidemill_amqp_wire::{
    Properties, Table, Value,
    methods::{BasicConsume, BasicPublish, BasicQos, QueueDeclare},
};

use super::{super::amqp::Amqp, Set};

const NAME: &str = "Audit:Log";

fn stream(max_age: &str) -> QueueDeclare {
    let arguments = Table::default().with("x-queue-type", "stream").with("x-max-age", max_age);
    QueueDeclare { queue: NAME.to_owned(), durable: true, arguments, ..QueueDeclare::default() }
}

fn login(set: &Set<'_>, address: SocketAddr) -> Result<Amqp> {
    Amqp::login(set.secure, address, &format!("{}-streams", set.prefix))
}

pub(super) fn create(set: &Set<'_>, address: SocketAddr) -> Result<()> {
    let mut amqp = login(set, address)?;
    amqp.call(stream("99Y"))?;
    amqp.publish(
        BasicPublish { routing_key: NAME.into(), ..BasicPublish::default() },
        &Properties::default(),
    )?;
    amqp.call(stream("99Y")).map(drop)
}

pub(super) fn check(set: &Set<'_>, address: SocketAddr) -> Result<()> {
    assert_eq!(login(set, address)?.refusal(stream("1D"))?, 406);
    let mut amqp = login(set, address)?;
    amqp.call(stream("99Y"))?;
    amqp.call(BasicQos { prefetch_count: 1, ..BasicQos::default() })?;
    let arguments = Table::default().with("x-stream-offset", "first");
    amqp.call(BasicConsume { queue: NAME.to_owned(), arguments, ..BasicConsume::default() })?;
    let headers = amqp.require("basic.deliver")?.content.and_then(|content| content.properties.headers);
    assert_eq!(headers, Some(Table::default().with("x-stream-offset", Value::I64(0))));
    Ok(())
}
