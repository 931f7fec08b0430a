//! Keeps a late commit or abort from ending the next transaction in the explicit flow (T10).
//!
//! A producer that gets no response repeats its request on a new connection, and begins its next transaction there. The first
//! request may still arrive after that, but only on an older connection than the one that began the transaction.

use crate::{Coordinator, Entry, Producer, TransactionError, TransactionalId};

/// A client's connection to the coordinator's broker. A later connection has a higher number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Connection(pub u64);

impl Coordinator {
    /// The producer has added participants through `connection`, so older ones cannot end the open transaction.
    pub fn note_connection(&mut self, id: &TransactionalId, connection: Connection) {
        if self.entry(id).is_ok_and(Entry::is_open) {
            let oldest = self.connections.entry(id.clone()).or_insert(connection);
            *oldest = connection.max(*oldest);
        }
    }

    /// The log is replayed, and `next` is newer than all existing connections. None of those can end a transaction that is
    /// open now, because the log does not say where it began.
    pub fn distrust_connections_before(&mut self, next: Connection) {
        let open = self.entries().filter(|(_, entry)| entry.is_open());
        self.connections = open.map(|(id, _)| (id.clone(), next)).collect();
    }

    /// Checks that a request to end the producer's transaction may arrive on `connection`.
    ///
    /// # Errors
    /// `ReplacedConnection`.
    pub fn check_connection(
        &self,
        id: &TransactionalId,
        producer: Producer,
        connection: Connection,
    ) -> Result<(), TransactionError> {
        let is_replaced = self.connections.get(id).is_some_and(|oldest| connection < *oldest)
            && self.entry(id).is_ok_and(|entry| entry.producer == producer)
            && self.settings.rules.replaced_connections_end_nothing;
        if is_replaced { Err(TransactionError::ReplacedConnection) } else { Ok(()) }
    }
}
