//! The class `tx`. A transaction only holds publishes and settlements back until its commit, which is not atomic.

use std::{collections::BTreeMap, mem};

use futures::future::BoxFuture;
use tidemill_amqp_wire::Exception;
use tidemill_broker_core::{
    Charge, Deadline, RequestContext,
    api::{Disposition, exchanges::RoutedMessage},
};

use super::{
    Channel, REQUEST_TIMEOUT,
    outcomes::{Mandatory, Mode},
};
use crate::{
    connection::BLOCKED_AFTER,
    exceptions::{exception, exchange_exception, precondition_failed},
};

/// The most memory that the publishes of one transaction may take.
const MAX_BYTES: usize = 64 << 20;
/// Its charge grows in steps of this size.
const CHARGE_STEP: usize = 16 << 10;

#[derive(Default)]
pub(super) struct Transaction {
    /// Each with the form in which it was published.
    publishes: Vec<(RoutedMessage, Mandatory)>,
    /// By tag. The channel's unsettled deliveries limit them.
    pub(super) settlements: BTreeMap<u64, Disposition>,
    bytes: usize,
    /// The broker's memory that is reserved for the publishes, from the first one on.
    charge: Option<Charge>,
}

impl Transaction {
    pub(super) fn has_no_publishes(&self) -> bool {
        self.publishes.is_empty()
    }
}

impl Channel {
    pub(super) fn select_transaction(&mut self) -> Result<(), Exception> {
        if self.outcomes.mode == Mode::Confirm {
            return Err(precondition_failed("cannot switch from confirm to tx mode"));
        }
        self.outcomes.mode = Mode::Transaction;
        self.transaction.get_or_insert_default();
        Ok(())
    }

    /// Ends the transaction, and begins the next.
    pub(super) fn take_transaction(&mut self) -> Result<Transaction, Exception> {
        self.transaction
            .as_mut()
            .map(mem::take)
            .ok_or_else(|| precondition_failed("channel is not transactional"))
    }

    /// Adds a publish of `bytes`. One that the core would refuse fails now, so that the commit stores none of the others.
    pub(super) fn stage<'a>(
        &'a mut self,
        ctx: &'a RequestContext,
        message: RoutedMessage,
        published: Mandatory,
        bytes: usize,
    ) -> BoxFuture<'a, Result<(), Exception>> {
        Box::pin(async move {
            let checked = self.outcomes.alongside(self.publisher.check(ctx, &message)).await;
            checked.map_err(|error| {
                exchange_exception(&error, &self.connection.client.vhost, &published.0.exchange)
            })?;
            self.charge_transaction(bytes).await?;
            self.transaction.get_or_insert_default().publishes.push((message, published));
            Ok(())
        })
    }

    /// Waits until the transaction has memory for `bytes` more.
    async fn charge_transaction(&mut self, bytes: usize) -> Result<(), Exception> {
        let (memory, transaction) =
            (self.connection.session.memory(), self.transaction.get_or_insert_default());
        transaction.bytes += bytes;
        let charge = transaction.charge.get_or_insert_with(|| memory.for_staged());
        if transaction.bytes <= charge.bytes() {
            return Ok(());
        }
        let (staged, connection_max) = memory.staged_bytes();
        let others = staged - charge.bytes() as u64;
        let max = usize::try_from(connection_max.saturating_sub(others)).unwrap_or(MAX_BYTES).min(MAX_BYTES);
        if transaction.bytes > max {
            return Err(precondition_failed(format!(
                "the transaction is larger than {max} bytes: commit more often"
            )));
        }
        charge.watch();
        let mut growing =
            std::pin::pin!(charge.grow(transaction.bytes.next_multiple_of(CHARGE_STEP).min(max)));
        if Deadline::within(BLOCKED_AFTER).bound(growing.as_mut()).await.is_ok() {
            return Ok(());
        }
        let why = "other open transactions use the broker's memory";
        let _blocked = self.connection.block(why);
        Deadline::within(REQUEST_TIMEOUT).bound(growing).await.map_err(|_| precondition_failed(why))
    }

    /// Stores the publishes and then the settlements, so that a failure never acknowledges a message whose result is lost.
    pub(super) async fn commit(&mut self, ctx: &RequestContext) -> Result<(), Exception> {
        let Transaction { publishes, settlements, mut charge, .. } = self.take_transaction()?;
        if let Some(charge) = &mut charge {
            charge.unwatch();
        }
        let ctx = &ctx.with_deadline(Deadline::NONE);
        for (message, published) in publishes {
            let accepted = self.outcomes.alongside(self.publisher.publish(ctx, message)).await;
            accepted.map_err(|error| {
                exchange_exception(&error, &self.connection.client.vhost, &published.0.exchange)
            })?;
            self.outcomes.expect_next(published.0.mandatory.then_some(published), None);
        }
        drop(charge);
        self.outcomes.flush().await?;
        let Some(deliveries) = &self.deliveries else { return Ok(()) };
        for (tag, disposition) in settlements {
            deliveries.queues.settle(&[tag], disposition).map_err(|error| exception(&error))?;
        }
        deliveries.queues.flush(Deadline::within(REQUEST_TIMEOUT)).await.map_err(|error| exception(&error))
    }
}
