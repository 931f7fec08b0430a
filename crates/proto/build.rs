//! Compiles the .proto files with a compiler in Rust: no protoc on the machine is needed.

use std::{collections::BTreeSet, env, error::Error, fs, path::PathBuf};

use prost::Message;

const FILES: &[&str] = &[
    // For reflection only: tools need them to decode error details.
    "google/rpc/status.proto",
    "google/rpc/error_details.proto",
    "tidemill/v1/common.proto",
    "tidemill/v1/producer.proto",
    "tidemill/v1/consumer.proto",
    "tidemill/v1/metadata.proto",
    "tidemill/v1/admin.proto",
    "tidemill/v1/control.proto",
    "tidemill/v1/group.proto",
    "tidemill/v1/queues.proto",
    "tidemill/v1/exchanges.proto",
    "tidemill/v1/messages.proto",
    "tidemill/v1/mirrors.proto",
    "tidemill/v1/mirror_tools.proto",
    "tidemill/v1/schema_import.proto",
    "tidemill/v1/schemas.proto",
    "tidemill/v1/transactions.proto",
    "tidemill/v1/users.proto",
    "tidemill/bookie/v1/bookie.proto",
    "tidemill/meta/v1/meta.proto",
    "tidemill/queue/v1/peer.proto",
    "tidemill/raft/v1/raft.proto",
];

/// Fields that stay `Bytes`: no copy between the transport's buffer and the disk or the cache.
const BYTES: &[&str] = &[
    ".tidemill.bookie.v1.AddEntry.entry",
    ".tidemill.bookie.v1.ReadResult.bytes",
    ".tidemill.bookie.v1.ReadRunResponse.entries",
    ".tidemill.bookie.v1.RecoveryAddRequest.entries",
    ".tidemill.v1.ProduceRequest.batches",
    ".tidemill.v1.ProduceFrame.batches",
    ".tidemill.v1.PublishBatchRequest.records",
    ".tidemill.v1.OutputList.records",
    ".tidemill.v1.FetchedBatch.batch",
    ".tidemill.v1.Record",
    ".tidemill.v1.Header",
    ".tidemill.v1.TransactionPeerMessage",
    ".tidemill.v1.OutgoingMessage",
    ".tidemill.v1.QueueMessage",
    ".tidemill.v1.RoutedMessage",
    ".tidemill.v1.ConsumedRecord",
    ".tidemill.meta.v1.ProposeRequest.request",
    ".tidemill.meta.v1.WatchEvent",
    ".tidemill.queue.v1.Payload",
    ".tidemill.raft.v1.Envelope.payload",
    ".tidemill.raft.v1.SnapshotPiece.data",
];

fn main() -> Result<(), Box<dyn Error>> {
    // A package has a copy of what the link `proto` leads to. A checkout on Windows may have no links.
    let package = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?);
    let root = package.join(if package.join("proto").is_dir() { "proto" } else { "../../proto" });
    println!("cargo:rerun-if-changed={}", root.display());
    println!("cargo:rerun-if-changed=build.rs");
    let fds = protox::compile(FILES, [&root])?;
    // Every server decodes the descriptors when it starts. Reflection needs the comments, but not the position of every token.
    let mut served = fds.clone();
    for source in served.file.iter_mut().filter_map(|file| file.source_code_info.as_mut()) {
        source.location.retain(|at| {
            at.leading_comments.is_some()
                || at.trailing_comments.is_some()
                || !at.leading_detached_comments.is_empty()
        });
    }
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptor.bin"), served.encode_to_vec())?;
    let mut config = tonic_prost_build::configure();
    for path in BYTES {
        config = config.bytes(path);
    }
    let services = fds.file.iter().filter(|file| !file.service.is_empty());
    let generated: BTreeSet<_> = services.map(|file| out.join(format!("{}.rs", file.package()))).collect();
    let methods = fds.file.iter().flat_map(|file| &file.service).flat_map(|service| &service.method);
    let unary = methods.filter(|method| !method.client_streaming() && !method.server_streaming()).count();
    let mut messages = tonic_prost_build::Config::new();
    // The JSON mapping finds a message by its name.
    messages.enable_type_names();
    config.compile_fds_with_config(fds, messages)?;
    let mut erased = 0;
    for file in generated {
        let (code, calls) = erase_unary_calls(&fs::read_to_string(&file)?);
        fs::write(&file, code)?;
        erased += calls;
    }
    if erased != 2 * unary {
        let found = format!("found {erased} stubs for the clients and servers of {unary} unary methods");
        return Err(format!("{found}: adapt erase_unary_calls to the code that tonic generates").into());
    }
    Ok(())
}

/// Routes the unary stubs in `code` through `src/unary.rs`, and all server stubs through `src/inspect.rs`. Returns the new code
/// and the number of unary stubs.
fn erase_unary_calls(code: &str) -> (String, usize) {
    // Every stub has this line once, before its call.
    const CODEC: &str = "let codec = tonic_prost::ProstCodec::default();";
    const CLIENT: &str = "self.inner.unary(req, path, codec)";
    const SERVER: &str = "grpc.unary(method, req)";
    const ANY_SERVER: &str = "tonic::server::Grpc::new(codec)";
    let mut stubs = code.split(CODEC);
    let (mut code, mut changed) = (stubs.next().unwrap_or_default().to_owned(), 0);
    for stub in stubs {
        if stub.contains(CLIENT) {
            code += &stub.replace(CLIENT, "crate::unary::call(&mut self.inner, req, path)");
            changed += 1;
        } else if stub.contains(SERVER) {
            code += "let codec = crate::unary::ErasedCodec::serving(&method);";
            code += "let codec = crate::inspect::Inspected::new(codec, req.extensions());";
            code += &stub.replace(SERVER, "grpc.unary(crate::unary::ErasedMethod::new(method), req)");
            changed += 1;
        } else if stub.contains(ANY_SERVER) {
            code += "let codec = crate::inspect::codec(req.extensions());";
            code += stub;
        } else {
            code += CODEC;
            code += stub;
        }
    }
    (code, changed)
}
