//! The layers, lowest first, and the packages that belong to one crate alone.

/// A layer. The order of the variants is the order of the layers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Layer {
    /// 0: words, and wrappers that need no other crate of ours. No runtime, no transport.
    Words,
    /// 1: what everything stands on.
    Base,
    /// 1b: the table of a topic's settings.
    OnBase,
    /// 2: pure engines and state machines, without a network.
    Engines,
    /// 3: clients of one service each.
    Clients,
    /// 4: a partition.
    PartitionLog,
    /// 4b: what every part of a broker builds on.
    BrokerBase,
    /// 4c: a broker's topics, groups and transactions.
    BrokerTopics,
    /// 4d: a broker's queues.
    BrokerQueues,
    /// 4e: the whole broker, without any transport.
    BrokerCore,
    /// 5: the roles and the client library. They never depend on each other.
    Roles,
    /// 5b: what the commands of the CLI share.
    CliCommon,
    /// 5c: the commands of the CLI that talk to a cluster.
    CliCommands,
    /// 5d: the benchmarks and `plan`, which build on the other commands.
    CliBench,
    /// 5e: what a user starts.
    Binaries,
    /// 6: tests, benchmarks and the project's commands. They may use anything, each other too.
    Tools,
}

impl Layer {
    /// The layer's number in ARCHITECTURE.md.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Words => "0",
            Self::Base => "1",
            Self::OnBase => "1b",
            Self::Engines => "2",
            Self::Clients => "3",
            Self::PartitionLog => "4",
            Self::BrokerBase => "4b",
            Self::BrokerTopics => "4c",
            Self::BrokerQueues => "4d",
            Self::BrokerCore => "4e",
            Self::Roles => "5",
            Self::CliCommon => "5b",
            Self::CliCommands => "5c",
            Self::CliBench => "5d",
            Self::Binaries => "5e",
            Self::Tools => "6",
        }
    }

    /// The layer of a member of the workspace; nothing for one that the table does not know.
    ///
    /// `meta-client` stands above `metadata` on purpose: the commands of the quorum are its types (docs/adr/0003 and
    /// 0005). What stays apart is `meta`, which alone knows how they are replicated.
    pub(super) fn of(package: &str) -> Option<Self> {
        Some(match package {
            "tidemill-types" | "tidemill-pattern" | "tidemill-aio" | "base2histogram" => Self::Words,
            "tidemill-runtime"
            | "tidemill-proto"
            | "tidemill-record"
            | "tidemill-placement"
            | "tidemill-transaction"
            | "tidemill-queue"
            | "tidemill-fifo"
            | "tidemill-routing"
            | "tidemill-schema"
            | "tidemill-kafka-wire"
            | "tidemill-amqp-wire"
            | "tidemill-auth"
            | "tidemill-certs"
            | "tidemill-group"
            | "tidemill-history"
            | "tidemill-memory"
            | "tidemill-chart"
            | "tidemill-commit" => Self::Base,
            "tidemill-topic-config" | "tidemill-pack" => Self::OnBase,
            "tidemill-storage" | "tidemill-metadata" | "tidemill-crd" => Self::Engines,
            "tidemill-ledger" | "tidemill-offload" | "tidemill-meta-client" | "tidemill-kafka-client" => {
                Self::Clients
            }
            "tidemill-partition-log" => Self::PartitionLog,
            "tidemill-broker-base" => Self::BrokerBase,
            "tidemill-broker-topics" => Self::BrokerTopics,
            "tidemill-broker-queues" => Self::BrokerQueues,
            "tidemill-broker-core" => Self::BrokerCore,
            "tidemill-bookie" | "tidemill-broker" | "tidemill-kafka" | "tidemill-sqs" | "tidemill-amqp"
            | "tidemill-mirror" | "tidemill-registry" | "tidemill-console" | "tidemill-meta"
            | "tidemill-client" => Self::Roles,
            "tidemill-cli-common" => Self::CliCommon,
            "tidemill-cli-admin" | "tidemill-cli-records" => Self::CliCommands,
            "tidemill-cli-bench" | "tidemill-cli-plan" => Self::CliBench,
            "tidemill" | "tidemill-operator" => Self::Binaries,
            "tidemill-sim"
            | "tidemill-sim-cache"
            | "tidemill-sim-cluster"
            | "tidemill-sim-drivers"
            | "tidemill-sim-locks"
            | "tidemill-sim-storage"
            | "tidemill-e2e"
            | "tidemill-smoke"
            | "tidemill-bench"
            | "tidemill-features"
            | "xtask"
            | "xtask-launch" => Self::Tools,
            _ => return None,
        })
    }
}

/// Packages that only some crates may name, so that replacing one touches one place.
pub(super) struct Guard {
    /// The guarded package, and every package whose name goes on with a dash.
    pub(super) package: &'static str,
    /// The crates that may name it.
    pub(super) only: Only,
}

/// Who may name a guarded package. The tools of layer 6 always may.
pub(super) enum Only {
    /// These crates.
    Crates(&'static [&'static str]),
    /// Every crate from this layer upwards.
    From(Layer),
}

/// All guards.
pub(super) const GUARDS: &[Guard] = &[
    Guard { package: "openraft", only: Only::Crates(&["tidemill-meta"]) },
    Guard { package: "kube", only: Only::Crates(&["tidemill-crd", "tidemill-operator"]) },
    Guard { package: "k8s-openapi", only: Only::Crates(&["tidemill-crd", "tidemill-operator"]) },
    Guard { package: "object_store", only: Only::Crates(&["tidemill-offload"]) },
    Guard { package: "fancy-regex", only: Only::Crates(&["tidemill-pattern"]) },
    // Server-side code of gRPC starts with the roles.
    Guard { package: "tonic-health", only: Only::From(Layer::Roles) },
    Guard { package: "tonic-reflection", only: Only::From(Layer::Roles) },
];

/// Crates that no wire protocol may leak into, with the packages that each may not depend on directly. A name also covers
/// the packages that continue it with a dash.
pub(super) const FORBIDDEN: &[(&str, &[&str])] = &[
    ("tidemill-broker-base", &["tonic"]),
    ("tidemill-broker-topics", &["tonic"]),
    ("tidemill-broker-queues", &["tonic"]),
    ("tidemill-broker-core", &["tonic"]),
];

/// Crates with the packages that each may not depend on, even indirectly.
pub(super) const UNREACHABLE: [(&str, &[&str]); 2] = [
    // Applications link it, and only servers need these libraries.
    ("tidemill-client", &["axum", "serde-saphyr", "prometheus-client", "tracing-subscriber"]),
    // It compiles beside the broker, and not after it.
    ("tidemill-cli-admin", &["tidemill-broker-base"]),
];

/// The packages whose binaries are shipped. They may not contain test support.
pub(super) const SHIPPED: [&str; 2] = ["tidemill", "tidemill-operator"];
