//! A server for the conformance suite of the client libraries, which must see every error as a broker would send it.
//!
//! It prints its loopback address and serves until it is killed. `Messages.Commit` fails as its token says: with the error
//! `CODE` or `CODE/SUBCODE`, or with a status that has no details if the token is the number of a gRPC status code.

use std::io::{Write, stdout};

use tidemill_broker::application_status;
use tidemill_broker_core::RequestError;
use tidemill_proto::v1::{
    self,
    messages_server::{Messages, MessagesServer},
};
use tidemill_types::{ErrorCode, Subcode};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Code, Request, Response, Status, transport::Server};

type Reply<T> = Result<Response<T>, Status>;

struct Errors;

fn status_named(name: &str) -> Status {
    if let Ok(number) = name.parse() {
        return Status::new(Code::from_i32(number), "a status without details");
    }
    let (code, subcode) = name.split_once('/').unwrap_or((name, ""));
    let Some(code) = ErrorCode::from_wire(code) else {
        return Status::invalid_argument(format!("unknown error code {code:?}"));
    };
    let error = RequestError::new(code, "an error with \"quotes\", 100% and ünïcödé");
    application_status(match Subcode::from_wire(subcode) {
        Some(subcode) => error.with_subcode(subcode),
        None => error,
    })
}

fn unimplemented<T>() -> Reply<T> {
    Err(Status::unimplemented("this server has only Commit"))
}

#[tonic::async_trait]
impl Messages for Errors {
    type ConsumeStream = tokio_stream::Empty<Result<v1::ConsumeResponse, Status>>;
    type ConsumeStreamStream = tokio_stream::Empty<Result<v1::ConsumeStreamResponse, Status>>;

    async fn commit(&self, request: Request<v1::CommitRequest>) -> Reply<v1::CommitResponse> {
        Err(status_named(&String::from_utf8_lossy(&request.get_ref().token)))
    }

    async fn commit_progress(&self, _: Request<v1::CommitProgressRequest>) -> Reply<v1::CommitResponse> {
        unimplemented()
    }

    async fn consume(&self, _: Request<v1::ConsumeRequest>) -> Reply<Self::ConsumeStream> {
        unimplemented()
    }

    async fn consume_stream(
        &self,
        _: Request<tonic::Streaming<v1::ConsumeStreamRequest>>,
    ) -> Reply<Self::ConsumeStreamStream> {
        unimplemented()
    }

    async fn init_publisher(&self, _: Request<v1::InitPublisherRequest>) -> Reply<v1::InitPublisherResponse> {
        unimplemented()
    }

    async fn publish(&self, _: Request<v1::PublishRequest>) -> Reply<v1::PublishResponse> {
        unimplemented()
    }

    async fn publish_batch(&self, _: Request<v1::PublishBatchRequest>) -> Reply<v1::PublishBatchResponse> {
        unimplemented()
    }

    async fn publish_dead_letter(
        &self,
        _: Request<v1::PublishDeadLetterRequest>,
    ) -> Reply<v1::PublishDeadLetterResponse> {
        unimplemented()
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    writeln!(stdout(), "{}", listener.local_addr()?)?;
    let connections = TcpListenerStream::new(listener);
    Ok(Server::builder().serve_with_incoming(MessagesServer::new(Errors), connections).await?)
}
