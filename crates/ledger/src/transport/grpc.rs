//! Separate HTTP/2 connections per bookie, so that a fence never waits behind adds, nor an acknowledgement behind what a reader gets.

mod adds;
mod codes;
mod control;
mod crowd;
mod data;
mod echo;
mod runs;

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture, stream::BoxStream};
use parking_lot::Mutex;
use tidemill_proto::{
    bookie::{
        Identity, ReadRequest, WriteLacRequest, bookie_control_client::BookieControlClient,
        bookie_data_client::BookieDataClient,
    },
    direct::Sending,
};
use tidemill_runtime::net;
use tidemill_types::{BookieId, EntryId, LedgerId, RunPiece};
use tonic::transport::Channel;

pub use self::{control::held, data::read_item};
use self::{crowd::Crowd, runs::Runs};
use super::{AddStream, DiskSpace, NoStream, ReadItem, ReadSpec, StoredLedger, Target, Transport};
use crate::core::{AddAnswer, FenceAnswer, ReadAnswer, Unknown, repair::Held};

/// Largest message taken: a batch of reads with one largest entry on top.
const MAX_MESSAGE: usize = 80 << 20;

/// The data connection; adds go over it without a copy.
type DataClient = BookieDataClient<Sending<Channel>>;

struct Links {
    address: tidemill_types::Endpoint,
    data: Channel,
    reads: Arc<Crowd<ReadRequest>>,
    /// Its first connection is that of `reads`.
    runs: Arc<Runs>,
    control: Channel,
    /// On the control connection.
    lacs: Arc<Crowd<WriteLacRequest>>,
}

/// The product's transport. Cheap to clone.
#[derive(Clone, Default)]
pub struct GrpcTransport {
    bookies: Arc<Mutex<HashMap<BookieId, Arc<Links>>>>,
    /// `None` lets the number of cores decide.
    read_connections: Option<usize>,
    patience: net::Patience,
}

impl GrpcTransport {
    /// No connection yet; they are made when first needed.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Opens up to `count` connections for reads to each bookie, and at least one.
    #[must_use]
    pub fn with_read_connections(self, count: usize) -> Self {
        Self { read_connections: Some(count), ..self }
    }

    fn links(&self, t: &Target) -> Result<Arc<Links>, Unknown> {
        let mut bookies = self.bookies.lock();
        if let Some(p) = bookies.get(&t.bookie).filter(|p| p.address == t.endpoint) {
            return Ok(p.clone());
        }
        let e = endpoint(t)?;
        let dialer = net::Dialer::to(tidemill_types::role::Role::Bookie);
        let data = dialer.lazy_patient(&e, &self.patience);
        let control = dialer.lazy_patient(&e, &self.patience);
        let read_connections = self.read_connections.unwrap_or_else(runs::default_connections).max(1);
        let read_channels: Vec<Channel> =
            (0..read_connections).map(|_| dialer.lazy_bulk(&e, &self.patience)).collect();
        let reads = Crowd::new(read_channels[0].clone());
        let runs = Runs::new(read_channels);
        let lacs = Crowd::new(control.clone());
        let links = Arc::new(Links { address: t.endpoint.clone(), data, reads, runs, control, lacs });
        bookies.insert(t.bookie, links.clone());
        Ok(links)
    }

    fn data(&self, t: &Target) -> Result<DataClient, Unknown> {
        Ok(data_client(self.links(t)?.data.clone()))
    }

    fn control(&self, t: &Target) -> Result<BookieControlClient<Channel>, Unknown> {
        Ok(BookieControlClient::new(self.links(t)?.control.clone())
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE))
    }
}

fn endpoint(t: &Target) -> Result<tonic::transport::Endpoint, Unknown> {
    net::endpoint(&net::host_port(&t.endpoint.host, t.endpoint.port)).map_err(|_| Unknown::Refused)
}

fn data_client(channel: Channel) -> DataClient {
    BookieDataClient::new(Sending(channel))
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE)
}

fn identity(t: &Target) -> Identity {
    tidemill_proto::convert::identity(t.cluster, t.bookie, t.incarnation)
}

impl Transport for GrpcTransport {
    fn open_adds(&self, target: Target) -> BoxFuture<'static, Result<AddStream, NoStream>> {
        match self.data(&target) {
            Ok(client) => adds::open(client, target).boxed(),
            Err(e) => futures::future::ready(Err(NoStream(e))).boxed(),
        }
    }

    fn open_further_adds(&self, target: Target) -> BoxFuture<'static, Result<AddStream, NoStream>> {
        let patience = self.patience.clone();
        Box::pin(async move {
            let dialer = net::Dialer::to(tidemill_types::role::Role::Bookie);
            let channel = dialer.lazy_patient(&endpoint(&target).map_err(NoStream)?, &patience);
            adds::open(data_client(channel), target).await
        })
    }

    fn read(&self, target: Target, spec: ReadSpec) -> BoxFuture<'static, Vec<ReadItem>> {
        match self.links(&target) {
            Ok(links) => links.reads.clone().ask(data::request(&target, spec)).boxed(),
            Err(e) => futures::future::ready(vec![(spec.first, ReadAnswer::Unknown(e))]).boxed(),
        }
    }

    fn read_run(&self, target: Target, spec: ReadSpec) -> BoxFuture<'static, Result<Vec<RunPiece>, Unknown>> {
        match self.links(&target) {
            Ok(links) => links.runs.clone().read(target, spec).boxed(),
            Err(e) => futures::future::ready(Err(e)).boxed(),
        }
    }

    fn fence(&self, target: Target, ledgers: Vec<LedgerId>) -> BoxFuture<'static, Vec<FenceAnswer>> {
        match self.control(&target) {
            Ok(client) => control::fence(client, target, ledgers).boxed(),
            Err(e) => futures::future::ready(vec![FenceAnswer::Unknown(e); ledgers.len()]).boxed(),
        }
    }

    fn recovery_add(&self, target: Target, entries: Vec<Bytes>) -> BoxFuture<'static, Vec<AddAnswer>> {
        match self.control(&target) {
            Ok(client) => control::recovery_add(client, target, entries).boxed(),
            Err(e) => futures::future::ready(vec![AddAnswer::Unknown(e); entries.len()]).boxed(),
        }
    }

    fn read_lac(&self, target: Target, ledger: LedgerId) -> BoxFuture<'static, FenceAnswer> {
        match self.control(&target) {
            Ok(client) => control::read_lac(client, target, ledger).boxed(),
            Err(e) => futures::future::ready(FenceAnswer::Unknown(e)).boxed(),
        }
    }

    fn write_lac(&self, target: Target, ledger: LedgerId, lac: EntryId) -> BoxFuture<'static, bool> {
        let request = WriteLacRequest { identity: Some(identity(&target)), ledger: ledger.0, lac: lac.0 };
        match self.links(&target) {
            Ok(links) => links.lacs.clone().ask(request).boxed(),
            Err(_) => futures::future::ready(false).boxed(),
        }
    }

    fn ranges(
        &self,
        target: Target,
        ledger: LedgerId,
        first: EntryId,
        last: EntryId,
    ) -> BoxFuture<'static, Held> {
        match self.control(&target) {
            Ok(client) => control::ranges(client, target, ledger, first, last).boxed(),
            Err(_) => futures::future::ready(Held::Unknown).boxed(),
        }
    }

    fn list_ledgers(
        &self,
        target: Target,
        after: Option<LedgerId>,
    ) -> BoxFuture<'static, Result<Vec<StoredLedger>, Unknown>> {
        match self.control(&target) {
            Ok(client) => control::list_ledgers(client, target, after).boxed(),
            Err(e) => futures::future::ready(Err(e)).boxed(),
        }
    }

    fn disk_space(&self, target: Target) -> BoxFuture<'static, Option<DiskSpace>> {
        match self.control(&target) {
            Ok(client) => control::disk_space(client, target).boxed(),
            Err(_) => futures::future::ready(None).boxed(),
        }
    }

    fn echo(&self, target: Target, sizes: &'static [usize]) -> BoxStream<'static, ()> {
        let Ok(endpoint) = endpoint(&target) else { return Box::pin(futures::stream::empty()) };
        // A lost packet blocks its whole connection, and must not teach the other connections to wait longer.
        let dialer = net::Dialer::to(tidemill_types::role::Role::Bookie);
        echo::run(dialer.lazy_patient(&endpoint, &net::Patience::default()), &target, sizes)
    }

    fn retain_connections(&self, is_needed: &dyn Fn(BookieId) -> bool) {
        self.bookies.lock().retain(|bookie, _| is_needed(*bookie));
    }
}
