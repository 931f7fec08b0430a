//! Runs a connection from its handshake to its close.

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use futures::{
    StreamExt,
    future::{BoxFuture, join, join3},
    stream::FuturesUnordered,
};
use parking_lot::Mutex;
use tidemill_amqp_wire::{Exception, Method, ReplyCode};
use tidemill_broker_core::{
    Deadline, QueueOwner, RequestError,
    listener::{ClientSocket, Session},
};
use tokio::{
    sync::mpsc::{self, UnboundedReceiver, UnboundedSender},
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    Connection, End,
    handshake::{Handshake, Opened},
    input::Input,
    output::{Output, Sink},
    reader,
};
use crate::{
    channel::{self, Mailbox},
    exceptions::exception,
    server::Shared,
};

/// Time from the first byte to `connection.open-ok`, as in RabbitMQ.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the channels may work on their remaining commands without finishing one, after the last frame was read.
const FINISH_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the broker's own `connection.close` waits for that, so that the last confirms come before it.
const FINISH_BEFORE_CLOSE: Duration = Duration::from_secs(1);
/// Time for the client to confirm that close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a socket is still read after a write has failed. The client may have left complete publishes in it.
const READ_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// The stages of a connection's end.
#[derive(Default)]
struct Ending {
    /// No further frame is read.
    begun: CancellationToken,
    /// The channels are closed, and the exclusive queues are deleted.
    finished: CancellationToken,
}

pub(crate) async fn serve(session: Arc<Session>, socket: ClientSocket, shared: Arc<Shared>) {
    let remote = session.info().remote_addr;
    let (source, mut sink) = tokio::io::split(socket);
    let mut input = Input::new(source);
    let mut handshake = Handshake { session: &session, shared: &shared, input: &mut input, sink: &mut sink };
    let opened = timeout(HANDSHAKE_TIMEOUT, Box::pin(handshake.open())).await;
    let end = match opened.unwrap_or_else(|_| Err(End::lost("the handshake has timed out"))) {
        Ok(opened) => Box::pin(run(session, shared, opened, (&mut input, &mut sink))).await,
        Err(end) => {
            if !matches!(timeout(CLOSE_TIMEOUT, handshake.refuse(&end)).await, Ok(Ok(()))) {
                tracing::debug!(?remote, "an AMQP client has not confirmed its refusal");
            }
            end
        }
    };
    match end {
        End::Requested => {}
        End::Failed(error) if error.code == ReplyCode::ConnectionForced => {
            tracing::debug!(?remote, %error, "closing an AMQP connection");
        }
        // The text can contain a client's own, so it is escaped.
        End::Failed(error) => {
            tracing::info!(?remote, error = ?error.to_string(), "closing an AMQP connection");
        }
        End::Lost(why) => tracing::debug!(?remote, why, "an AMQP connection ended"),
    }
}

async fn run(
    session: Arc<Session>,
    shared: Arc<Shared>,
    opened: Opened,
    (input, sink): (&mut Input, &mut Sink),
) -> End {
    let Opened { broker, client, session_end } = opened;
    let owner = broker.queues().temporary().new_owner();
    let connection = &Arc::new(Connection {
        owner: owner.connection(),
        output: Output::new(client.limits.frame_max),
        backlog: super::Backlog::new(session.memory().for_requests()),
        listing: super::Listing::default(),
        failure: Mutex::default(),
        failed: CancellationToken::new(),
        blocks: Mutex::default(),
        was_blocked: AtomicBool::new(false),
        session,
        shared,
        broker,
        client,
    });
    connection.session.set_managed(connection);
    input.tune(connection);
    let ((start, started), ending) = (mpsc::unbounded_channel(), &Ending::default());
    // They are polled in this order, so that busy channels cannot use up the task's budget before the writer has had its turn.
    let ((), end, ()) = join3(
        connection.output.write(sink, connection.client.heartbeat(), connection.session.memory()),
        converse(connection, input, (start, session_end), ending),
        work(connection, started, owner, ending),
    )
    .await;
    end
}

/// Reads until the connection ends, and then closes it.
async fn converse(
    connection: &Arc<Connection>,
    input: &mut Input,
    (start, session_end): (UnboundedSender<(u16, Mailbox)>, BoxFuture<'static, RequestError>),
    ending: &Ending,
) -> End {
    let output = &connection.output;
    let mut end = tokio::select! {
        biased;
        end = interrupted(connection, session_end) => end,
        end = reader::read(connection, input, start) => end,
    };
    ending.begun.cancel();
    match &end {
        End::Requested => ending.finished.cancelled().await,
        End::Failed(exception) => {
            connection.fail(exception.clone());
            let _in_time = Deadline::within(FINISH_BEFORE_CLOSE).bound(ending.finished.cancelled()).await;
        }
        End::Lost(_) => {
            output.close();
            return end;
        }
    }
    let failure = connection.failure.lock().clone();
    if let Some(exception) = failure {
        connection.shared.metrics.count_exception(&exception);
        output.end_with(&exception.connection_close());
        let _in_time = timeout(CLOSE_TIMEOUT, join(output.flushed(), input.discard_until_closed())).await;
        end = End::Failed(exception);
    } else {
        output.end_with(&Method::ConnectionCloseOk);
        output.flushed().await;
    }
    output.close();
    end
}

fn forced(why: &str) -> Exception {
    Exception::new(ReplyCode::ConnectionForced, why)
}

/// Resolves when something other than the client's input ends the connection.
async fn interrupted(connection: &Connection, session_end: BoxFuture<'static, RequestError>) -> End {
    let login_ended = CancellationToken::new();
    let unwritable = async {
        connection.output.closed().await;
        sleep(READ_AFTER_FAILURE).await;
    };
    End::Failed(tokio::select! {
        biased;
        () = connection.failed.cancelled() => connection.failure.lock().clone().unwrap_or_else(|| forced("a channel has failed")),
        () = connection.session.draining().cancelled() => forced("the broker is stopping"),
        error = session_end => exception(&error),
        error = connection.session.cut_off(&login_ended) => exception(&error),
        () = login_ended.cancelled() => forced("the credentials have expired or the user's access has changed; connect again"),
        () = unwritable => return End::lost("the client does not read"),
    })
}

/// Runs the channels until they have finished, and then deletes the exclusive queues.
async fn work(
    connection: &Arc<Connection>,
    started: UnboundedReceiver<(u16, Mailbox)>,
    owner: QueueOwner,
    ending: &Ending,
) {
    let overdue = async {
        ending.begun.cancelled().await;
        let mut before = usize::MAX;
        while connection.backlog.unfinished_bytes() < before {
            before = connection.backlog.unfinished_bytes();
            sleep(FINISH_TIMEOUT).await;
        }
    };
    tokio::select! {
        biased;
        () = run_channels(connection, started) => {}
        () = overdue => connection.fail(forced("the last publishes and acknowledgements may not be stored")),
    }
    owner.close().await;
    ending.finished.cancel();
}

async fn run_channels(connection: &Arc<Connection>, mut started: UnboundedReceiver<(u16, Mailbox)>) {
    let mut channels = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            next = started.recv() => match next {
                Some((number, mailbox)) => channels.push(channel::run(connection.clone(), number, mailbox)),
                None => break,
            },
            Some(()) = channels.next() => {}
        }
    }
    while channels.next().await.is_some() {}
}
