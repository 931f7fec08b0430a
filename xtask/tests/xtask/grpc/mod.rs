//! Generates the reference of the gRPC API from the `.proto` files, and compares it with the committed page.

mod markdown;

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result};
use protox::prost_reflect::{DescriptorPool, Kind, MethodDescriptor};

use crate::generated::{self, root};

const FOLDER: &str = "tidemill/v1";
/// The methods that the page begins with.
const FOR_APPLICATIONS: [&str; 18] = [
    "Messages.Publish",
    "Messages.InitPublisher",
    "Messages.Consume",
    "Messages.Commit",
    "Messages.CommitProgress",
    "Messages.PublishBatch",
    "Messages.ConsumeStream",
    "Messages.PublishDeadLetter",
    "Queues.Send",
    "Queues.Receive",
    "Queues.Acknowledge",
    "Queues.Release",
    "Queues.Reject",
    "Queues.Extend",
    "Exchanges.Publish",
    "Transactions.InitTransactions",
    "Transactions.CommitTransaction",
    "Transactions.AbortTransaction",
];
/// The methods that only the members of a cluster call. The page leaves them out, and the types that only they use.
const FOR_MEMBERS: [&str; 5] = [
    "Admin.CollectStatistics",
    "Admin.ExportOffsets",
    "Admin.RunMirrorRequest",
    "Admin.RunRecoveryStep",
    "TransactionPeers.Forward",
];

fn compile() -> Result<DescriptorPool> {
    let (protos, mut files) = (root().join("proto").canonicalize()?, BTreeSet::new());
    for entry in fs::read_dir(protos.join(FOLDER))? {
        files.insert(format!("{FOLDER}/{}", entry?.file_name().to_string_lossy()));
    }
    files.retain(|file| file.ends_with(".proto"));
    Ok(DescriptorPool::from_file_descriptor_set(protox::compile(files, [protos])?)?)
}

fn find(pool: &DescriptorPool, names: &[&str]) -> Result<Vec<MethodDescriptor>> {
    let methods: Vec<_> = pool.services().flat_map(|service| Vec::from_iter(service.methods())).collect();
    let named = |name: &&str| {
        let method = methods.iter().find(|method| markdown::short(method.full_name()) == *name);
        method.cloned().with_context(|| format!("the API has no method {name}"))
    };
    names.iter().map(named).collect()
}

/// Appends `kind` and the types of its fields to `found`, unless they are there already.
fn collect(kind: Kind, found: &mut Vec<Kind>) {
    if found.contains(&kind) {
        return;
    }
    match &kind {
        Kind::Message(message) => {
            let fields: Vec<Kind> = message.fields().map(|field| field.kind()).collect();
            if !message.is_map_entry() {
                found.push(kind);
            }
            for field in fields {
                collect(field, found);
            }
        }
        Kind::Enum(_) => found.push(kind),
        _ => {}
    }
}

/// The messages and enums that `methods` use, in the order of their first use.
fn types(methods: &[MethodDescriptor]) -> Vec<Kind> {
    let mut found = Vec::new();
    for message in methods.iter().flat_map(|method| [method.input(), method.output()]) {
        collect(Kind::Message(message), &mut found);
    }
    found
}

fn page() -> Result<String> {
    let pool = compile()?;
    let (first, hidden) = (find(&pool, &FOR_APPLICATIONS)?, find(&pool, &FOR_MEMBERS)?);
    let first_types = types(&first);
    let mut page = include_str!("introduction.txt").to_owned() + &markdown::methods(&first);
    page += "\n## Types for applications\n";
    page.extend(first_types.iter().map(markdown::definition));

    page += "\n## All services\n";
    let (mut services, mut public) = (Vec::from_iter(pool.services()), Vec::new());
    services.sort_by(|a, b| a.name().cmp(b.name()));
    for service in services {
        let methods: Vec<_> = service.methods().filter(|method| !hidden.contains(method)).collect();
        if !methods.is_empty() {
            page += &markdown::service(&service, &methods);
            public.extend(methods);
        }
    }

    page += "\n## Other types\n";
    let others = types(&public).into_iter().filter(|kind| !first_types.contains(kind));
    // Each definition begins with its name, so the set sorts them by name.
    page.extend(others.map(|kind| markdown::definition(&kind)).collect::<BTreeSet<_>>());
    Ok(page)
}

#[test]
fn the_reference_matches_the_proto_files() -> Result<()> {
    generated::check("docs/reference/grpc.md", &page()?, "grpc")
}

#[test]
fn the_reference_leaves_out_what_only_members_use() -> Result<()> {
    let page = page()?;
    assert!(page.contains("`Admin.CreateTopic`") && page.contains("### CreateTopicRequest"));
    for name in ["CollectStatistics", "StatisticsPayload", "TransactionPeer"] {
        assert!(!page.contains(name), "{name}");
    }
    Ok(())
}
