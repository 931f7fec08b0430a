//! gRPC messages, clients and servers, made from `proto/`, and the conversions between them and the types of
//! `tidemill-types`.

pub mod convert;
pub mod direct;
mod disk;
pub mod exchanges;
pub mod inspect;
mod mirrors;
pub mod policies;
mod unary;
pub mod users;

/// gRPC metadata with the id of the cluster that a request is meant for. A broker of another cluster refuses the request.
pub const CLUSTER_ID: &str = "tidemill-cluster-id";

/// Encoded `FileDescriptorSet` of all services, for reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptor.bin"));

macro_rules! package {
    ($(#[$doc:meta])* $name:ident, $package:literal) => {
        $(#[$doc])*
        #[allow(missing_docs, reason = "generated: the comments stand in the .proto files")]
        #[allow(clippy::all, clippy::pedantic, unreachable_pub, unused_qualifications, reason = "generated")]
        pub mod $name {
            tonic::include_proto!($package);
        }
    };
}

package!(
    /// Client-facing services.
    v1,
    "tidemill.v1"
);
package!(
    /// The bookie's services.
    bookie,
    "tidemill.bookie.v1"
);
package!(
    /// The metadata quorum's service.
    meta,
    "tidemill.meta.v1"
);
package!(
    /// Queue requests between brokers.
    queue_peer,
    "tidemill.queue.v1"
);
package!(
    /// Between members of the quorum.
    raft,
    "tidemill.raft.v1"
);
