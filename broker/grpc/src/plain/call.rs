//! Finds out what a request asks for, from its method, its path and its headers.

use http::{HeaderMap, HeaderValue, StatusCode, header, request::Parts};
use tidemill_broker_core::{
    RequestError,
    listener::http::{Route, RouteError, find_route},
    quoted,
};
use tidemill_types::ErrorCode;

use super::{
    api::{Api, Method},
    error::Refusal,
};

const CONSUME: &str = "/tidemill.v1.Messages/Consume";
/// gRPC's timeouts have at most eight digits. A longer one counts as none.
const MAX_TIMEOUT_MS: u64 = 99_999_999;

/// A request whose body has not been read.
pub(super) struct Call {
    pub(super) form: Form,
    /// The path of the gRPC method that serves it.
    pub(super) path: &'static str,
    /// The method, if it is unary.
    pub(super) unary: Option<&'static Method>,
    /// The topic or the queue of a short form.
    pub(super) name: String,
    pub(super) timeout_ms: Option<u64>,
}

/// Where the gRPC request comes from.
#[derive(Clone, Copy)]
pub(super) enum Form {
    /// The body is the method's request in JSON.
    Json(&'static Method),
    /// The body is the value of a record.
    Publish,
    /// The body is that of a queue's message.
    Send,
    /// The response is a stream of server-sent events.
    Events,
}

struct ShortForm {
    method: &'static str,
    path: &'static str,
    form: Form,
    grpc_path: &'static str,
}

static SHORT_FORMS: [ShortForm; 3] = [
    ShortForm { method: "GET", path: "v1/topics/{topic}/records", form: Form::Events, grpc_path: CONSUME },
    ShortForm {
        method: "POST",
        path: "v1/topics/{topic}/records",
        form: Form::Publish,
        grpc_path: "/tidemill.v1.Messages/Publish",
    },
    ShortForm {
        method: "POST",
        path: "v1/queues/{queue}/messages",
        form: Form::Send,
        grpc_path: "/tidemill.v1.Queues/Send",
    },
];

impl Route for ShortForm {
    fn method(&self) -> &'static str {
        self.method
    }

    fn paths(&self) -> &[&'static str] {
        std::slice::from_ref(&self.path)
    }
}

impl Call {
    pub(super) fn of(head: &Parts) -> Result<Self, Refusal> {
        let api = Api::get()?;
        let (form, path, name) = match api.method(head.uri.path()) {
            Some(_) if head.method != http::Method::POST => return Err(Refusal::method(&["POST"])),
            Some(method) => {
                check_content_type(&head.headers)?;
                (Form::Json(method), method.path.as_str(), String::new())
            }
            None => short_form(head)?,
        };
        check_encoding(&head.headers)?;
        Ok(Self { form, path, unary: api.method(path), name, timeout_ms: timeout_ms(&head.headers)? })
    }

    pub(super) fn is_stream(&self) -> bool {
        self.unary.is_none()
    }
}

fn short_form(head: &Parts) -> Result<(Form, &'static str, String), Refusal> {
    let path = head.uri.path();
    let segments: Vec<&str> = path.splitn(6, '/').skip(1).collect();
    match find_route(&SHORT_FORMS, head.method.as_str(), &segments) {
        Ok((short, mut parameters)) => {
            Ok((short.form, short.grpc_path, parameters.pop().unwrap_or_default().1))
        }
        Err(RouteError::MethodNotAllowed(allowed)) => Err(Refusal::method(&allowed)),
        Err(RouteError::InvalidParameter(name)) => {
            Err(RequestError::invalid(name, "in the path", "percent-encoded UTF-8").into())
        }
        Err(RouteError::NotFound) => {
            let why = format!(
                "{} is not served over plain HTTP: expected a unary method for applications, such as \
                 /tidemill.v1.Messages/Publish, or /v1/topics/TOPIC/records, or /v1/queues/QUEUE/messages",
                quoted(path)
            );
            Err(Refusal::new(StatusCode::NOT_FOUND, RequestError::new(ErrorCode::Unsupported, why)))
        }
    }
}

/// The value of a header, which is empty if it is absent or not ASCII.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).map(HeaderValue::to_str).and_then(Result::ok).unwrap_or_default()
}

fn check_content_type(headers: &HeaderMap) -> Result<(), Refusal> {
    let given = text(headers, header::CONTENT_TYPE.as_str());
    let media_type = given.split(';').next().unwrap_or_default().trim();
    if media_type.eq_ignore_ascii_case("application/json") {
        return Ok(());
    }
    let error = RequestError::invalid("Content-Type", quoted(given), "application/json");
    Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, error))
}

/// A compressed body would otherwise be stored as a record.
fn check_encoding(headers: &HeaderMap) -> Result<(), RequestError> {
    match headers.get(header::CONTENT_ENCODING) {
        Some(encoding) if encoding != "identity" => Err(RequestError::field(
            ErrorCode::Unsupported,
            "Content-Encoding",
            "compressed bodies are not supported",
            "identity",
        )),
        _ => Ok(()),
    }
}

fn timeout_ms(headers: &HeaderMap) -> Result<Option<u64>, RequestError> {
    const NAME: &str = "Connect-Timeout-Ms";
    if !headers.contains_key(NAME) {
        return Ok(None);
    }
    let given = text(headers, NAME);
    let invalid = |_| RequestError::invalid(NAME, quoted(given), "a number of milliseconds");
    Ok(Some(given.parse::<u64>().map_err(invalid)?.min(MAX_TIMEOUT_MS)))
}
