//! Finds the messages in request and response bodies, and holds each back as long as the listener layer's meters ask.

mod charged_bytes;
mod request;
mod response;
mod scanner;

pub(crate) use self::{charged_bytes::ChargedBytes, request::ThrottledRequest, response::ThrottledResponse};
