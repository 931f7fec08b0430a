//! The JSON API of the pages. It is not a public interface. Reads are GET requests, and actions are POST requests with a form.
//! `records` also accepts a form, because its cursor may not fit into a URL.

mod caller;
mod cluster;
mod dead_letters;
mod exchanges;
mod grants;
mod groups;
mod lists;
mod messages;
mod mirrors;
mod names;
mod policies;
mod progress;
mod queues;
mod records;
mod redrive_causes;
mod render;
mod settings;
mod subjects;
mod tenants;
mod topics;
mod users;

use std::{collections::HashMap, str::FromStr, sync::Arc, time::Duration};

use axum::{
    body::to_bytes,
    extract::{ConnectInfo, Path, Request, State},
    http::{
        Method, StatusCode,
        header::{CONNECTION, CONTENT_TYPE, WWW_AUTHENTICATE},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tidemill_broker_core::{
    Broker, ConsoleMode, Credentials, Deadline, ListenerName, RequestContext, RequestError,
    listener::{self, Admitted, Authentication, Policy, QuotaPolicy, Traffic},
    quoted,
};
use tidemill_runtime::net::ConnectionInfo;
use tidemill_types::{ErrorCode, StatusClass};

use crate::{Attached, Console};

const TIMEOUT: Duration = Duration::from_secs(15);
/// The largest form of an action, in bytes.
const MAX_FORM: usize = 256 << 10;
/// Rows on one page of a list.
const PAGE: usize = 50;
/// Requests in progress. A browser keeps idle connections open, so only a running request counts as a connection.
const MAX_REQUESTS: usize = 10_000;

const JSON: &str = "application/json";

type Reply = Result<Value, RequestError>;
/// A response's content type and body.
type Content = (&'static str, Bytes);

/// One request.
struct Call<'a> {
    console: &'a Attached,
    broker: &'a Arc<Broker>,
    ctx: RequestContext,
    parameters: HashMap<String, String>,
    /// How many bytes of records the user's quota allows it to read.
    allowance: usize,
}

impl Call<'_> {
    /// A parameter, which is empty if it is missing.
    fn text(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, RequestError> {
        match self.text(name) {
            "" => Ok(None),
            text => text
                .parse()
                .map(Some)
                .map_err(|_| RequestError::invalid(name, quoted(text), "a number, 0 or above")),
        }
    }

    /// The items on the requested page among those whose name contains `search`, and the number of all that do.
    fn page<T>(&self, items: Vec<T>, name: impl Fn(&T) -> &str) -> Result<(Vec<T>, usize), RequestError> {
        self.page_with_aliases(items, name, |_| None)
    }

    /// As [`Self::page`], for items that can also be found by a second name.
    fn page_with_aliases<T>(
        &self,
        mut items: Vec<T>,
        name: impl Fn(&T) -> &str,
        alias: impl Fn(&T) -> Option<String>,
    ) -> Result<(Vec<T>, usize), RequestError> {
        let search = self.text("search").to_lowercase();
        let matches = |text: &str| text.to_lowercase().contains(&search);
        items.retain(|item| matches(name(item)) || alias(item).is_some_and(|alias| matches(&alias)));
        items.sort_by(|a, b| name(a).cmp(name(b)));
        let (total, first) = (items.len(), self.first_row()?);
        Ok((items.into_iter().skip(first).take(PAGE).collect(), total))
    }

    fn first_row(&self) -> Result<usize, RequestError> {
        Ok(self.number::<usize>("page")?.unwrap_or(0).saturating_mul(PAGE))
    }
}

type Handler = for<'a> fn(&'a Call<'a>) -> BoxFuture<'a, Reply>;

/// The reads that respond with JSON. `record` and `message` respond with bytes instead.
const READS: &[(&str, Handler)] = &[
    ("session", |call| Box::pin(async move { Ok(caller::session(call)) })),
    ("users", |call| Box::pin(users::list(call))),
    ("tenants", |call| Box::pin(tenants::list(call))),
    ("tenant", |call| Box::pin(tenants::describe(call))),
    ("resolve", |call| Box::pin(async move { Ok(names::resolve(call)) })),
    ("backlog", |call| Box::pin(groups::backlog(call))),
    ("bindings", |call| Box::pin(exchanges::bindings_of_queue(call))),
    ("cluster", |call| Box::pin(cluster::status(call))),
    ("disks", |call| Box::pin(cluster::disks(call))),
    ("traffic", |call| Box::pin(cluster::traffic(call))),
    ("connections", |call| Box::pin(lists::connections(call))),
    ("workers", |call| Box::pin(lists::workers(call))),
    ("transactions", |call| Box::pin(cluster::transactions(call))),
    ("topics", |call| Box::pin(topics::list(call))),
    ("topic", |call| Box::pin(topics::describe(call))),
    ("topic-settings", |call| Box::pin(async move { settings::of_topic(call) })),
    ("records", |call| Box::pin(records::browse(call))),
    ("groups", |call| Box::pin(groups::list(call))),
    ("group", |call| Box::pin(groups::describe(call))),
    ("queues", |call| Box::pin(queues::list(call))),
    ("queue", |call| Box::pin(queues::describe(call))),
    ("queue-settings", |call| Box::pin(settings::of_queue(call))),
    ("messages", |call| Box::pin(messages::page(call))),
    ("exchanges", |call| Box::pin(exchanges::list(call))),
    ("exchange", |call| Box::pin(exchanges::describe(call))),
    ("route", |call| Box::pin(exchanges::route(call))),
    ("policies", |call| Box::pin(policies::list(call))),
    ("mirrors", |call| Box::pin(mirrors::list(call))),
    ("mirror", |call| Box::pin(mirrors::describe(call))),
    ("subjects", |call| Box::pin(subjects::list(call))),
    ("subject", |call| Box::pin(subjects::describe(call))),
];

const ACTIONS: &[(&str, Handler)] = &[
    ("publish", |call| Box::pin(records::publish(call))),
    ("reset", |call| Box::pin(groups::reset(call))),
    ("alter-topic", |call| Box::pin(settings::alter_topic(call))),
    ("alter-queue", |call| Box::pin(settings::alter_queue(call))),
    ("purge", |call| Box::pin(queues::purge(call))),
    ("redrive", |call| Box::pin(queues::redrive(call))),
    ("redrive-group", |call| Box::pin(dead_letters::redrive(call))),
    ("create-dead-letter-queue", |call| Box::pin(dead_letters::create_queue(call))),
    ("redrive-messages", |call| Box::pin(messages::redrive(call))),
    ("delete-messages", |call| Box::pin(messages::delete(call))),
    ("pause", |call| Box::pin(queues::set_paused(call, true))),
    ("resume", |call| Box::pin(queues::set_paused(call, false))),
];

/// How the listener layer treats the console's callers.
pub(crate) fn policy() -> Policy {
    let names = READS.iter().chain(ACTIONS).map(|(name, _)| *name).chain(["record", "message"]);
    Policy {
        name: ListenerName::CONSOLE,
        max_connections: MAX_REQUESTS,
        authentication: Authentication::PerRequest { recount_after_expiry: false },
        quota: QuotaPolicy::Refuse,
        operations: names.map(|name| (name.to_owned(), Traffic::default())).collect(),
    }
}

pub(crate) async fn serve(
    State(console): State<Console>,
    Path(operation): Path<String>,
    request: Request,
) -> Response {
    let has_token = matches!(caller::credentials(request.headers()), Credentials::Bearer(..));
    let result = Box::pin(dispatch(&console, &operation, request)).await;
    // A renewed certificate can only be presented on a new connection.
    let has_expired = result.as_ref().is_err_and(|e| e.code() == ErrorCode::AuthenticationExpired);
    let close = has_expired.then_some([(CONNECTION, "close")]);
    let (status, (kind, body)) = match result {
        Ok(content) => (StatusCode::OK, content),
        Err(e) => {
            // A page cannot see the token that a proxy adds to its requests.
            let details: HashMap<_, _> = e.details().extra.iter().cloned().collect();
            let text = json!({ "code": e.code().wire(), "message": e.details().message, "details": details, "hasToken": has_token }).to_string();
            (status_of(e.code()), (JSON, Bytes::from(text)))
        }
    };
    let challenge = (status == StatusCode::UNAUTHORIZED).then_some([(WWW_AUTHENTICATE, "Bearer")]);
    (status, challenge, close, [(CONTENT_TYPE, kind)], body).into_response()
}

async fn dispatch(console: &Console, operation: &str, request: Request) -> Result<Content, RequestError> {
    let console = console.0.get().ok_or_else(|| RequestError::not_ready("it is starting"))?;
    let is_action = is_action(request.method(), operation);
    let disabled = |what: &str, mode: &str| {
        Err(RequestError::new(
            ErrorCode::WrongState,
            format!("{what}; the broker setting console={mode} changes that"),
        ))
    };
    match console.mode {
        ConsoleMode::Off => return disabled("the console is off", "read-only"),
        ConsoleMode::ReadOnly if is_action => return disabled("the console's actions are off", "actions"),
        ConsoleMode::ReadOnly | ConsoleMode::Actions => {}
    }
    let info = request.extensions().get::<ConnectInfo<ConnectionInfo>>();
    let session = console.listener.attach(info.map(|info| info.0.clone()).unwrap_or_default())?;
    let mut pending = caller::begin(&session, operation);
    let result = respond(console, &mut pending, operation, request).await;
    result.inspect_err(|_| pending.fail())
}

fn is_action(method: &Method, operation: &str) -> bool {
    method == Method::POST && operation != "records"
}

async fn respond(
    console: &Attached,
    pending: &mut listener::Request<'_>,
    operation: &str,
    request: Request,
) -> Result<Content, RequestError> {
    let (head, body) = request.into_parts();
    let (is_action, deadline) = (is_action(&head.method, operation), Deadline::within(TIMEOUT));
    pending.authenticate(caller::credentials(&head.headers)).await?;
    let Admitted { ctx, meter, .. } = pending.admit(0, deadline).await?;
    let form = if head.method == Method::POST {
        let body = ctx.deadline.bound(to_bytes(body, MAX_FORM)).await?;
        let allowed = format!("a form of at most {MAX_FORM} bytes");
        body.map_err(|e| RequestError::field(ErrorCode::MessageTooLarge, "body", &e.to_string(), &allowed))?
    } else {
        head.uri.query().unwrap_or_default().to_owned().into()
    };
    meter.charge_body(form.len());
    let parameters = form_urlencoded::parse(&form).into_owned().collect();
    let allowance = usize::try_from(meter.record_allowance().unwrap_or(0)).unwrap_or(usize::MAX);
    let call = Call { console, broker: console.slot.get()?, ctx, parameters, allowance };
    if !is_action && operation == "record" {
        // The core has charged the record to the user's quota.
        return Ok(("application/octet-stream", records::whole::whole(&call).await?));
    }
    if !is_action && operation == "message" {
        return Ok(("application/octet-stream", messages::whole(&call).await?));
    }
    let is_list = matches!(operation, "topics" | "groups" | "queues" | "exchanges" | "transactions");
    let bytes = if is_list { call.broker.metadata().listing_bytes() } else { 0 };
    let _building = call.broker.metadata().reserve_listing(&call.ctx, bytes).await?;
    let text = handler(is_action, operation)?(&call).await?.to_string();
    meter.charge_response(text.len());
    Ok((JSON, Bytes::from(text)))
}

fn handler(is_action: bool, operation: &str) -> Result<Handler, RequestError> {
    let known = if is_action { ACTIONS } else { READS };
    let found = known.iter().find(|(name, _)| *name == operation);
    let unknown =
        || RequestError::invalid("operation", quoted(operation), "one that the console's pages use");
    found.map(|(_, handler)| *handler).ok_or_else(unknown)
}

fn status_of(code: ErrorCode) -> StatusCode {
    match code.class() {
        StatusClass::NotFound => StatusCode::NOT_FOUND,
        StatusClass::Unauthenticated => StatusCode::UNAUTHORIZED,
        StatusClass::PermissionDenied => StatusCode::FORBIDDEN,
        _ if code == ErrorCode::QuotaExceeded => StatusCode::TOO_MANY_REQUESTS,
        _ if code.retryable() => StatusCode::SERVICE_UNAVAILABLE,
        StatusClass::Internal | StatusClass::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::BAD_REQUEST,
    }
}
