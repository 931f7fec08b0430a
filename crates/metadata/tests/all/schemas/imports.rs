//! Imports: replaced versions and reserved ids.

use super::*;

/// Version 1 with schema and id `n`.
fn first(subject: &str, n: u8, uses: &[&str], replaces: Option<u32>) -> ImportStep {
    let key = VersionKey { subject: subject.into(), number: 1 };
    let version = SubjectVersion { key, id: SchemaId(n.into()), state: VersionState::Live };
    ImportStep::Version { version, record: Some(record(n, 1, uses)), replaces: replaces.map(SchemaId) }
}

fn import(c: &mut Cluster, steps: &[ImportStep]) -> Result<Reply, Rejection> {
    send(c, GLOBAL, SchemaAction::Import(steps.to_vec()))
}

pub(crate) fn sample() -> Command {
    let level = ImportStep::Level { subject: "a".into(), compatibility: Some(Compatibility::Full) };
    let steps = vec![first("a", 2, &[], Some(1)), level, ImportStep::ReserveIds(1_000)];
    command(&registry(), GLOBAL, SchemaAction::Import(steps))
}

#[test]
fn a_replaced_id_stays_readable_in_replicas_and_snapshots_until_it_is_erased() {
    let mut c = registry();
    send(&mut c, "a", add(1, &[])).unwrap();
    let mut replica = read(&c);
    c.lead(sample());
    follow(&mut replica, &c.state);
    c.lead(sample());
    c.state = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    assert_eq!(read(&c).position(), replica.position());
    for table in [replica, read(&c)] {
        assert_eq!(numbers_and_ids(&table, "a"), [(1, 2)]);
        let uses: Vec<_> = table.versions_of(SchemaId(1)).map(|v| (v.id.0, v.state)).collect();
        assert_eq!(uses, [(1, VersionState::Purged)]);
    }
    send(&mut c, GLOBAL, SchemaAction::Erase(SchemaId(1))).unwrap();
    send(&mut c, "a", add(3, &[])).unwrap();
    assert_eq!(numbers_and_ids(&read(&c), "a"), [(1, 2), (2, 1_003)]);
}

#[test]
fn an_import_is_all_or_nothing_and_never_redirects_a_reference() {
    let mut c = registry();
    import(&mut c, &[first("a", 1, &[], None), first("b", 2, &["a"], None)]).unwrap();
    let before = read(&c).position();
    for step in [first("a", 3, &[], Some(1)), first("b", 3, &[], None), first("b", 3, &["b"], Some(2))] {
        let result = import(&mut c, &[first("c", 9, &[], None), step]);
        assert!(matches!(result, Err(Rejection::Conflict { .. })), "{result:?}");
        assert_eq!(read(&c).position(), before);
    }
}

#[test]
fn ids_stay_reserved_in_an_empty_registry() {
    let mut c = registry();
    import(&mut c, &[ImportStep::ReserveIds(50)]).unwrap();
    c.state = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    send(&mut c, "a", add(1, &[])).unwrap();
    assert_eq!(numbers_and_ids(&read(&c), "a"), [(1, 51)]);
}

#[test]
fn only_a_live_version_becomes_the_current_one() {
    let mut c = registry();
    for n in [1, 2] {
        send(&mut c, "a", add(n, &[])).unwrap();
    }
    for (number, is_live, reverted_to) in [(1, true, Some(1)), (3, false, Some(1)), (2, true, None)] {
        let step = ImportStep::Current(VersionKey { subject: "a".into(), number });
        assert_eq!(import(&mut c, &[step]).is_ok(), is_live);
        c.state = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
        assert_eq!(read(&c).control("a").reverted_to, reverted_to);
    }
}
