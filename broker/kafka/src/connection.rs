//! One connection: a reader that accepts requests, and a writer that sends their responses in the same order.
//!
//! The reader hands writes to their partitions as they arrive, so that several are in flight. Any other request runs when all
//! earlier ones have their responses, as in Kafka.

use std::{
    future::ready,
    io,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use bytes::Bytes;
use tidemill_broker_core::{
    Broker, BrokerSlot, Deadline, RequestCharge, RequestContext, RequestError, Work,
    listener::{Admitted, ClientSocket, Operation, Session, SessionMemory},
    next_connection,
};
use tidemill_kafka_wire::{
    ApiKey, DecodeError, Reader, RequestHeader, Wire,
    messages::{ProduceRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest},
};
use tidemill_runtime::bulk;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, BufReader},
    sync::{Semaphore, mpsc, oneshot},
    time::timeout,
};

use crate::{
    call::{Call, Settings},
    dispatch::{self, Pending, Reply},
    login::Login,
    responses::{self, CHARGE_FROM, Queued, TRANSFER_TIMEOUT},
    turn_away,
};

/// Largest produce request, in bytes. It is Kafka's default limit.
const MAX_PRODUCE_FRAME: usize = 100 << 20;
/// Largest request of any other API, in bytes.
const MAX_FRAME: usize = 8 << 20;
/// Largest SASL message, and largest request before authentication, in bytes.
const MAX_LOGIN_FRAME: usize = 32 << 10;
/// API key, version, correlation id and the length of the client id.
const MIN_FRAME: usize = 10;
/// Requests of one connection that may wait for their responses.
const MAX_IN_FLIGHT: usize = 64;
/// The same for requests other than writes. They hold their decoded bodies while they wait.
const MAX_WAITING_READS: usize = 2;
/// This much of a request is read before the broker's memory is charged for it. Small requests therefore never wait for
/// memory, and a client cannot take it from others just by announcing a large request.
const UNCHARGED_BYTES: usize = 64 << 10;
/// The most memory that a handler takes for one array element, mainly for copies of a topic's name.
const ELEMENT_BYTES: usize = 1 << 10;
/// The array elements of a request are charged to the broker's memory beyond this number.
const UNCHARGED_ELEMENTS: usize = 2_048;
/// A response from this size on is sent by the bulk threads. Only a consumer that is behind gets so much at once.
const BULK_RESPONSE_BYTES: usize = 512 << 10;
/// A client that is silent for this long is taken not to use SASL. It is below the time that it has to authenticate.
const CERTIFICATE_DELAY: Duration = Duration::from_secs(5);

/// Why a connection is closed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Closed {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the connection was idle or stalled")]
    Timeout(#[from] tokio::time::error::Elapsed),
    #[error("{0}")]
    Broker(#[from] RequestError),
    #[error(
        "a request has {found} bytes; expected {MIN_FRAME} to {max}. Check the client's security.protocol"
    )]
    Length { found: i32, max: usize },
    #[error("version {version} of API {key} is not supported")]
    Unsupported { key: i16, version: i16 },
    #[error("malformed request: {0}")]
    Malformed(#[from] DecodeError),
    #[error("a write with acks=0 failed: {0}")]
    Unacknowledged(String),
}

struct Connection {
    session: Arc<Session>,
    settings: Arc<Settings>,
}

pub(crate) async fn serve(
    session: Arc<Session>,
    socket: ClientSocket,
    settings: Arc<Settings>,
    slot: BrokerSlot,
) {
    let remote = session.info().remote_addr;
    let connection = Connection { session, settings };
    match connection.run(socket, &slot).await {
        Ok(()) => {}
        Err(Closed::Broker(error)) if turn_away::applies(&error) && connection.settings.warnings.allow() => {
            tracing::warn!(remote = remote.map(tracing::field::display), %error, "refused a Kafka connection");
        }
        Err(error @ (Closed::Io(_) | Closed::Timeout(_) | Closed::Broker(_))) => {
            tracing::debug!(?remote, %error, "closing a Kafka connection");
        }
        Err(error) => {
            connection
                .settings
                .metrics
                .rejected
                .inc_by(u64::from(!matches!(error, Closed::Unacknowledged(_))));
            tracing::info!(?remote, %error, "closing a Kafka connection");
            if matches!(error, Closed::Unacknowledged(_)) {
                // The producer would take every further write that is read for a success.
                connection.session.abort();
            }
        }
    }
}

impl Connection {
    async fn run(&self, socket: ClientSocket, slot: &BrokerSlot) -> Result<(), Closed> {
        let broker = slot.get()?.clone();
        let login = Login::new(&broker, &self.session);
        let (input, output) = tokio::io::split(socket);
        let (queue, responses) = mpsc::channel(MAX_IN_FLIGHT);
        // A stopping broker reads no more requests, but sends the responses that it owes.
        let stop = self.session.draining().child_token();
        let read = Box::pin(self.read(&broker, login, BufReader::new(input), queue));
        let read = async { stop.run_until_cancelled(read).await.unwrap_or(Ok(())) };
        tokio::select! {
            result = async { tokio::try_join!(read, self.write(output, responses)) } => result.map(drop),
            error = self.session.cut_off(&stop) => Err(error.into()),
        }
    }

    fn operation(&self, api: ApiKey) -> Operation {
        self.settings.operations.get(&api).copied().unwrap_or(Operation::OTHER)
    }

    /// Waits for the next request. A client that stays silent is authenticated by its certificate.
    async fn next_request(
        &self,
        login: &Login<'_>,
        input: &mut BufReader<impl AsyncRead + Unpin>,
    ) -> Result<(ApiKey, usize, [u8; 4]), Closed> {
        if login.has_unused_certificate() {
            match timeout(CERTIFICATE_DELAY, input.fill_buf()).await {
                Ok(filled) => filled.map(drop)?,
                Err(_) => {
                    Box::pin(login.use_certificate(&self.session.unauthenticated(Operation::OTHER))).await?;
                }
            }
        }
        if input.fill_buf().await?.is_empty() {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        timeout(TRANSFER_TIMEOUT, read_start(input)).await?
    }

    async fn read(
        &self,
        broker: &Arc<Broker>,
        mut login: Login<'_>,
        mut input: BufReader<impl AsyncRead + Unpin>,
        queue: mpsc::Sender<Queued>,
    ) -> Result<(), Closed> {
        let waiting_reads = Arc::new(Semaphore::new(MAX_WAITING_READS));
        let (connection, refused_writes, share_sessions, fetch_sessions) =
            (next_connection(), Arc::default(), Arc::default(), Arc::default());
        let max_elements = self.session.memory().max_decoded_bytes() / ELEMENT_BYTES;
        loop {
            let (api, len, start) = self.next_request(&login, &mut input).await?;
            if !(self.session.is_authenticated() || api == ApiKey::ApiVersions || dispatch::is_sasl(api)) {
                let ctx = self.session.unauthenticated(self.operation(api));
                if let Err(error) = Box::pin(login.use_certificate(&ctx)).await {
                    if turn_away::applies(&error) && len <= MAX_LOGIN_FRAME {
                        let (frame, _) = self.read_frame(&mut input, start, len).await?;
                        let request = RequestHeader::decode(api, frame)?;
                        if let Some(reply) = Box::pin(turn_away::reply(broker, &ctx, request, &error)).await?
                        {
                            send(&queue, Ok(reply)).await?;
                        }
                    }
                    return send(&queue, Err(error.into())).await;
                }
            }
            let mut request = self.session.request(self.operation(api));
            let Admitted { ctx, meter, .. } = request.admit(len, Deadline::NONE).await?;
            let Ok(place) = queue.reserve().await else { return Ok(()) };
            let turn = match api {
                ApiKey::Produce => None,
                _ => waiting_reads.clone().acquire_owned().await.ok(),
            };
            let (frame, mut charge) = self.read_frame(&mut input, start, len).await?;
            self.settings.metrics.count_request(api);
            let (header, mut body) = RequestHeader::decode(api, frame).inspect_err(|_| request.fail())?;
            self.session.set_client_name(&header.client_id);
            body.limit_elements(max_elements);
            if api == ApiKey::ApiVersions {
                let reply = dispatch::api_versions(&meter, header, !self.session.is_open());
                place.send(Queued::Other(Box::pin(ready(Ok(reply)))));
                continue;
            }
            if dispatch::is_sasl(api) {
                drop(place);
                if let Err(error) = Box::pin(sasl(&mut login, &ctx, (header, body), &mut input, &queue)).await
                {
                    request.fail();
                    // The writer closes the connection after it has sent the refusal.
                    return send(&queue, Err(error)).await;
                }
                continue;
            }
            let principal = meter.principal().clone();
            let call = Call {
                broker: broker.clone(),
                settings: self.settings.clone(),
                header,
                ctx,
                meter,
                memory: self.session.memory().clone(),
                connection,
                refused_writes: Arc::clone(&refused_writes),
                share_sessions: Arc::clone(&share_sessions),
                fetch_sessions: Arc::clone(&fetch_sessions),
                refusals: AtomicUsize::new(0),
            };
            if api == ApiKey::Produce {
                if let Some(charge) = &mut charge {
                    charge.unwatch();
                }
                let produce = ProduceRequest::read(&mut body).inspect_err(|_| request.fail())?;
                let elements = reserve_elements(self.session.memory(), body.elements()).await;
                let queued = |pending| match elements {
                    Some(elements) => Queued::Other(holding(elements, pending)),
                    None => Queued::Write(pending),
                };
                // Once they are submitted, the bytes are charged as unacknowledged writes instead.
                if produce.acks == 0 {
                    // It can wait for disk space without a limit, and the writer must not take the connection for idle.
                    let (submitted, pending) = oneshot::channel::<Pending>();
                    place.send(queued(Box::pin(async move {
                        match pending.await {
                            Ok(pending) => pending.await,
                            Err(_) => Ok(Reply::default()),
                        }
                    })));
                    // The send fails only if the connection is ending.
                    drop(submitted.send(dispatch::produce(call, produce).await));
                } else {
                    place.send(queued(dispatch::produce(call, produce).await));
                }
                principal.charge_work(Work::Items(body.elements()));
                continue;
            }
            let pending = dispatch::other(call, &mut body).inspect_err(|_| request.fail())?;
            let (elements, memory) = (body.elements(), self.session.memory().clone());
            principal.charge_work(Work::Items(elements));
            place.send(Queued::Other(Box::pin(async move {
                // Until now, the request waited for the client's earlier ones, and could be dropped if others needed the memory.
                if let Some(charge) = &mut charge {
                    charge.unwatch();
                }
                // These wait for a long time, and what they keep is limited by the core.
                let parks = matches!(api, ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::SyncGroup);
                let _held = (turn, (!parks).then_some(charge));
                match reserve_elements(&memory, if parks { 0 } else { elements }).await {
                    Some(elements) => holding(elements, pending).await,
                    None => pending.await,
                }
            })));
        }
    }

    /// Reads the frame of `len` bytes that began with `start`. Only a large one is charged.
    async fn read_frame(
        &self,
        input: &mut (impl AsyncRead + Unpin),
        start: [u8; 4],
        len: usize,
    ) -> Result<(Bytes, Option<RequestCharge>), Closed> {
        let uncharged = len.min(UNCHARGED_BYTES);
        let mut frame = Vec::with_capacity(uncharged);
        frame.extend_from_slice(&start);
        timeout(TRANSFER_TIMEOUT, fill(input, &mut frame, uncharged)).await??;
        if len == uncharged {
            return Ok((frame.into(), None));
        }
        let charge = self.reserve(len).await;
        frame.reserve_exact(len - uncharged);
        timeout(TRANSFER_TIMEOUT, fill(input, &mut frame, len)).await??;
        Ok((frame.into(), Some(charge)))
    }

    /// Waits for memory. Meanwhile the socket is not read, which slows the client down.
    async fn reserve(&self, bytes: usize) -> RequestCharge {
        loop {
            match self.session.memory().reserve_request(bytes, Deadline::NONE).await {
                Ok(charge) => return charge,
                Err(error) => tracing::debug!(%error, "a Kafka request waits for memory"),
            }
        }
    }

    async fn write(
        &self,
        mut output: impl AsyncWrite + Send + Unpin + 'static,
        mut queue: mpsc::Receiver<Queued>,
    ) -> Result<(), Closed> {
        while let Some(reply) = responses::send_small(&mut output, &mut queue).await? {
            let Reply { buffers, mut charge } = reply;
            let bytes: usize = buffers.iter().map(Bytes::len).sum();
            if charge.is_none() && bytes >= CHARGE_FROM {
                // The response exists already, so closing the connection for lack of memory would gain little.
                let memory = self.session.memory();
                charge = Some(
                    memory.reserve_response(bytes).await.unwrap_or_else(|_| memory.count_response(bytes)),
                );
            }
            let send = async move {
                responses::write_all(&mut output, &buffers).await?;
                drop(charge);
                Ok::<_, Closed>(output)
            };
            output = if bytes >= BULK_RESPONSE_BYTES { bulk::run(send).await? } else { send.await? };
        }
        Ok(())
    }
}

/// Waits for the memory that a handler needs, if the request has very many array elements.
async fn reserve_elements(memory: &SessionMemory, elements: usize) -> Option<RequestCharge> {
    if elements <= UNCHARGED_ELEMENTS {
        return None;
    }
    loop {
        match memory.reserve_decoded(elements * ELEMENT_BYTES).await {
            Ok(charge) => return Some(charge),
            Err(error) => tracing::debug!(%error, "a Kafka request waits for memory"),
        }
    }
}

/// Keeps a charge until the response is ready. The client is responsible for it while it has not read the earlier responses.
fn holding(mut charge: RequestCharge, pending: Pending) -> Pending {
    Box::pin(async move {
        charge.unwatch();
        let reply = pending.await;
        drop(charge);
        reply
    })
}

async fn send(queue: &mpsc::Sender<Queued>, reply: Result<Reply, Closed>) -> Result<(), Closed> {
    let place = queue.reserve().await.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
    place.send(Queued::Other(Box::pin(ready(reply))));
    Ok(())
}

/// Serves a SASL request.
async fn sasl(
    login: &mut Login<'_>,
    ctx: &RequestContext,
    (header, mut body): (RequestHeader, Reader),
    input: &mut (impl AsyncRead + Unpin),
    queue: &mpsc::Sender<Queued>,
) -> Result<(), Closed> {
    if header.api == ApiKey::SaslAuthenticate {
        let token = SaslAuthenticateRequest::read(&mut body)?.token;
        let error = match login.step(ctx, &token).await {
            Ok(response) => return send(queue, Ok(Reply::new(&header, &response))).await,
            Err(error) => error,
        };
        if let Some(code) = turn_away::sasl_code(&error) {
            let message = Some(error.to_string());
            let response = SaslAuthenticateResponse { error: code, message, ..Default::default() };
            send(queue, Ok(Reply::new(&header, &response))).await?;
        }
        return Err(error.into());
    }
    let (response, result) = login.handshake(ctx, &SaslHandshakeRequest::read(&mut body)?.mechanism);
    send(queue, Ok(Reply::new(&header, &response))).await?;
    result?;
    // After version 0, the messages of both sides have a length but no header.
    while header.version == 0 && login.is_exchanging() {
        let message = timeout(TRANSFER_TIMEOUT, read_bare_message(input)).await??;
        let token = login.step(ctx, &message).await?.token;
        let length = u32::try_from(token.len()).unwrap_or(u32::MAX).to_be_bytes();
        send(queue, Ok(Reply { buffers: vec![[&length[..], &token].concat().into()], charge: None })).await?;
    }
    Ok(())
}

async fn read_bare_message(input: &mut (impl AsyncRead + Unpin)) -> Result<Vec<u8>, Closed> {
    let (found, max, mut message) = (input.read_i32().await?, MAX_LOGIN_FRAME, Vec::new());
    let len = usize::try_from(found).ok().filter(|len| *len <= max).ok_or(Closed::Length { found, max })?;
    fill(input, &mut message, len).await?;
    Ok(message)
}

/// Reads a frame's length, API key and version, and checks them before anything is allocated.
async fn read_start(input: &mut (impl AsyncRead + Unpin)) -> Result<(ApiKey, usize, [u8; 4]), Closed> {
    let found = input.read_i32().await?;
    let within = |max| {
        usize::try_from(found)
            .ok()
            .filter(|n| (MIN_FRAME..=max).contains(n))
            .ok_or(Closed::Length { found, max })
    };
    within(MAX_PRODUCE_FRAME)?;
    let mut start = [0; 4];
    input.read_exact(&mut start).await?;
    let (key, version) = (i16::from_be_bytes([start[0], start[1]]), i16::from_be_bytes([start[2], start[3]]));
    let api = ApiKey::from_number(key)
        .filter(|api| *api == ApiKey::ApiVersions || api.versions().contains(&version))
        .ok_or(Closed::Unsupported { key, version })?;
    let max = match api {
        ApiKey::Produce => MAX_PRODUCE_FRAME,
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => MAX_LOGIN_FRAME,
        _ => MAX_FRAME,
    };
    Ok((api, within(max)?, start))
}

/// Reads until `frame` has `len` bytes.
async fn fill(input: &mut (impl AsyncRead + Unpin), frame: &mut Vec<u8>, len: usize) -> io::Result<()> {
    let mut rest = input.take((len - frame.len()) as u64);
    while frame.len() < len {
        if rest.read_buf(frame).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}
