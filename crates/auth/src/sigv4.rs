//! Verifies AWS Signature Version 4: the request is signed again with AWS's library, and the signatures are compared.

use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_lc_rs::digest;
use aws_sigv4::{
    http_request::{SignableBody, SignableRequest, SigningSettings, sign},
    sign::v4,
};
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};

use crate::credential;

const ALGORITHM: &str = "AWS4-HMAC-SHA256 ";
const DATE: &str = "x-amz-date";
/// It selects the action of a JSON request.
const TARGET: &str = "x-amz-target";
/// How far the time of a signature may be from this clock.
const MAX_SKEW: Duration = Duration::from_secs(15 * 60);
const MAX_AUTHORIZATION_BYTES: usize = 2_048;

/// An HTTP request without its body.
pub struct Head<'a> {
    /// Its method.
    pub method: &'a str,
    /// Its path and query, as they were sent.
    pub target: &'a str,
    /// Its headers, with names in lower case.
    pub headers: Vec<(&'a str, &'a [u8])>,
}

/// What is wrong with a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It cannot be parsed, or leaves out a header.
    Malformed,
    /// Its time is too far from this clock.
    Stale,
    /// Its access key does not exist.
    UnknownKey,
    /// It is not the signature of this request with this key.
    Mismatch,
}

/// Why a signature was not accepted. The text never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// The kind of failure.
    pub fault: Fault,
    /// The explanation for the client.
    pub message: String,
}

fn malformed(message: impl Into<String>) -> Refusal {
    Refusal { fault: Fault::Malformed, message: message.into() }
}

/// A well-formed, recent signature that is not verified yet.
pub struct Signature<'a> {
    /// The access key id that the client claims.
    pub access_key: &'a str,
    method: &'a str,
    target: &'a str,
    /// Only the signed ones.
    headers: Vec<(&'a str, &'a str)>,
    region: &'a str,
    service: &'a str,
    time: SystemTime,
    given: &'a str,
}

impl<'a> Head<'a> {
    fn values(&self, name: &str) -> Result<Vec<&'a str>, Refusal> {
        let values = self.headers.iter().filter(|header| header.0 == name);
        let values: Result<_, _> = values.map(|header| str::from_utf8(header.1)).collect();
        values.map_err(|_| malformed("the Authorization header and the signed headers must be UTF-8"))
    }

    fn only(&self, name: &str) -> Result<&'a str, Refusal> {
        match self.values(name)?[..] {
            [value] => Ok(value),
            _ => Err(malformed(format!("a signed request must have exactly one {name} header"))),
        }
    }

    /// The headers that `list` names, which must include all that decide what the request does.
    fn signed(&self, list: &'a str) -> Result<Vec<(&'a str, &'a str)>, Refusal> {
        let names: Vec<&str> = list.split(';').collect();
        if !names.is_sorted_by(|a, b| a < b) {
            return Err(malformed("SignedHeaders must be sorted and name each header once"));
        }
        for name in ["host", DATE, TARGET] {
            if !names.contains(&name) && (name != TARGET || !self.values(name)?.is_empty()) {
                return Err(malformed(format!("SignedHeaders must include {name}")));
            }
        }
        let mut headers = Vec::new();
        for name in names {
            let values = self.values(name)?;
            if values.is_empty() {
                return Err(malformed("SignedHeaders names a header that the request does not have"));
            }
            headers.extend(values.into_iter().map(|value| (name, value)));
        }
        Ok(headers)
    }
}

fn recent_time(text: &str, now: SystemTime) -> Result<SystemTime, Refusal> {
    let parsed = DateTime::strptime("%Y%m%dT%H%M%SZ", text).and_then(|time| TimeZone::UTC.to_timestamp(time));
    let parsed = parsed.and_then(|parsed| Ok((parsed, SystemTime::try_from(parsed)?)));
    let (parsed, time) = parsed.map_err(|_| malformed("X-Amz-Date must have the form 20260131T120000Z"))?;
    if now.duration_since(time).unwrap_or_else(|ahead| ahead.duration()) <= MAX_SKEW {
        return Ok(time);
    }
    let now = Timestamp::try_from(now).unwrap_or_default();
    let message = format!(
        "the signature has expired or is not valid yet: its time {parsed} is more than 15 minutes from the broker's time \
         {now:.0}; check the client's clock"
    );
    Err(Refusal { fault: Fault::Stale, message })
}

impl<'a> Signature<'a> {
    /// Checks everything that needs neither the secret key nor the body.
    ///
    /// # Errors
    /// The signature is malformed or stale.
    pub fn parse(head: &Head<'a>, now: SystemTime) -> Result<Self, Refusal> {
        if !head.target.starts_with('/') {
            return Err(malformed("the path of a signed request must start with a slash"));
        }
        let text = Some(head.only("authorization")?).filter(|text| text.len() <= MAX_AUTHORIZATION_BYTES);
        let fields = text.and_then(|text| text.strip_prefix(ALGORITHM)).ok_or_else(|| {
            malformed(format!(
                "the Authorization header must start with {ALGORITHM}or Bearer, and a signature must not exceed \
                 {MAX_AUTHORIZATION_BYTES} bytes"
            ))
        })?;
        let field = |name: &str| {
            let value =
                fields.split(',').find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='));
            value.ok_or_else(|| malformed(format!("the Authorization header must contain {name}")))
        };
        let scope: Vec<&str> = field("Credential")?.split('/').collect();
        let [access_key, day, region, service @ ("sqs" | "sns"), "aws4_request"] = scope[..] else {
            return Err(malformed(
                "Credential must have the form USER/DATE/REGION/sqs/aws4_request, or the same with sns",
            ));
        };
        let date = head.only(DATE)?;
        let time = recent_time(date, now)?;
        if date.get(..8) != Some(day) {
            return Err(malformed("the date in Credential must be that of X-Amz-Date"));
        }
        let (headers, given) = (head.signed(field("SignedHeaders")?)?, field("Signature")?);
        Ok(Self {
            access_key,
            method: head.method,
            target: head.target,
            headers,
            region,
            service,
            time,
            given,
        })
    }

    /// Checks that the holder of `secret_key` signed this request with this body.
    ///
    /// # Errors
    /// It did not.
    pub fn verify(&self, secret_key: &str, body: &[u8]) -> Result<(), Refusal> {
        let expected = self.compute(secret_key, body);
        let expected = expected.ok_or_else(|| malformed("the path or a signed header cannot be signed"))?;
        if credential::equal(expected.as_bytes(), self.given.as_bytes()) {
            return Ok(());
        }
        let message = "the signature does not match; check the secret access key, and that no proxy changes the Host \
                       header or the body";
        Err(Refusal { fault: Fault::Mismatch, message: message.to_owned() })
    }

    fn compute(&self, secret_key: &str, body: &[u8]) -> Option<String> {
        let identity = Credentials::new(self.access_key, secret_key, None, None, "tidemill").into();
        // The client has chosen the headers, so the library must not leave out any.
        let mut settings = SigningSettings::default();
        settings.excluded_headers = None;
        let params = v4::SigningParams::builder().identity(&identity).region(self.region).name(self.service);
        let params = params.time(self.time).settings(settings).build().ok()?.into();
        let hash = digest::digest(&digest::SHA256, body);
        let body = SignableBody::Precomputed(hex::encode(hash));
        let request =
            SignableRequest::new(self.method, self.target, self.headers.iter().copied(), body).ok()?;
        Some(sign(request, &params).ok()?.into_parts().1)
    }
}
