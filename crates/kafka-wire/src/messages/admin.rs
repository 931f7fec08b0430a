//! Topics, configurations and the requests of tools.

use super::TopicPartitions;
use crate::{Code, Uuid, declare::messages};

messages! {
    CreateTopicsRequest { topics: Vec<NewTopic>, timeout_ms: i32, validate_only: bool [1..] }
    NewTopic {
        name: String,
        partitions: i32 = -1,
        replication_factor: i16 = -1,
        assignments: Vec<ReplicaAssignment>,
        configs: Vec<ConfigValue>,
    }
    ReplicaAssignment { index: i32, brokers: Vec<i32> }
    ConfigValue { name: String, value: Option<String> }
    CreateTopicsResponse { throttle_ms: i32 [2..], topics: Vec<CreatedTopic> }
    CreatedTopic {
        name: String,
        id: Uuid [7..],
        error: Code,
        message: Option<String> [1..],
        partitions: i32 [5..] = -1,
        replication_factor: i16 [5..] = -1,
        configs: Option<Vec<CreatedConfig>> [5..],
    }
    CreatedConfig { name: String, value: Option<String>, read_only: bool, source: i8, sensitive: bool }

    DeleteTopicsRequest { topics: Vec<TopicToDelete> [6..], names: Vec<String> [0..=5], timeout_ms: i32 }
    TopicToDelete { name: Option<String>, id: Uuid }
    DeleteTopicsResponse { throttle_ms: i32 [1..], topics: Vec<DeletedTopic> }
    DeletedTopic { name: Option<String>, id: Uuid [6..], error: Code, message: Option<String> [5..] }

    CreatePartitionsRequest { topics: Vec<TopicGrowth>, timeout_ms: i32, validate_only: bool }
    TopicGrowth { name: String, count: i32, assignments: Option<Vec<NewReplicas>> }
    NewReplicas { brokers: Vec<i32> }
    CreatePartitionsResponse { throttle_ms: i32, topics: Vec<GrownTopic> }
    GrownTopic { name: String, error: Code, message: Option<String> }

    DescribeConfigsRequest {
        resources: Vec<ConfigQuery>,
        include_synonyms: bool [1..],
        include_documentation: bool [3..],
    }
    ConfigQuery { kind: i8, name: String, keys: Option<Vec<String>> }
    DescribeConfigsResponse { throttle_ms: i32, resources: Vec<DescribedResource> }
    DescribedResource { error: Code, message: Option<String>, kind: i8, name: String, configs: Vec<DescribedConfig> }
    DescribedConfig {
        name: String,
        value: Option<String>,
        read_only: bool,
        is_default: bool [0],
        source: i8 [1..],
        sensitive: bool,
        synonyms: Vec<ConfigSynonym> [1..],
        value_type: i8 [3..],
        documentation: Option<String> [3..],
    }
    ConfigSynonym { name: String, value: Option<String>, source: i8 }

    AlterConfigsRequest { resources: Vec<ReplacedConfig>, validate_only: bool }
    ReplacedConfig { kind: i8, name: String, configs: Vec<ConfigValue> }
    IncrementalAlterConfigsRequest { resources: Vec<ConfigChanges>, validate_only: bool }
    ConfigChanges { kind: i8, name: String, configs: Vec<ConfigChange> }
    ConfigChange { name: String, operation: i8, value: Option<String> }
    AlterConfigsResponse { throttle_ms: i32, resources: Vec<AlteredResource> }
    AlteredResource { error: Code, message: Option<String>, kind: i8, name: String }

    ListConfigResourcesRequest { kinds: Vec<i8> [1..] }
    ListConfigResourcesResponse { throttle_ms: i32, error: Code, resources: Vec<ConfigResource> }
    ConfigResource { name: String, kind: i8 [1..] }

    DescribeLogDirsRequest { topics: Option<Vec<TopicPartitions>> }
    DescribeLogDirsResponse { throttle_ms: i32, error: Code [3..], dirs: Vec<LogDir> }
    LogDir { error: Code, path: String, topics: Vec<LogDirTopic>, total_bytes: i64 [4..] = -1, usable_bytes: i64 [4..] = -1 }
    LogDirTopic { name: String, partitions: Vec<LogDirPartition> }
    LogDirPartition { index: i32, bytes: i64, offset_lag: i64, future: bool }
}
