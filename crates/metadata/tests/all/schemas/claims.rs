//! Claims of subjects, and the shares of tenants.

use tidemill_types::{
    Claim, RequestId, Revision,
    tenant::{Tenant, TenantChange, TenantLimits},
    user::NamePattern,
};

use super::*;

fn claim(record: Option<Arc<SchemaRecord>>, reverted_to: Option<u32>) -> SchemaAction {
    let claim = Some(Claim { uid: "u".into(), owner: "Schema shop/a".into() });
    let settings = SubjectSettings { compatibility: Some(Compatibility::Full), mode: None };
    SchemaAction::Apply(SubjectUpdate {
        undelete: true,
        record,
        settings,
        control: SubjectControl { claim, reverted_to },
    })
}

/// Subject `a` is claimed, and the first of its two versions is current.
pub(crate) fn sample() -> (Cluster, Command) {
    let mut c = registry();
    send(&mut c, "a", add(1, &[])).unwrap();
    let command = command(&c, "a", claim(Some(record(2, 1, &[])), Some(1)));
    c.lead(command.clone());
    (c, command)
}

#[test]
fn an_update_is_all_or_nothing_and_outdates_what_was_decided_before() {
    let mut c = registry();
    send(&mut c, "a", add(1, &[])).unwrap();
    let (before, late) = (read(&c).position(), command(&c, "a", purge()));
    assert_invalid(&send(&mut c, "a", claim(Some(record(2, 1, &[])), Some(9))).unwrap_err(), "version");
    assert_eq!(read(&c).position(), before);
    send(&mut c, "a", claim(None, None)).unwrap();
    assert!(matches!(c.no(SessionId::NONE, late), Rejection::VersionMismatch { .. }));
    send(&mut c, "a", purge()).unwrap();
    send(&mut c, GLOBAL, SchemaAction::Erase(SchemaId(1))).unwrap();
    assert_eq!(read(&c).memory_bytes(), 0);
}

#[test]
fn only_a_restore_into_a_new_cluster_releases_claims_and_the_current_version_stays() {
    for is_new_cluster in [false, true] {
        let (mut c, _) = sample();
        if is_new_cluster {
            c.state.prepare_restore("file:///bucket", Vec::new());
        } else {
            c.state.prepare_quorum_restore(0);
        }
        c.state = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
        let table = read(&c);
        assert_eq!(
            (table.control("a").claim.is_none(), table.current("a").unwrap().key.number),
            (is_new_cluster, 1)
        );
    }
}

#[test]
fn a_tenant_fills_only_its_share() {
    let mut c = registry();
    c.control(ControlAction::ChangeTenants(TenantChange::Put(Box::new(Tenant {
        name: "shop".into(),
        topics: ["orders", "shop-*"].map(NamePattern::parse).into(),
        limits: TenantLimits { partitions: Some(1), ..TenantLimits::default() },
        ..Tenant::default()
    }))));
    // The harness would encode the whole state for each command.
    let mut send = |subject, action| {
        let request = Request {
            session: SessionId::NONE,
            request: RequestId(0),
            command: command(&c, subject, action),
        };
        c.state.apply(Revision(c.state.revision().0 + 1), &request).result
    };
    let large = |n, id| SchemaAction::Register { record: record(n, MAX_SCHEMA_BYTES, &[]), id, number: None };
    for n in 1..16 {
        send("shop-a", large(n, None)).unwrap();
    }
    assert!(matches!(send("orders-value", large(16, None)), Err(Rejection::TenantLimit { .. })));
    send("orders-eu-value", large(17, None)).unwrap();
    send("shop-a", large(18, Some(SchemaId(99)))).unwrap();
    assert!(matches!(send("shop-b", configure()), Err(Rejection::TenantLimit { .. })));
    for action in [configure(), purge(), SchemaAction::Erase(SchemaId(1)), add(19, &[])] {
        send("shop-a", action).unwrap();
    }
}
