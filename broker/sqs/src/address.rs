//! Queue names, URLs and ARNs.

use axum::http::{header, request::Parts, uri::Authority};
use tidemill_broker_core::quoted;

use crate::{
    error::{Kind, Result, SqsError},
    limits,
};

/// The account that owns every queue. The account in a URL or an ARN from a client is ignored.
pub(crate) const ACCOUNT: &str = "000000000000";
/// The region of a request that is not signed.
const DEFAULT_REGION: &str = "us-east-1";
pub(crate) const FIFO_SUFFIX: &str = ".fifo";

/// How the sender of one request addresses this service. Nothing of it is stored with a queue.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    base_url: String,
    region: String,
}

impl Endpoint {
    /// `public_url` overrides the request's `Host`, and `listen` stands in for a missing one.
    pub(crate) fn of(head: &Parts, tls: bool, public_url: Option<&str>, listen: &str) -> Self {
        let text = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
        let base_url = public_url.map_or_else(
            || {
                let host = text(header::HOST.as_str())
                    .filter(|host| host.len() <= 255 && host.parse::<Authority>().is_ok());
                let scheme = if tls || text("x-forwarded-proto") == Some("https") { "https" } else { "http" };
                format!("{scheme}://{}", host.unwrap_or(listen))
            },
            |url| url.trim_end_matches('/').to_owned(),
        );
        // `Credential=KEY/DATE/REGION/SERVICE/aws4_request`
        let region = text(header::AUTHORIZATION.as_str())
            .and_then(|signature| signature.split_once("/aws4_request")?.0.rsplit('/').nth(1))
            .filter(|region| limits::is_name(region));
        Self { base_url, region: region.unwrap_or(DEFAULT_REGION).to_owned() }
    }

    pub(crate) fn url(&self, queue: &str) -> String {
        format!("{}/{ACCOUNT}/{queue}", self.base_url)
    }

    pub(crate) fn arn(&self, queue: &str) -> String {
        format!("arn:aws:sqs:{}:{ACCOUNT}:{queue}", self.region)
    }

    pub(crate) fn topic_arn(&self, topic: &str) -> String {
        format!("arn:aws:sns:{}:{ACCOUNT}:{topic}", self.region)
    }
}

/// The queue that a URL, a path or a bare name refers to. The host is never contacted.
pub(crate) fn name_in_url(url: &str) -> Result<&str> {
    let path =
        url.split_once("://").map_or(url, |(_, rest)| rest.split_once('/').map_or("", |(_, path)| path));
    path.rsplit('/').find(|part| !part.is_empty()).ok_or_else(|| {
        SqsError::new(Kind::InvalidAddress, format!("The address {} does not name a queue.", quoted(url)))
    })
}

/// What follows `arn:PARTITION:SERVICE:REGION:ACCOUNT:`.
pub(crate) fn resource<'a>(service: &str, arn: &'a str) -> Option<&'a str> {
    match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", _, own, _, _, resource] if own == service => Some(resource),
        _ => None,
    }
}

/// The queue that `arn:PARTITION:sqs:REGION:ACCOUNT:NAME` refers to.
pub(crate) fn name_in_arn(arn: &str) -> Option<&str> {
    resource("sqs", arn).filter(|name| !name.is_empty() && arn.len() <= 512)
}

/// Checks the name of a new queue.
pub(crate) fn check_name(name: &str, fifo: bool) -> Result<()> {
    let stem = if fifo { name.strip_suffix(FIFO_SUFFIX) } else { Some(name) };
    if name.len() <= limits::MAX_NAME && stem.is_some_and(limits::is_name) {
        return Ok(());
    }
    let reason = "Must be 1 to 80 letters, digits, hyphens and underscores, and must end with .fifo if and only if \
                  the attribute FifoQueue is true";
    Err(SqsError::invalid("QueueName", quoted(name), reason))
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    #[test]
    fn a_queue_is_found_by_the_path_alone() {
        for url in ["https://sqs.example.com/123456789012/q", "http://h:1/queue/q/", "/1/q", "q"] {
            assert_eq!(name_in_url(url), Ok("q"), "{url}");
        }
        for url in ["http://host", "http://host/", "/"] {
            assert_eq!(name_in_url(url).unwrap_err().kind, Kind::InvalidAddress, "{url}");
        }
        assert_eq!(name_in_arn("arn:aws-cn:sqs:cn-north-1:1:q.fifo"), Some("q.fifo"));
        assert_eq!([name_in_arn("q"), name_in_arn("arn:aws:sns:r:1:q")], [None, None]);
    }

    #[test]
    fn urls_and_arns_follow_the_request() {
        let signature = "AWS4-HMAC-SHA256 Credential=k/20260101/eu-west-1/sqs/aws4_request, Signature=0";
        let request = Request::get("/").header("host", "q.test:81").header("authorization", signature);
        let (head, ()) = request.body(()).unwrap().into_parts();
        let endpoint = Endpoint::of(&head, false, None, "127.0.0.1:1");
        assert_eq!(endpoint.url("a"), "http://q.test:81/000000000000/a");
        assert_eq!(endpoint.arn("a"), "arn:aws:sqs:eu-west-1:000000000000:a");
        assert_eq!(Endpoint::of(&head, false, Some("https://p/"), "").url("a"), "https://p/000000000000/a");
    }

    #[test]
    fn only_fifo_queues_have_the_suffix() {
        let long = format!("{}.fifo", "x".repeat(76));
        assert!(check_name("-a_1", false).is_ok() && check_name(&long[1..], true).is_ok());
        for (name, fifo) in [("a.fifo", false), ("a", true), (".fifo", true), ("a.b", false), (&long, true)] {
            assert!(check_name(name, fifo).is_err(), "{name}");
        }
    }
}
