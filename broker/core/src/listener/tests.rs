use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::{FutureExt, StreamExt, channel::mpsc};
use tidemill_broker_base::{
    access::{
        Access, GRACE, ListenerName, Method, Principal,
        metrics::AccessMetrics,
        test_users::{authenticate, expired_user, user},
    },
    config::BrokerConfig,
    deadline::Deadline,
    error::RequestError,
    stop::StopTokens,
};
use tidemill_runtime::{
    Metrics,
    net::{ConnectionInfo, Socket, tls::Protocol},
};
use tidemill_types::{ErrorCode, user::Quotas};
use tokio::{io::AsyncReadExt, task::JoinHandle, time::Instant};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{broker::BrokerSlot, fronts::FrontContext};

const PER_REQUEST: Authentication = Authentication::PerRequest { recount_after_expiry: false };

fn listener(authentication: Authentication, quota: QuotaPolicy) -> (Arc<Listener>, FrontContext) {
    let tokens = StopTokens::default();
    let access = Access::new(&BrokerConfig::default(), &AccessMetrics::default()).unwrap();
    let slot = BrokerSlot::new(
        access,
        tidemill_broker_base::memory::Memory::new(&BrokerConfig::default()),
        tokens.stopping.clone(),
    );
    let context = FrontContext::new("b", slot, tokens, Metrics::new());
    let operations = vec![
        ("Write".to_owned(), Traffic { writes: true, ..Traffic::default() }),
        ("Read".to_owned(), Traffic { reads: true, ..Traffic::default() }),
    ];
    let policy = Policy { name: ListenerName("test"), max_connections: 2, authentication, quota, operations };
    (Listener::new(policy, &context), context)
}

fn session(listener: &Arc<Listener>) -> Session {
    listener.attach(ConnectionInfo::default()).unwrap()
}

fn log_in(session: &Session, user: &Principal) -> Result<(), ErrorCode> {
    session.log_in(&session.unauthenticated(Operation::OTHER), user).map_err(|error| error.code())
}

async fn admit(
    session: &Session,
    user: &Principal,
    name: &str,
    bytes: usize,
) -> Result<Admitted, RequestError> {
    let mut request = session.request(session.listener().operation(name));
    request.log_in(&request.unauthenticated(), user.clone())?;
    request.admit(bytes, Deadline::NONE).await
}

/// A listener whose handlers pass their sessions to the test, and return when they are told to.
struct Server {
    context: FrontContext,
    clients: mpsc::UnboundedSender<std::io::Result<Socket>>,
    accepted: mpsc::UnboundedReceiver<(Arc<Session>, CancellationToken)>,
    task: JoinHandle<()>,
}

impl Server {
    fn start(on_abort: OnAbort) -> Self {
        let (listener, context) = listener(PER_REQUEST, QuotaPolicy::Refuse);
        let ((clients, incoming), (report, accepted)) = (mpsc::unbounded(), mpsc::unbounded());
        let transport = Transport {
            tls: Protocol::Http,
            unauthenticated_bytes: 1,
            await_advertised: None,
            max_unsent_bytes: None,
            on_abort,
        };
        let handler = move |session, _| {
            // Cancelling it ends the handler, and it is cancelled when the handler is dropped.
            let end = CancellationToken::new();
            report.unbounded_send((session, end.clone())).unwrap();
            let guard = end.clone().drop_guard();
            end.cancelled_owned().map(move |()| drop(guard)).boxed()
        };
        let task = tokio::spawn(listener.serve_incoming(incoming, transport, Arc::new(handler)));
        Self { context, clients, accepted, task }
    }

    /// Returns `None` if no connection is served. The clock is paused, so the timeout passes only once all tasks are idle.
    async fn next(&mut self) -> Option<(Arc<Session>, CancellationToken)> {
        tokio::time::timeout(Duration::from_secs(60), self.accepted.next()).await.ok().flatten()
    }

    async fn connect(&mut self) -> Option<(Arc<Session>, CancellationToken)> {
        self.clients.unbounded_send(Ok(Socket::Simulated(Box::new(tokio::io::duplex(1).0)))).unwrap();
        self.next().await
    }
}

async fn is_cancelled_soon(token: &CancellationToken) -> bool {
    tokio::time::timeout(Duration::from_secs(60), token.cancelled()).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn a_connection_beyond_the_limit_is_closed_at_once() {
    let mut server = Server::start(OnAbort::Close);
    let (_, first) = server.connect().await.unwrap();
    assert!(server.connect().await.is_some());
    let (mut client, socket) = tokio::io::duplex(1);
    server.clients.unbounded_send(Ok(Socket::Simulated(Box::new(socket)))).unwrap();
    assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
    assert_eq!(server.context.listener_metrics.refused_connections("test").get(), 1);
    first.cancel();
    assert!(server.next().await.is_none());
    assert!(server.connect().await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_closing_listener_drains_its_connections_and_waits_for_them() {
    let mut server = Server::start(OnAbort::Close);
    let (session, end) = server.connect().await.unwrap();
    server.context.tokens.close_server.cancel();
    assert!(session.draining().is_cancelled());
    assert!(!is_cancelled_soon(&end).await);
    assert!(server.clients.is_closed() && !server.task.is_finished());
    end.cancel();
    server.task.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_aborted_listener_closes_or_drains_its_connections_by_policy() {
    for on_abort in [OnAbort::Close, OnAbort::Finish] {
        let mut server = Server::start(on_abort);
        let (session, end) = server.connect().await.unwrap();
        server.task.abort();
        assert!(is_cancelled_soon(session.draining()).await);
        assert_eq!(is_cancelled_soon(&end).await, on_abort == OnAbort::Close);
    }
}

#[tokio::test(start_paused = true)]
async fn the_core_can_close_the_connection_of_a_request() {
    let mut server = Server::start(OnAbort::Close);
    let (session, end) = server.connect().await.unwrap();
    let admitted = session.request(Operation::OTHER).admit(0, Deadline::NONE).await.unwrap();
    admitted.ctx.holder.unwrap().disconnected().cancel();
    assert!(is_cancelled_soon(&end).await);
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_drained_once_the_certificate_that_it_uses_has_expired() {
    let mut server = Server::start(OnAbort::Close);
    let (past, future) = (SystemTime::UNIX_EPOCH, SystemTime::now() + Duration::from_secs(3_600));
    let (session, _) = server.connect().await.unwrap();
    assert_eq!(
        log_in(&session, &authenticate(Method::Certificate, Quotas::default(), Some(future)).await),
        Ok(())
    );
    assert!(!is_cancelled_soon(session.draining()).await);

    let (session, end) = server.connect().await.unwrap();
    assert_eq!(log_in(&session, &expired_user().await), Ok(()));
    assert!(!is_cancelled_soon(session.draining()).await, "a token can be replaced on the same connection");
    assert_eq!(
        log_in(&session, &authenticate(Method::Certificate, Quotas::default(), Some(past)).await),
        Ok(())
    );
    assert!(is_cancelled_soon(session.draining()).await);
    assert!(!is_cancelled_soon(&end).await, "the responses that are owed are still sent");
}

#[tokio::test]
async fn an_attached_session_beyond_the_limit_is_refused() {
    let (listener, _) = listener(PER_REQUEST, QuotaPolicy::Refuse);
    let (first, _second) = (session(&listener), session(&listener));
    let refused = listener.attach(ConnectionInfo::default()).err();
    assert_eq!(refused.map(|error| error.code()), Some(ErrorCode::Overloaded));
    drop(first);
    assert_eq!(listener.connections().get(), 1);
    assert!(listener.attach(ConnectionInfo::default()).is_ok());
}

#[tokio::test]
async fn a_connection_counts_once_against_its_user() {
    for authentication in [PER_REQUEST, Authentication::PerConnection] {
        let (listener, _) = listener(authentication, QuotaPolicy::Refuse);
        let app = user(Method::Token, Quotas { connections: 1, ..Quotas::default() }).await;
        let (first, second) = (session(&listener), session(&listener));
        assert_eq!([log_in(&first, &app), log_in(&first, &app)], [Ok(()), Ok(())]);
        assert_eq!(log_in(&second, &app), Err(ErrorCode::QuotaExceeded));
        drop(first);
        assert_eq!(log_in(&second, &app), Ok(()));
    }
}

#[tokio::test]
async fn a_renewed_connection_leaves_room_for_its_successor_but_only_up_to_the_quota() {
    let app = user(Method::Token, Quotas { connections: 1, ..Quotas::default() }).await;
    let [first, second, third] = [(); 3].map(|()| session(&listener(PER_REQUEST, QuotaPolicy::Refuse).0));
    assert_eq!(log_in(&first, &app), Ok(()));
    assert!(first.make_room_for_successor());
    assert_eq!([log_in(&first, &app), log_in(&second, &app)], [Ok(()), Ok(())]);
    assert!(!second.make_room_for_successor());
    assert_eq!(log_in(&third, &app), Err(ErrorCode::QuotaExceeded));
    drop(first);
    assert_eq!(log_in(&third, &app), Err(ErrorCode::QuotaExceeded));
    assert!(second.make_room_for_successor());
    assert_eq!(log_in(&third, &app), Ok(()));
}

#[tokio::test]
async fn a_login_applies_to_later_requests_and_cannot_change_its_user() {
    let (listener, _) = listener(Authentication::PerConnection, QuotaPolicy::Delay);
    let session = session(&listener);
    assert_eq!(log_in(&session, &user(Method::Token, Quotas::default()).await), Ok(()));
    assert_eq!(log_in(&session, &Principal::SYSTEM), Err(ErrorCode::Unauthenticated));
    let mut request = session.request(listener.operation("Read"));
    assert!(!request.unauthenticated().is_authenticated());
    let ctx = request.admit(0, Deadline::NONE).await.unwrap().ctx;
    assert_eq!((ctx.principal().name(), ctx.operation.as_deref()), ("app", Some("Read")));
}

#[tokio::test(start_paused = true)]
async fn an_expired_login_stops_reading_at_once_and_the_connection_after_a_grace_period() {
    let (listener, _) = listener(Authentication::PerConnection, QuotaPolicy::Delay);
    let (session, reading, began) = (session(&listener), CancellationToken::new(), Instant::now());
    let mut cut_off = Box::pin(session.cut_off(&reading));
    assert!((&mut cut_off).now_or_never().is_none() && !reading.is_cancelled());
    assert_eq!(log_in(&session, &expired_user().await), Ok(()));
    assert!((&mut cut_off).now_or_never().is_none() && reading.is_cancelled());
    assert_eq!(cut_off.await.code(), ErrorCode::AuthenticationExpired);
    assert!(began.elapsed() >= GRACE);
}

#[tokio::test(start_paused = true)]
async fn a_user_over_its_quota_is_refused_or_delayed_by_policy() {
    let quotas = Quotas { bytes_in_per_second: 1_000, ..Quotas::default() };
    for quota in [QuotaPolicy::Refuse, QuotaPolicy::RefuseBeforeBody, QuotaPolicy::Delay] {
        let (session, app) = (session(&listener(PER_REQUEST, quota).0), user(Method::Token, quotas).await);
        let began = Instant::now();
        assert!(admit(&session, &app, "Write", 5_000).await.is_ok());
        let second = admit(&session, &app, "Write", 1).await.map(drop).map_err(|error| error.code());
        let expected =
            if quota == QuotaPolicy::Delay { (Ok(()), 4) } else { (Err(ErrorCode::QuotaExceeded), 0) };
        assert_eq!((second, began.elapsed().as_secs()), expected, "{quota:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_quota_of_bytes_out_holds_back_only_reads_before_the_body() {
    let session = session(&listener(PER_REQUEST, QuotaPolicy::RefuseBeforeBody).0);
    let app = user(Method::Token, Quotas { bytes_out_per_second: 1_000, ..Quotas::default() }).await;
    let meter = admit(&session, &app, "Read", 0).await.unwrap().meter;
    assert_eq!(meter.record_allowance(), Some(1_000));
    assert_eq!(meter.charge_response(3_000), Duration::from_secs(2));
    assert_eq!(meter.record_allowance(), None);
    assert!(admit(&session, &app, "Read", 0).await.is_err());
    assert!(admit(&session, &app, "Write", 0).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_message_waits_for_the_debt_of_earlier_ones() {
    let session = session(&listener(PER_REQUEST, QuotaPolicy::PerMessage).0);
    let app = user(Method::Token, Quotas { bytes_in_per_second: 1_000, ..Quotas::default() }).await;
    let meter = admit(&session, &app, "Write", 0).await.unwrap().meter;
    let charge =
        |bytes| session.request(Operation::OTHER).message_meter(&meter, Deadline::NONE).charge(bytes);
    assert!(charge(2_000).unwrap().is_none());
    assert!(charge(2_000).unwrap().is_some());
    assert_eq!(charge(1).err().map(|error| error.code()), Some(ErrorCode::QuotaExceeded));
}

#[tokio::test]
async fn requests_and_failures_are_counted_by_operation() {
    let (listener, context) = listener(PER_REQUEST, QuotaPolicy::Refuse);
    let session = session(&listener);
    drop(session.request(listener.operation("Write")));
    session.request(listener.operation("Write")).fail();
    drop(session.request(listener.operation("Unlisted")));
    let text = context.metrics.encode();
    let value = |metric: &str, operation: &str| {
        let (name, label) =
            (format!("tidemill_broker_listener_{metric}_total{{"), format!("\"{operation}\""));
        let line = text.lines().find(|line| line.starts_with(&name) && line.contains(&label));
        line.and_then(|line| line.rsplit(' ').next())
    };
    assert_eq!((value("requests", "Write"), value("failures", "Write")), (Some("2"), Some("1")), "{text}");
    assert_eq!((value("requests", "other"), value("requests", "Read")), (Some("1"), None), "{text}");
}
