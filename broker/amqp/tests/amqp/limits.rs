//! The limits of a tenant, and a paused queue.

use tidemill_amqp_wire::methods::ConfirmSelect;
use tidemill_types::{
    tenant::{Tenant, TenantLimits},
    user::NamePattern,
};

use crate::{client::*, harness::*};

#[test]
fn a_full_tenant_refuses_declarations_and_publishes_and_can_still_be_drained() {
    let (cluster, node) = start();
    let mut client = node.connect();
    client.ok(queue("q"));
    client.ok(ConfirmSelect::default());
    client.fill("q", &["kept"]);
    assert_eq!(client.confirms(0, 1), ["ack"]);
    let names = vec![NamePattern::parse("q*")];
    let limits = TenantLimits { partitions: None, queues: Some(1), stored_bytes: Some(0) };
    let tenant =
        Tenant { name: "shop".to_owned(), topics: names.clone(), queues: names, limits, ..Tenant::default() };
    cluster.run(node.core.tenants().apply_tenant(&node.ctx, tenant)).unwrap();

    client.fill("q", &["nacked"]);
    assert_eq!(client.confirms(1, 2), ["nack"]);
    let close = client.refusal(queue("q2"));
    assert!(close.starts_with("channel 406 queue.declare") && close.contains("limit of 1 queues"), "{close}");
    // The new channel has no confirms.
    client.fill("q", &["refused"]);
    let close = client.reopen();
    assert!(close.starts_with("channel 406 basic.publish") && close.contains("stored bytes"), "{close}");
    assert_eq!(client.drain("q"), "kept");

    assert!(cluster.run(node.core.tenants().delete_tenant(&node.ctx, "shop")).unwrap());
    client.ok(ConfirmSelect::default());
    client.fill("q", &["later"]);
    assert_eq!(client.confirms(0, 1), ["ack"]);
}

#[test]
fn a_paused_queue_confirms_publishes_and_delivers_once_it_is_resumed() {
    let (cluster, node) = start();
    let set_paused =
        |paused| cluster.run(node.core.queues().admin().set_paused(&node.ctx, "q", paused)).unwrap();
    let mut client = node.connect();
    client.ok(queue("q"));
    set_paused(true);
    client.ok(ConfirmSelect::default());
    client.fill("q", &["waits"]);
    assert_eq!(client.confirms(0, 1), ["ack"]);
    client.ok(queue("q"));
    assert_eq!(client.get("q"), "basic.get-empty");
    client.ok(consumer("q"));
    assert_eq!(client.count("q"), 1);
    assert!(client.has_nothing_pushed());
    set_paused(false);
    assert_eq!(client.next(), "1 waits");
}
