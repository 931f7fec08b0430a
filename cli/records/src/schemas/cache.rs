//! The schemas and subjects that a consumer has fetched.

use std::{collections::HashMap, sync::Arc};

use tidemill_cli_common::{connect::failed, error::CliError};
use tidemill_client::{ClientError, ErrorCode, Schemas, v1};
use tidemill_types::{schema_framing::SchemaTag, unframed::MAX_UNFRAMED_VERSIONS};

use super::loaded::Loaded;

/// The memory of the parsed schemas. When it is used up, they are fetched again.
const MAX_BYTES: usize = 256 << 20;

/// Why a key or value was not decoded.
pub(super) enum Failure {
    /// The record is printed raw, with this reason.
    Record(String),
    /// The schemas with these ids read different values. The record is printed raw.
    Ambiguous(u32, u32),
    /// The cluster did not respond. The command ends, so that a group commits nothing that a retry would decode.
    Cluster(CliError),
}

impl From<ClientError> for Failure {
    fn from(e: ClientError) -> Self {
        use ErrorCode::{InvalidArgument, PermissionDenied, UnknownTopic};
        match e.code {
            Some(UnknownTopic | PermissionDenied | InvalidArgument) => Self::Record(failed(&e).why),
            _ => Self::Cluster(failed(&e)),
        }
    }
}

pub(super) struct Cache {
    registry: Schemas,
    parsed: HashMap<SchemaTag, Arc<Loaded>>,
    bytes: usize,
    unknown: HashMap<SchemaTag, String>,
    subjects: HashMap<String, Result<Arc<[u32]>, String>>,
}

impl Cache {
    pub(super) fn new(registry: Schemas) -> Self {
        Self { registry, parsed: HashMap::new(), bytes: 0, unknown: HashMap::new(), subjects: HashMap::new() }
    }

    /// Forgets what can change. A schema itself never does.
    pub(super) fn refresh(&mut self) {
        self.unknown.clear();
        self.subjects.clear();
    }

    pub(super) async fn schema(&mut self, tag: SchemaTag) -> Result<Arc<Loaded>, Failure> {
        if let Some(loaded) = self.parsed.get(&tag) {
            return Ok(loaded.clone());
        }
        if let Some(why) = self.unknown.get(&tag) {
            return Err(Failure::Record(why.clone()));
        }
        let response = match tag {
            SchemaTag::Id(id) if id.0 == 0 => {
                return Err(Failure::Record("no schema has the id 0".to_owned()));
            }
            SchemaTag::Id(id) => self.registry.by_id(id.0).await,
            SchemaTag::Guid(guid) => self.registry.by_guid(guid).await,
        };
        let loaded =
            response.map_err(Failure::from).and_then(|found| Loaded::parse(found).map_err(Failure::Record));
        if let Err(Failure::Record(why)) = &loaded {
            self.unknown.insert(tag, why.clone());
        }
        let loaded = Arc::new(loaded?);
        if self.bytes > MAX_BYTES {
            self.parsed.clear();
            self.bytes = 0;
        }
        self.bytes += loaded.schema.memory_bytes();
        self.parsed.insert(tag, loaded.clone());
        Ok(loaded)
    }

    /// The ids of a subject: the current one, and then the others from the newest, including deleted ones.
    pub(super) async fn ids(&mut self, subject: &str) -> Result<Arc<[u32]>, Failure> {
        if let Some(known) = self.subjects.get(subject) {
            return known.clone().map_err(Failure::Record);
        }
        let ids = match self.fetch_ids(subject).await {
            Err(Failure::Record(why)) => Err(why),
            fetched => Ok(fetched?),
        };
        self.subjects.insert(subject.to_owned(), ids.clone());
        ids.map_err(Failure::Record)
    }

    async fn fetch_ids(&self, subject: &str) -> Result<Arc<[u32]>, Failure> {
        let request = v1::ListSchemasRequest {
            subject: subject.to_owned(),
            include_deleted: true,
            include_purged: true,
            ..Default::default()
        };
        let mut versions = self.registry.versions(request).await?;
        if versions.len() > 1 {
            let current = self.registry.describe(subject).await?.current_version;
            versions.sort_by_key(|one| one.version == current);
        }
        Ok(versions.iter().rev().take(MAX_UNFRAMED_VERSIONS).map(|one| one.id).collect())
    }
}
