//! Charges the objects in the mirror of the metadata to the broker's memory.

use tidemill_meta_client::MetaTable;
use tidemill_types::{ErrorCode, MemberRole};

use super::Metadata;
use crate::{error::RequestError, memory::LOG_BYTES};

/// A topic, a group or an exchange, with its name, its settings and its entries in indexes.
const RECORD_BYTES: usize = 1_280;
const BINDING_BYTES: usize = 640;
const PARTITION_BYTES: usize = 256;

/// The numbers of records, bindings and partitions.
pub(super) fn counts(table: &MetaTable) -> (usize, usize, usize) {
    let (exchanges, bindings) = table.routing().counts();
    // These iterate over maps, so they know their lengths.
    let records =
        table.topics().size_hint().0 + table.groups().size_hint().0 + table.temporary_queues().size_hint().0;
    (records + exchanges, bindings, table.partitions().size_hint().0)
}

impl Metadata {
    /// Updates the charge for the mirror.
    pub(crate) fn charge_objects(&self) {
        let (records, bindings, partitions) = counts(&self.mirror.table());
        let bytes = records * RECORD_BYTES + bindings * BINDING_BYTES + partitions * PARTITION_BYTES;
        self.objects.lock().set(bytes);
    }

    /// Refuses to create an object while those that exist use all of their memory. `what` names its kind, in the plural.
    pub fn check_memory_for(&self, what: &str) -> Result<(), RequestError> {
        self.check_memory(what, 0)
    }

    /// Refuses `more` partitions unless each broker has memory for its part of them.
    pub fn check_memory_for_partitions(&self, what: &str, more: u64) -> Result<(), RequestError> {
        let brokers = self.mirror.table().members_of(MemberRole::Broker).count().max(1);
        self.check_memory(what, more * (PARTITION_BYTES + LOG_BYTES / brokers) as u64)
    }

    fn check_memory(&self, what: &str, bytes: u64) -> Result<(), RequestError> {
        self.charge_objects();
        let pool = &self.node.pools().objects;
        if pool.used() + bytes < pool.capacity() {
            return Ok(());
        }
        let why = format!(
            "the broker has no memory for more {what}: delete unused topics, queues and exchanges, or raise memory-bytes"
        );
        Err(RequestError::new(ErrorCode::WrongState, why)
            .with_field("memory-bytes", "enough for all objects"))
    }
}
