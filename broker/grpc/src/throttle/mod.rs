//! Finds the messages in request and response bodies, and holds each back as long as the listener layer's meters ask.

mod request;
mod response;
mod scanner;

pub(crate) use self::{request::ThrottledRequest, response::ThrottledResponse};
