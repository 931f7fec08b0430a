//! The Schemas service, through the Rust client. The brokers have no REST listener.

use tidemill_client::{Client, ClientConfig, ClientError, ErrorCode, Schemas, Subcode, v1};
use v1::{Adoption, ApplySchemaRequest as Apply, SchemaCompatibility as Level};

use crate::harness::{Broker, Cluster};

async fn start() -> (Cluster, Broker, Schemas) {
    let cluster = Cluster::start(3).await;
    let broker = cluster.broker("a").await;
    let client = Client::connect(ClientConfig::new([broker.address.clone()])).await.unwrap();
    (cluster, broker, client.schemas())
}

/// A Protobuf message with the name of its subject. It imports the first version of each of `uses`.
fn message(subject: &str, fields: &str, uses: &[&str]) -> Apply {
    let imports: Vec<_> = uses.iter().map(|name| format!("import \"{name}\";")).collect();
    let reference =
        |name: &&str| v1::SchemaReference { name: (*name).into(), subject: (*name).into(), version: 1 };
    let definition = v1::SchemaDefinition {
        r#type: v1::SchemaType::Protobuf.into(),
        text: format!("syntax = \"proto3\"; {} message {subject} {{ {fields} }}", imports.concat()),
        references: uses.iter().map(reference).collect(),
    };
    Apply { subject: subject.into(), definition: Some(definition), ..Default::default() }
}

const FIRST: &str = "int32 id = 1;";
const SECOND: &str = "int32 id = 1; string note = 2;";
const INCOMPATIBLE: &str = "string id = 1;";

fn order(fields: &str) -> Apply {
    message("Order", fields, &[])
}

fn claimed(uid: &str, fields: &str, adoption: Adoption, level: Level) -> Apply {
    let claim = Some(v1::SubjectClaim { uid: uid.into(), owner: format!("Schema shop/{uid}") });
    Apply { claim, adoption: adoption.into(), compatibility: level.into(), ..order(fields) }
}

fn deletion(subject: &str, uid: &str, permanent: bool) -> v1::DeleteSubjectRequest {
    v1::DeleteSubjectRequest { subject: subject.into(), claim_uid: uid.into(), permanent, version: None }
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, ClientError>, subcode: Subcode<'_>, text: &str) {
    let error = result.unwrap_err();
    assert!(error.subcode() == Some(subcode) && error.message.contains(text), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subject_is_adopted_whole_or_not_at_all_and_only_its_holder_changes_it() {
    let (cluster, broker, schemas) = start().await;
    let first = schemas.apply(order(FIRST)).await.unwrap().schema;
    let before = schemas.describe("Order").await.unwrap();
    for (fields, adoption, why) in [
        (FIRST, Adoption::Fail, "is not claimed"),
        (SECOND, Adoption::IfMatches, "another definition"),
        (FIRST, Adoption::IfMatches, "Backward instead of Full"),
    ] {
        assert_refused(
            schemas.apply(claimed("a", fields, adoption, Level::Full)).await,
            Subcode::SUBJECT_CLAIMED,
            why,
        );
    }
    let take = |uid, fields| claimed(uid, fields, Adoption::Take, Level::Full);
    let refused = schemas.apply(take("a", INCOMPATIBLE)).await.unwrap();
    assert_eq!(
        (refused.changed, refused.findings[0].version, &*refused.findings[0].path),
        (false, 1, "Order.id")
    );
    assert!(schemas.apply(Apply { dry_run: true, ..take("a", SECOND) }).await.unwrap().registered);
    let stale = schemas.clone().with_operator_epoch(7).apply(take("a", SECOND)).await.unwrap_err();
    assert_eq!(stale.code, Some(ErrorCode::StaleOperatorEpoch));
    assert_eq!(schemas.describe("Order").await.unwrap(), before);

    for changed in [true, false] {
        let applied = schemas.apply(claimed("a", FIRST, Adoption::IfMatches, Level::Backward)).await.unwrap();
        assert_eq!((applied.changed, applied.registered), (changed, false));
    }
    assert_eq!(schemas.apply(order(FIRST)).await.unwrap().schema, first);
    let level =
        v1::ConfigureSubjectRequest { subject: "Order".into(), compatibility: Some(0), ..Default::default() };
    for result in [
        schemas.apply(order(SECOND)).await.map(drop),
        schemas.apply(Apply { compatibility: Level::None.into(), ..order(FIRST) }).await.map(drop),
        schemas.apply(take("b", FIRST)).await.map(drop),
        schemas.delete(deletion("Order", "", false)).await.map(drop),
        schemas.delete(deletion("Order", "b", false)).await.map(drop),
        schemas.configure(level.clone()).await,
    ] {
        assert_refused(result, Subcode::SUBJECT_CLAIMED, "Schema shop/a");
    }
    assert!(schemas.apply(claimed("a", INCOMPATIBLE, Adoption::Fail, Level::None)).await.unwrap().registered);
    for (uid, released) in [("b", false), ("a", true), ("a", false)] {
        assert_eq!(schemas.release("Order", uid).await, Ok(released));
    }
    schemas.configure(level).await.unwrap();

    let mode = Some(v1::SubjectMode::ReadOnly.into());
    schemas.configure(v1::ConfigureSubjectRequest { mode, ..Default::default() }).await.unwrap();
    assert!(schemas.apply(take("b", FIRST)).await.unwrap_err().message.contains("READONLY"));
    let race = |uid| schemas.apply(claimed(uid, FIRST, Adoption::Take, Level::Backward));
    let results = futures::future::join_all(["b", "c", "d", "e"].map(race)).await;
    assert_eq!(results.iter().flatten().count(), 1);
    broker.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revert_and_a_re_creation_keep_the_history() {
    let (cluster, broker, schemas) = start().await;
    let apply = async |uid, fields| {
        schemas.apply(claimed(uid, fields, Adoption::Fail, Level::Backward)).await.unwrap()
    };
    let current = async || schemas.version("Order", 0).await.unwrap().schema;
    let (first, second) = (apply("a", SECOND).await.schema, apply("a", FIRST).await.schema);
    let reverted = apply("a", SECOND).await;
    assert_eq!((&reverted.schema, reverted.latest, reverted.registered), (&first, false, false));
    assert!(!schemas.apply(order(FIRST)).await.unwrap().changed);
    assert_eq!(current().await, first);
    // Only the current version has field 2.
    assert_eq!(apply("a", "int32 note = 2;").await.findings[0].version, 1);

    for deleted in [vec![1, 2], vec![]] {
        assert_eq!(schemas.delete(deletion("Order", "a", false)).await, Ok(deleted));
    }
    assert_eq!(apply("b", INCOMPATIBLE).await.findings[0].version, 2);
    assert_refused(schemas.version("Order", 0).await, Subcode::UNKNOWN_SUBJECT, "Order");
    assert_eq!(apply("b", FIRST).await.schema, second);
    assert_eq!((current().await, schemas.describe("Order").await.unwrap().versions), (second, 2));

    apply("b", SECOND).await;
    schemas.release("Order", "b").await.unwrap();
    assert_eq!(current().await, first);
    let third = schemas.apply(order("bool paid = 3;")).await.unwrap().schema;
    assert_eq!(current().await, third);
    broker.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn references_are_resolved_before_their_registration_and_after_their_deletion() {
    let (cluster, broker, schemas) = start().await;
    let chain =
        [message("A", FIRST, &[]), message("B", "A a = 1;", &["A"]), message("C", "B b = 1;", &["B"])];
    let mut pending = Vec::new();
    for request in chain.clone() {
        let tried = schemas.apply(Apply { dry_run: true, pending: pending.clone(), ..request }).await;
        pending.extend(tried.unwrap().schema);
    }
    assert_refused(schemas.apply(chain[1].clone()).await, Subcode::INVALID_SCHEMA, "does not exist");
    for request in chain {
        schemas.apply(request).await.unwrap();
    }
    assert_refused(schemas.delete(deletion("B", "", false)).await, Subcode::SCHEMA_REFERENCED, "\"B\"");
    for (subject, permanent) in [("C", false), ("C", true), ("B", false), ("B", true)] {
        schemas.delete(deletion(subject, "", permanent)).await.unwrap();
    }
    let found = schemas.by_id(3).await.unwrap();
    assert_eq!(found.dependencies.iter().map(|used| &used.name).collect::<Vec<_>>(), ["A", "B"]);
    let guid = uuid::Uuid::parse_str(&pending[2].guid).unwrap();
    assert_eq!(schemas.by_guid(guid.into_bytes()).await.unwrap(), found);
    let last = v1::GetSchemaRequest { subject: "C".into(), include_deleted: true, ..Default::default() };
    assert_eq!(schemas.get(last).await.unwrap(), found);

    broker.create("orders", 1, &[("schema.value.subject", "B")]).await;
    schemas.erase(3).await.unwrap();
    assert_refused(schemas.by_id(3).await, Subcode::UNKNOWN_SCHEMA, "schema 3");
    assert!(schemas.erase(2).await.unwrap_err().message.contains("topic orders uses"));
    broker.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_come_in_pages() {
    let (cluster, broker, schemas) = start().await;
    for (subject, fields) in
        [("A", FIRST), ("B", FIRST), ("B", SECOND), ("Ba", FIRST), ("Bb", FIRST), ("C", FIRST)]
    {
        schemas.apply(message(subject, fields, &[])).await.unwrap();
    }
    schemas.delete(deletion("Ba", "", false)).await.unwrap();
    for (subject, prefix, include_deleted, ids) in
        [("B", "", true, &[2, 3][..]), ("", "B", false, &[2, 3, 5]), ("", "B", true, &[2, 3, 4, 5])]
    {
        let request = v1::ListSchemasRequest {
            subject: subject.into(),
            prefix: prefix.into(),
            include_deleted,
            page_size: 1,
            ..Default::default()
        };
        assert_eq!(schemas.versions(request).await.unwrap().iter().map(|v| v.id).collect::<Vec<_>>(), ids);
    }
    let (mut stub, mut page_token) =
        (v1::schemas_client::SchemasClient::new(broker.channel()), String::new());
    for names in [["A", "B"], ["Bb", "C"]] {
        let request = v1::ListSubjectsRequest { page_size: 2, page_token, ..Default::default() };
        let page = stub.list_subjects(request).await.unwrap().into_inner();
        assert_eq!(page.subjects.iter().map(|subject| &subject.name).collect::<Vec<_>>(), names);
        page_token = page.next_page_token;
    }
    assert_eq!(page_token, "");
    assert_eq!(schemas.subjects("Ba", true).await.unwrap()[0].deleted_versions, 1);

    let (subject, definition) = (String::from("B"), message("B", SECOND, &[]).definition);
    let request = v1::LookUpSchemaRequest { subject, definition, include_deleted: false };
    assert_eq!(schemas.look_up(request).await.unwrap().version, 2);
    for (version, level, count) in
        [(0, Level::Unspecified, 1), (1, Level::Unspecified, 0), (0, Level::None, 0)]
    {
        let definition = message("B", "int32 note = 2;", &[]).definition;
        let request = v1::CheckSchemaRequest {
            subject: "B".into(),
            definition,
            version,
            compatibility: level.into(),
            pending: Vec::new(),
        };
        assert_eq!(schemas.check(request).await.unwrap().len(), count);
    }
    broker.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_requests_name_their_field_and_change_nothing() {
    let (cluster, broker, schemas) = start().await;
    let apply = async |request| schemas.apply(request).await.unwrap_err();
    let list = async |page_size, token: &str| {
        schemas
            .versions(v1::ListSchemasRequest { page_size, page_token: token.into(), ..Default::default() })
            .await
            .unwrap_err()
    };
    let pending = vec![v1::SchemaVersion { definition: order(FIRST).definition, ..Default::default() }];
    for (error, field) in [
        (apply(Apply { subject: String::new(), ..order(FIRST) }).await, "subject"),
        (apply(Apply { definition: None, ..order(FIRST) }).await, "definition"),
        (
            apply(Apply { definition: Some(v1::SchemaDefinition::default()), ..order(FIRST) }).await,
            "definition.type",
        ),
        (apply(Apply { compatibility: 99, ..order(FIRST) }).await, "compatibility"),
        (apply(Apply { pending, ..order(FIRST) }).await, "pending"),
        (apply(claimed("", FIRST, Adoption::Take, Level::Full)).await, "claim.uid"),
        (apply(claimed("a", "Absent a = 1;", Adoption::Take, Level::Full)).await, "Absent"),
        (apply(order(&" ".repeat(600 << 10))).await, "INVALID_SCHEMA"),
        (apply(message("Order", FIRST, &["A"; 101])).await, "references"),
        (list(1_001, "").await, "page_size"),
        (list(0, "x").await, "page_token"),
        (schemas.by_id(0).await.unwrap_err(), "an id from 1"),
        (
            schemas.get(v1::GetSchemaRequest { guid: "x".into(), ..Default::default() }).await.unwrap_err(),
            "guid",
        ),
        (schemas.configure(v1::ConfigureSubjectRequest::default()).await.unwrap_err(), "compatibility"),
        (schemas.release("Order", "").await.unwrap_err(), "claim_uid"),
    ] {
        assert!(
            error.code == Some(ErrorCode::InvalidArgument) && error.message.contains(field),
            "{field}: {error}"
        );
    }
    assert_eq!(schemas.subjects("", true).await, Ok(Vec::new()));
    broker.kill().await;
    cluster.stop().await;
}
