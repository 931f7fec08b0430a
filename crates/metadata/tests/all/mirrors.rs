//! Mirrors and the states of their topics.

mod growths;
pub(crate) mod revert;

use tidemill_metadata::State;
use tidemill_types::meta::{
    Adoption, Answer, Command, ControlAction, ControlAnswer, ControlCommand, ControlQuery, ControlReply,
    Query, Rejection, Reply, TopicDone, TopicWish,
};
use tidemill_types::mirror::*;
use tidemill_types::tenant::{Tenant, TenantChange, TenantLimits};
use tidemill_types::user::NamePattern;
use tidemill_types::{Claim, Epoch, Offset, SessionId, TopicConfig, TopicId, TopicRecord, Version};
use uuid::Uuid;

use crate::harness::*;

const SOURCE_TOPIC: Option<Uuid> = Some(Uuid::from_u128(7));
const SOURCE_DIGEST: &str = "d0";
/// The topic `t` of the harness.
const T: TopicId = TopicId(1);

fn spec() -> MirrorSpec {
    MirrorSpec::of_everything("old")
}

fn promoting(mode: PromotionMode) -> MirrorSpec {
    MirrorSpec { promote: Some(MirrorPromotion { topics: vec![NamePattern::parse("a")], mode }), ..spec() }
}

fn resync(id: &str, topic: &str) -> MirrorResync {
    MirrorResync { id: id.to_owned(), topics: vec![name(topic)] }
}

fn put(spec: MirrorSpec) -> MirrorChange {
    MirrorChange::Put { spec: Box::new(spec), claim: None, adoption: Adoption::Fail }
}

fn action(change: MirrorChange) -> ControlAction {
    ControlAction::ChangeMirror { name: "m".to_owned(), change }
}

fn request(c: &mut Cluster, change: MirrorChange) -> Result<ControlReply, Rejection> {
    let command = Command::Control(ControlCommand { epoch: None, action: action(change) });
    c.send(SessionId::NONE, command).result.map(|reply| match reply {
        Reply::Control(reply) => reply,
        other => panic!("{other:?}"),
    })
}

fn step(c: &mut Cluster, step: MirrorStep) -> Result<(), Rejection> {
    match request(c, MirrorChange::Steps { version: None, steps: vec![step] })? {
        ControlReply::Each(mut each) => each.remove(0),
        other => panic!("{other:?}"),
    }
}

fn page(state: &State, unless_version: Option<Version>) -> MirrorPage {
    match state.query(&Query::Control(ControlQuery::Mirrors { after: None, unless_version })) {
        Answer::Control(ControlAnswer::Mirrors(page)) => page,
        other => panic!("{other:?}"),
    }
}

fn record(c: &Cluster) -> MirrorRecord {
    page(&c.state, None).mirrors.remove(0)
}

fn topic(c: &Cluster, wanted: &str) -> TopicRecord {
    c.state.topics().find(|topic| topic.name.as_str() == wanted).unwrap().clone()
}

fn copy(c: &Cluster, wanted: &str) -> MirrorTopic {
    c.state.mirror_topic(topic(c, wanted).id).unwrap().clone()
}

fn setting(c: &Cluster, wanted: &str, key: &str) -> Option<String> {
    topic(c, wanted).config.settings.get(key).map(str::to_owned)
}

fn wanted(topic: &str, partitions: u32) -> TopicCopy {
    TopicCopy {
        name: name(topic),
        partitions,
        config: TopicConfig::default(),
        source_topic: SOURCE_TOPIC,
        source_digest: Some(SOURCE_DIGEST.to_owned()),
    }
}

fn set_cluster(c: &mut Cluster, cluster: &str) -> Result<ControlReply, Rejection> {
    let version = record(c).version;
    request(c, MirrorChange::SetSourceCluster { version, cluster: cluster.to_owned() })
}

/// Adds the mirror `m` of cluster `east`, with the topic `a` of two partitions.
fn with_mirror(mut c: Cluster) -> Cluster {
    c.control(ControlAction::RaiseFeatureLevel { level: 15 });
    request(&mut c, put(spec())).unwrap();
    set_cluster(&mut c, "east").unwrap();
    step(&mut c, MirrorStep::Create(wanted("a", 2))).unwrap();
    c
}

fn mirrored() -> Cluster {
    with_mirror(Cluster::new())
}

fn begin(c: &mut Cluster, mode: PromotionMode) -> Result<(), Rejection> {
    let MirrorTopic { topic, version, .. } = copy(c, "a");
    step(c, MirrorStep::BeginPromotion { topic, version, mode })
}

fn finish(c: &mut Cluster, ends: &[i64]) -> Result<(), Rejection> {
    let MirrorTopic { topic, version, .. } = copy(c, "a");
    let ends = ends.iter().map(|end| PromotedEnd { end: Offset(*end), lag: Some(3) }).collect();
    step(c, MirrorStep::FinishPromotion { topic, version, ends, digest: Some("d1".to_owned()) })
}

fn stop(c: &mut Cluster, reason: StopReason) {
    let MirrorTopic { topic, version, .. } = copy(c, "a");
    step(c, MirrorStep::Stop { topic, version, reason, detail: "why".to_owned() }).unwrap();
}

fn alter(
    c: &mut Cluster,
    wanted: &str,
    partitions: Option<u32>,
    keys: &[(&str, &str)],
) -> Result<(), Rejection> {
    let config = Some(TopicConfig { settings: keys.iter().copied().collect(), ..TopicConfig::default() });
    let command = Command::AlterTopic { topic: topic(c, wanted).id, version: None, partitions, config };
    c.send(c.session(11), command).result.map(drop)
}

fn claim_topic(c: &mut Cluster, partitions: u32) -> Result<(), Rejection> {
    let config = TopicConfig { retention_ms: Some(5_000), ..TopicConfig::default() };
    let wish =
        TopicWish { name: name("a"), partitions, config, claim: Some(claim(1)), adoption: Adoption::Fail };
    let ControlReply::Applied(mut each) = c.control(ControlAction::ApplyTopics(vec![wish])) else { panic!() };
    each.remove(0).map(drop)
}

fn adopt(c: &mut Cluster, wanted: &str, failback: bool) -> Result<(), Rejection> {
    let TopicRecord { id, version, .. } = topic(c, wanted);
    step(
        c,
        MirrorStep::Adopt {
            topic: id,
            version,
            source_topic: SOURCE_TOPIC,
            failback,
            source_digest: Some(SOURCE_DIGEST.to_owned()),
        },
    )
}

fn recreate(c: &mut Cluster, name: &str, partitions: u32) -> Result<(), Rejection> {
    let TopicRecord { id, version, .. } = topic(c, name);
    step(c, MirrorStep::Recreate { topic: id, version, copy: wanted(name, partitions) })
}

fn backlog(samples: usize) -> Backlog {
    Backlog { is_first_copy: false, contact_ms: 9_000, samples: vec![(Offset(40), 7_000); samples] }
}

/// One change of each kind, and one step of each kind.
pub(crate) fn samples() -> [(&'static str, ControlAction); 8] {
    let (topic, version, source_topic) = (TopicId(2), Version(3), SOURCE_TOPIC);
    let full = MirrorSpec {
        bytes_per_second: Some(1 << 20),
        resync: Some(resync("1", "b")),
        ..promoting(PromotionMode::Planned)
    };
    let ends = vec![PromotedEnd { end: Offset(300), lag: Some(4) }];
    let steps = vec![
        MirrorStep::Create(wanted("a", 2)),
        MirrorStep::Recreate { topic, version, copy: wanted("a", 1) },
        MirrorStep::Adopt {
            topic,
            version,
            source_topic,
            failback: true,
            source_digest: Some(SOURCE_DIGEST.to_owned()),
        },
        MirrorStep::Attach(topic),
        MirrorStep::Update {
            topic,
            version,
            partitions: 3,
            config: TopicConfig::default(),
            source_digest: Some(SOURCE_DIGEST.to_owned()),
        },
        MirrorStep::Stop { topic, version, reason: StopReason::UnsupportedBatch, detail: "why".to_owned() },
        MirrorStep::Resume { topic, version },
        MirrorStep::OffsetsFlagged { topic, version },
        MirrorStep::CountLost { topic, partition: 1, from: Offset(5), to: Offset(9) },
        MirrorStep::BeginPromotion { topic, version, mode: PromotionMode::Forced },
        MirrorStep::FinishPromotion { topic, version, ends, digest: Some("d1".to_owned()) },
        MirrorStep::NoteBacklog { topic, partition: 1, epoch: Epoch(4), backlog: Some(backlog(1)) },
        MirrorStep::NoteStarted { topic, partitions: vec![0, 1] },
    ];
    [
        ("", MirrorChange::Put { spec: Box::new(full), claim: Some(claim(1)), adoption: Adoption::Take }),
        ("/delete", MirrorChange::Delete { uid: Some(claim(1).uid) }),
        ("/release", MirrorChange::Release(claim(1).uid)),
        ("/resync", MirrorChange::Resync(resync("2", "a"))),
        ("/promote", MirrorChange::Promote { topics: vec![NamePattern::parse("a*")], mode: None }),
        ("/cluster", MirrorChange::SetSourceCluster { version, cluster: "east".to_owned() }),
        (
            "/begin",
            MirrorChange::BeginPromotions {
                version,
                mode: PromotionMode::Planned,
                topics: vec![(topic, version)],
            },
        ),
        ("/steps", MirrorChange::Steps { version: Some(version), steps }),
    ]
    .map(|(name, change)| (name, action(change)))
}

/// A mirror with a promoted topic that has a gap, and a topic that waits for a resync. It also returns the last reply.
pub(crate) fn sample_cluster() -> (Cluster, ControlReply) {
    let mut c = mirrored();
    let lost = MirrorStep::CountLost { topic: TopicId(2), partition: 1, from: Offset(5), to: Offset(9) };
    step(&mut c, lost).unwrap();
    step(&mut c, MirrorStep::NoteStarted { topic: TopicId(2), partitions: vec![0] }).unwrap();
    request(&mut c, put(promoting(PromotionMode::Forced))).unwrap();
    begin(&mut c, PromotionMode::Forced).unwrap();
    finish(&mut c, &[0, 9]).unwrap();
    step(&mut c, MirrorStep::Create(wanted("b", 1))).unwrap();
    let reply = request(&mut c, MirrorChange::Resync(resync("1", "b"))).unwrap();
    (c, reply)
}

#[test]
fn mirrors_need_their_feature_level() {
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 14 });
    assert_eq!(request(&mut c, put(spec())), Err(Rejection::FeatureLevel { needed: 15, level: 14 }));
    let command = Command::Control(ControlCommand { epoch: None, action: action(put(spec())) });
    assert_eq!(tidemill_metadata::needed_level(&command), 15);
}

#[test]
fn an_unchanged_mirror_keeps_its_version_and_stale_steps_are_rejected() {
    let mut c = mirrored();
    let (before, table) = (record(&c), page(&c.state, None).version);
    let Ok(ControlReply::Mirror(applied)) = request(&mut c, put(spec())) else { panic!() };
    assert_eq!((applied.done, &applied.mirror), (TopicDone::Unchanged, &before));
    assert_eq!(page(&c.state, Some(table)), MirrorPage { version: table, ..MirrorPage::default() });

    request(&mut c, MirrorChange::Delete { uid: None }).unwrap();
    request(&mut c, put(spec())).unwrap();
    let stale = MirrorChange::Steps { version: Some(before.version), steps: Vec::new() };
    assert!(matches!(request(&mut c, stale), Err(Rejection::VersionMismatch { .. })));
}

#[test]
fn only_the_holder_replaces_or_deletes_a_claimed_mirror_but_anyone_may_promote() {
    let mut c = mirrored();
    let by =
        |claim: Claim, adoption| MirrorChange::Put { spec: Box::new(spec()), claim: Some(claim), adoption };
    assert!(matches!(request(&mut c, by(claim(1), Adoption::Fail)), Err(Rejection::Claimed { .. })));
    request(&mut c, by(claim(1), Adoption::IfMatches)).unwrap();
    for refused in [by(claim(2), Adoption::Take), put(spec()), MirrorChange::Delete { uid: None }] {
        assert!(matches!(request(&mut c, refused), Err(Rejection::Claimed { holder: Some(_), .. })));
    }
    let mode = Some(PromotionMode::Planned);
    let promote = |topic: &str| MirrorChange::Promote { topics: vec![NamePattern::parse(topic)], mode };
    assert_invalid(&request(&mut c, promote("typo")).unwrap_err(), "topics");
    request(&mut c, promote("a")).unwrap();
    request(&mut c, by(claim(1), Adoption::Fail)).unwrap();
    assert_eq!(begin(&mut c, PromotionMode::Planned), Ok(()));
}

#[test]
fn no_request_sets_or_removes_the_state_or_adds_partitions() {
    let mut c = mirrored();
    alter(&mut c, "a", None, &[("offload.enabled", "true")]).unwrap();
    alter(&mut c, "t", None, &[(MIRROR_STATE, "mirroring"), (MIRROR_DIGEST, "d")]).unwrap();
    assert_eq!(setting(&c, "a", MIRROR_STATE).as_deref(), Some("mirroring"));
    assert!(topic(&c, "t").config.settings.is_empty());
    assert!(matches!(alter(&mut c, "a", Some(3), &[]), Err(Rejection::ReadOnly { .. })));
    assert!(matches!(claim_topic(&mut c, 3), Err(Rejection::ReadOnly { .. })));

    alter(&mut c, "t", None, &[(READ_ONLY, "true")]).unwrap();
    assert!(matches!(alter(&mut c, "t", Some(3), &[(READ_ONLY, "true")]), Err(Rejection::ReadOnly { .. })));
    assert_eq!(alter(&mut c, "t", Some(3), &[]), Ok(()));
}

#[test]
fn a_claimed_topic_keeps_its_configuration_and_follows_the_partition_count() {
    let mut c = mirrored();
    claim_topic(&mut c, 2).unwrap();
    let TopicRecord { id, version, .. } = topic(&c, "a");
    let (config, source_digest) = (TopicConfig::default(), Some("later".to_owned()));
    step(&mut c, MirrorStep::Update { topic: id, version, partitions: 4, config, source_digest }).unwrap();
    assert_eq!(copy(&c, "a").source_digest.as_deref(), Some("later"));
    let after = topic(&c, "a");
    assert_eq!((after.partitions, after.config.retention_ms), (4, Some(5_000)));
    assert!(is_mirroring(&after.config));
}

#[test]
fn only_a_topic_without_records_is_adopted_and_its_owner_is_fenced() {
    let mut written = with_mirror(Cluster::with_open_ledger().0);
    assert!(matches!(adopt(&mut written, "t", false), Err(Rejection::Exists { .. })));

    let mut c = mirrored();
    c.acquire(11, 0);
    let (ledger, (session, epoch)) = (c.create(0), c.owner(0));
    adopt(&mut c, "t", false).unwrap();
    assert!(matches!(c.no(session, append(epoch, None, ledger, 0)), Rejection::EpochMismatch { .. }));
}

#[test]
fn a_failback_needs_a_read_only_topic_at_the_version_that_was_compared() {
    let mut c = with_mirror(Cluster::with_open_ledger().0);
    assert!(adopt(&mut c, "t", true).is_err());
    let version = topic(&c, "t").version;
    alter(&mut c, "t", None, &[(READ_ONLY, "true")]).unwrap();
    let stale = MirrorStep::Adopt {
        topic: T,
        version,
        source_topic: SOURCE_TOPIC,
        failback: true,
        source_digest: Some(SOURCE_DIGEST.to_owned()),
    };
    assert!(matches!(step(&mut c, stale), Err(Rejection::VersionMismatch { .. })));
    adopt(&mut c, "t", true).unwrap();
    assert!(copy(&c, "t").flags_offsets && c.partition(0).owner.is_some());
}

#[test]
fn a_promotion_must_be_requested_and_is_never_undone() {
    let mut c = mirrored();
    assert_conflict(&begin(&mut c, PromotionMode::Forced).unwrap_err(), "not requested");
    stop(&mut c, StopReason::Diverged);
    request(&mut c, put(promoting(PromotionMode::Planned))).unwrap();
    assert_conflict(&begin(&mut c, PromotionMode::Planned).unwrap_err(), "not ready");
    request(&mut c, put(promoting(PromotionMode::Forced))).unwrap();
    begin(&mut c, PromotionMode::Forced).unwrap();
    request(&mut c, put(spec())).unwrap();
    assert_eq!(setting(&c, "a", MIRROR_STATE).as_deref(), Some("promoting"));
    assert_invalid(&finish(&mut c, &[1]).unwrap_err(), "ends");
    finish(&mut c, &[1, 2]).unwrap();
    assert_eq!(topic(&c, "a").config.settings.iter().collect::<Vec<_>>(), [(MIRROR_DIGEST, "d1")]);
    // It has no records, but its clients have moved.
    assert!(adopt(&mut c, "a", false).is_err());
}

#[test]
fn the_topics_of_a_deleted_mirror_stay_read_only_until_a_new_one_continues_them() {
    let mut c = mirrored();
    request(&mut c, MirrorChange::Delete { uid: None }).unwrap();
    assert!(copy(&c, "a").mirror.is_none() && refuses_writes(&topic(&c, "a").config));
    request(&mut c, put(spec())).unwrap();
    assert_eq!(copy(&c, "a").mirror.as_deref(), Some("m"));

    // Under another name, the source is recognised by its cluster ID.
    request(&mut c, MirrorChange::Delete { uid: None }).unwrap();
    request(&mut c, put(MirrorSpec::of_everything("renamed"))).unwrap();
    set_cluster(&mut c, "west").unwrap();
    assert!(step(&mut c, MirrorStep::Attach(TopicId(2))).is_err());
    set_cluster(&mut c, "east").unwrap();
    step(&mut c, MirrorStep::Attach(TopicId(2))).unwrap();
    assert_conflict(&set_cluster(&mut c, "west").unwrap_err(), "another cluster");
}

#[test]
fn a_resync_runs_once_and_keeps_the_claim() {
    let mut c = mirrored();
    claim_topic(&mut c, 2).unwrap();
    stop(&mut c, StopReason::SourceRecreated);
    assert_conflict(&recreate(&mut c, "a", 1).unwrap_err(), "does not wait");
    let resyncing = || put(MirrorSpec { resync: Some(resync("1", "a")), ..spec() });
    request(&mut c, resyncing()).unwrap();
    recreate(&mut c, "a", 1).unwrap();
    let new = topic(&c, "a");
    assert_eq!((new.id, new.partitions, new.config.retention_ms), (TopicId(3), 1, Some(5_000)));
    assert_eq!(c.state.topic_control(new.id).unwrap().claim, Some(claim(1)));
    assert_eq!(copy(&c, "a").state, MirrorState::Mirroring);

    for again in [put(spec()), resyncing(), MirrorChange::Delete { uid: None }, resyncing()] {
        request(&mut c, again).unwrap();
    }
    assert!(record(&c).resyncing.is_empty());
}

#[test]
fn a_resync_never_purges_a_topic_that_is_or_has_been_writable_since() {
    let mut c = mirrored();
    assert_invalid(&request(&mut c, MirrorChange::Resync(resync("1", "t"))).unwrap_err(), "resync.topics");
    alter(&mut c, "t", None, &[(READ_ONLY, "true")]).unwrap();
    request(&mut c, MirrorChange::Resync(resync("1", "t"))).unwrap();
    assert_eq!(record(&c).resync_of(T), Some("1"));
    alter(&mut c, "t", None, &[]).unwrap();
    alter(&mut c, "t", None, &[(READ_ONLY, "true")]).unwrap();
    assert_conflict(&recreate(&mut c, "t", 2).unwrap_err(), "does not wait");
}

#[test]
fn a_tenants_limit_refuses_new_partitions_and_leaves_a_topic_to_be_resynced_whole() {
    let mut c = mirrored();
    let limits = TenantLimits { partitions: Some(2), ..TenantLimits::default() };
    let topics = vec![NamePattern::parse("a*")];
    let tenant = Tenant { name: "shop".to_owned(), topics, limits, ..Tenant::default() };
    c.control(ControlAction::ChangeTenants(TenantChange::Put(Box::new(tenant))));
    assert!(matches!(step(&mut c, MirrorStep::Create(wanted("ab", 1))), Err(Rejection::TenantLimit { .. })));
    request(&mut c, MirrorChange::Resync(resync("1", "a"))).unwrap();
    assert!(matches!(recreate(&mut c, "a", 3), Err(Rejection::TenantLimit { .. })));
    assert_eq!(topic(&c, "a").id, TopicId(2));
    assert_eq!(recreate(&mut c, "a", 2), Ok(()));
}

#[test]
fn a_protected_topic_is_not_resynced_even_if_the_resync_was_requested_first() {
    let mut c = mirrored();
    c.control(ControlAction::RaiseFeatureLevel { level: 18 });
    request(&mut c, MirrorChange::Resync(resync("1", "a"))).unwrap();
    alter(&mut c, "a", None, &[(tidemill_types::protection::TOPIC_KEY, "true")]).unwrap();
    assert!(matches!(recreate(&mut c, "a", 2), Err(Rejection::Protected { .. })));
    assert!(matches!(
        request(&mut c, MirrorChange::Resync(resync("2", "a"))),
        Err(Rejection::Protected { .. })
    ));
    alter(&mut c, "a", None, &[]).unwrap();
    assert_eq!(recreate(&mut c, "a", 2), Ok(()));
}

#[test]
fn a_gap_is_counted_once() {
    let mut c = mirrored();
    for (from, to) in [(5, 9), (5, 9), (5, 12), (20, 21)] {
        let (from, to) = (Offset(from), Offset(to));
        step(&mut c, MirrorStep::CountLost { topic: TopicId(2), partition: 1, from, to }).unwrap();
    }
    assert_eq!(copy(&c, "a").lost, [LostOffsets { partition: 1, end: Offset(21), count: 8 }]);
}

#[test]
fn only_the_current_owner_notes_a_backlog_and_a_promotion_drops_it() {
    let mut c = mirrored();
    let note = |c: &mut Cluster, epoch: Epoch, backlog: Option<Backlog>| {
        step(c, MirrorStep::NoteBacklog { topic: TopicId(2), partition: 1, epoch, backlog })
    };
    assert_eq!(note(&mut c, Epoch(1), Some(backlog(1))), Err(Rejection::EpochMismatch { current: Epoch(0) }));
    assert_invalid(&note(&mut c, Epoch(0), Some(backlog(33))).unwrap_err(), "samples");
    for wanted in [Some(backlog(1)), None, Some(backlog(32))] {
        note(&mut c, Epoch(0), wanted.clone()).unwrap();
        assert_eq!(copy(&c, "a").backlogs.get(&1), wanted.as_ref());
    }
    request(&mut c, put(promoting(PromotionMode::Forced))).unwrap();
    begin(&mut c, PromotionMode::Forced).unwrap();
    assert!(copy(&c, "a").backlogs.is_empty() && note(&mut c, Epoch(0), Some(backlog(1))).is_err());
}

#[test]
fn a_failback_remembers_where_the_records_of_the_earlier_source_end() {
    let (mut c, _) = sample_cluster();
    request(&mut c, put(spec())).unwrap();
    alter(&mut c, "a", None, &[(READ_ONLY, "true")]).unwrap();
    adopt(&mut c, "a", true).unwrap();
    assert_eq!(copy(&c, "a").earlier_ends, [Offset(0), Offset(9)]);
    assert_eq!(copy(&c, "a").started.into_iter().collect::<Vec<_>>(), [0, 1]);
}

#[test]
fn a_promotion_keeps_the_sources_digest_and_removes_read_only_unless_the_topic_is_claimed() {
    for is_claimed in [false, true] {
        let mut c = mirrored();
        if is_claimed {
            claim_topic(&mut c, 2).unwrap();
        }
        alter(&mut c, "a", None, &[(READ_ONLY, "true")]).unwrap();
        request(&mut c, put(promoting(PromotionMode::Forced))).unwrap();
        begin(&mut c, PromotionMode::Forced).unwrap();
        finish(&mut c, &[0, 0]).unwrap();
        assert_eq!(refuses_writes(&topic(&c, "a").config), is_claimed);
        assert_eq!(copy(&c, "a").source_digest.as_deref(), Some(SOURCE_DIGEST));
    }
}

#[test]
fn the_start_of_an_empty_partition_is_stored_once() {
    let mut c = mirrored();
    let note = |partitions| MirrorStep::NoteStarted { topic: TopicId(2), partitions };
    assert_invalid(&step(&mut c, note(vec![0, 2])).unwrap_err(), "partitions");
    step(&mut c, note(vec![1])).unwrap();
    let version = page(&c.state, None).version;
    step(&mut c, note(vec![1])).unwrap();
    assert_eq!(page(&c.state, None).version, version);
    assert_eq!(copy(&c, "a").started.into_iter().collect::<Vec<_>>(), [1]);
}

#[test]
fn a_deleted_topic_takes_its_record_and_its_resync_along() {
    let (mut c, _) = sample_cluster();
    let id = topic(&c, "b").id;
    c.ok(c.session(11), crate::permit().delete_topic(id));
    assert!(c.state.mirror_topic(id).is_none() && record(&c).resyncing.is_empty());
}

#[test]
fn a_snapshot_keeps_everything_and_a_restore_that_loses_records_withdraws_the_digest() {
    let (c, _) = sample_cluster();
    let mut state = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    assert_eq!(page(&state, None), page(&c.state, None));
    state.prepare_restore("s3://b/p", Vec::new());
    assert_eq!(state.check(), Ok(()));
    assert!(state.topic(TopicId(2)).unwrap().config.settings.is_empty());
    assert!(is_mirroring(&state.topic(TopicId(3)).unwrap().config));
}

fn ask_for(c: &mut Cluster, pattern: &str, mode: Option<PromotionMode>) {
    request(c, MirrorChange::Promote { topics: vec![NamePattern::parse(pattern)], mode }).unwrap();
}

/// The command that a leader would plan now.
fn beginning(c: &Cluster) -> MirrorChange {
    let requested = page(&c.state, None).topics.into_iter().filter(|copy| copy.requested.is_some());
    let topics = requested.map(|copy| (copy.topic, copy.version)).collect();
    MirrorChange::BeginPromotions { version: record(c).version, mode: PromotionMode::Planned, topics }
}

fn begun(c: &Cluster) -> usize {
    page(&c.state, None).topics.iter().filter(|copy| copy.state.has_left_source()).count()
}

#[test]
fn more_topics_than_a_batch_begin_their_promotion_together_or_not_at_all() {
    let (mut c, planned) = (mirrored(), Some(PromotionMode::Planned));
    let steps = (0..1_000).map(|n| MirrorStep::Create(wanted(&format!("b{n}"), 1))).collect();
    request(&mut c, MirrorChange::Steps { version: None, steps }).unwrap();
    ask_for(&mut c, "b*", planned);
    let some = beginning(&c);
    assert!(matches!(request(&mut c, some.clone()), Err(Rejection::FeatureLevel { .. })));
    c.control(ControlAction::RaiseFeatureLevel { level: 16 });

    ask_for(&mut c, "a", planned);
    let all = beginning(&c);
    request(&mut c, some).unwrap_err();
    ask_for(&mut c, "b999", None);
    request(&mut c, all.clone()).unwrap_err();
    assert_eq!(begun(&c), 0);
    ask_for(&mut c, "b999", planned);
    request(&mut c, all).unwrap();
    ask_for(&mut c, "*", None);
    assert_eq!(begun(&c), 1_001);
}

#[test]
fn a_stopped_topic_holds_up_a_planned_promotion_unless_the_source_deleted_it() {
    for (reason, expected) in [(StopReason::Diverged, 0), (StopReason::SourceDeleted, 2)] {
        let mut c = mirrored();
        c.control(ControlAction::RaiseFeatureLevel { level: 16 });
        step(&mut c, MirrorStep::Create(wanted("b", 1))).unwrap();
        stop(&mut c, reason);
        ask_for(&mut c, "*", Some(PromotionMode::Planned));
        let change = beginning(&c);
        assert_eq!((request(&mut c, change).is_ok(), begun(&c)), (expected > 0, expected));
    }
}

#[test]
fn a_topic_stays_in_its_planned_promotion_through_a_resync() {
    let mut c = mirrored();
    c.control(ControlAction::RaiseFeatureLevel { level: 16 });
    ask_for(&mut c, "a", Some(PromotionMode::Planned));
    request(&mut c, MirrorChange::Resync(resync("1", "a"))).unwrap();
    recreate(&mut c, "a", 2).unwrap();
    assert_eq!(copy(&c, "a").requested, Some(PromotionMode::Planned));
}

#[test]
fn a_skip_continues_only_a_topic_that_a_batch_has_stopped() {
    let skipping = |c: &Cluster, partition, offset| {
        let MirrorTopic { topic, version, .. } = copy(c, "a");
        MirrorStep::SkipBatch { topic, version, partition, offset: Offset(offset) }
    };
    let mut c = mirrored();
    stop(&mut c, StopReason::UnsupportedBatch);
    let skip = skipping(&c, 1, 7);
    let change = MirrorChange::Steps { version: None, steps: vec![skip.clone()] };
    let command = Command::Control(ControlCommand { epoch: None, action: action(change) });
    assert_eq!(tidemill_metadata::needed_level(&command), 16);
    assert!(matches!(step(&mut c, skip.clone()), Err(Rejection::FeatureLevel { .. })));
    c.control(ControlAction::RaiseFeatureLevel { level: 16 });
    for invalid in [skipping(&c, 2, 7), skipping(&c, 1, -1), skipping(&c, 1, i64::MAX)] {
        step(&mut c, invalid).unwrap_err();
    }
    step(&mut c, skip).unwrap();
    assert!(is_mirroring(&topic(&c, "a").config));
    assert_eq!(copy(&c, "a").lost, [LostOffsets { partition: 1, end: Offset(8), count: 1 }]);

    stop(&mut c, StopReason::Diverged);
    let skip = skipping(&c, 1, 9);
    step(&mut c, skip).unwrap_err();
}
