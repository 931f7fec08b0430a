//! The gRPC transport against a server whose answers tell by which call they came.

use bytes::Bytes;
use futures::{
    future::join_all,
    stream::{self, BoxStream},
};
use tidemill_ledger::{
    core::ReadAnswer,
    transport::{GrpcTransport, ReadSpec, Target, Transport},
};
use tidemill_proto::bookie::{
    self as pb,
    bookie_data_server::{BookieData, BookieDataServer},
};
use tidemill_types::{Endpoint, EntryId, Incarnation, LedgerId};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status, Streaming, transport::Server};

use super::fake::{CLUSTER, Cluster};

/// A shared call ends before the last part of the reads of this ledger.
const CUT: u64 = 1;

struct Telling;

type Answers<T> = BoxStream<'static, Result<T, Status>>;

fn found(entry: i64, by: &'static str) -> pb::ReadResult {
    pb::ReadResult { entry, code: pb::Code::Ok.into(), bytes: by.into() }
}

#[tonic::async_trait]
impl BookieData for Telling {
    type AddStream = Answers<pb::AddResponse>;
    type ReadStream = Answers<pb::ReadResponse>;
    type ReadManyStream = Answers<pb::ReadManyResponse>;
    type ReadRunStream = Answers<pb::ReadRunResponse>;

    async fn read_run(
        &self,
        _: Request<pb::ReadRunRequest>,
    ) -> Result<Response<Self::ReadRunStream>, Status> {
        Err(Status::unimplemented("not used here"))
    }

    async fn add(&self, _: Request<Streaming<pb::AddRequest>>) -> Result<Response<Self::AddStream>, Status> {
        Err(Status::unimplemented("not used here"))
    }

    async fn read(&self, r: Request<pb::ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let results = vec![found(r.get_ref().first, "alone"), found(r.get_ref().last, "alone")];
        Ok(Response::new(Box::pin(stream::iter([Ok(pb::ReadResponse { results })]))))
    }

    /// The first entries of all, then the last ones in the other order.
    async fn read_many(
        &self,
        r: Request<pb::ReadManyRequest>,
    ) -> Result<Response<Self::ReadManyStream>, Status> {
        let reads: Vec<_> = (0..).zip(r.into_inner().reads).collect();
        let part = |read, entry, last| pb::ReadPart { read, last, results: vec![found(entry, "shared")] };
        let first = reads.iter().map(|(n, r)| part(*n, r.first, false)).collect();
        let rest = reads.iter().rev().filter(|(_, r)| r.ledger != CUT).map(|(n, r)| part(*n, r.last, true));
        let messages = [first, rest.collect()].map(|parts| Ok(pb::ReadManyResponse { parts }));
        Ok(Response::new(Box::pin(stream::iter(messages))))
    }
}

#[tokio::test]
async fn parts_find_their_read_and_one_that_is_cut_off_is_made_again_from_its_start() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = Endpoint { host: "127.0.0.1".to_owned(), port: listener.local_addr().unwrap().port() };
    let server = Server::builder().add_service(BookieDataServer::new(Telling));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    let bookie = Cluster::new(1).bookies[0].id;
    let target = Target { cluster: CLUSTER, bookie, incarnation: Incarnation(1), endpoint };
    let t = GrpcTransport::new();
    let spec = |n: u32| ReadSpec {
        ledger: LedgerId((n % 3).into()),
        first: EntryId(n.into()),
        last: EntryId((n + 1).into()),
        max_bytes: 100,
        header_only: false,
        fence: false,
        blocks: false,
    };
    let reads = join_all((0..20).map(|n| t.read(target.clone(), spec(n)))).await;
    for (n, read) in (0..).zip(reads) {
        let by = Bytes::from(if n < 8 || spec(n).ledger.0 == CUT { "alone" } else { "shared" });
        assert_eq!(read, [spec(n).first, spec(n).last].map(|e| (e, ReadAnswer::Found(by.clone()))), "{n}");
    }
}
