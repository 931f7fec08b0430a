//! What the fronts that speak HTTP share: bounded bodies, route matching, the checks against web pages, and the whole
//! server of a REST API.

mod body;
mod json;
mod origin;
mod rest;
mod route;

pub use self::{
    body::{BodyError, UNCHARGED_BYTES, charged, collect, collect_into, counted, discard, finish, max_size},
    json::JsonSize,
    origin::{Origins, is_from_other_origin, is_loopback_host},
    rest::{RestApi, RestCall, serve_rest},
    route::{Parameters, Route, RouteError, find_route},
};
