//! Checks each message of one request before it is decoded, and charges the work that its size on the wire does not show.

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_broker_core::{
    RequestCharge, RequestContext, RequestError, Work, limits::MAX_HEADERS, listener::SessionMemory,
};
use tidemill_proto::inspect::{Inspect, Inspector};
use tidemill_types::user::{Permission, ResourceKind};
use tonic::Status;

use super::shape::{Shape, Shapes, for_each_delimited};
use crate::{policy, typed};

const PRODUCE: &str = "/tidemill.v1.Producer/Produce";
const PUBLISH: &str = "/tidemill.v1.Messages/Publish";
/// The field number of `topic` in both requests.
const TOPIC: u32 = 1;
/// A list up to this length is decoded even if it is too long. It takes little memory, and the core checks it with the rest.
const ALWAYS_DECODED: usize = 10_000;
/// The headers of a `Produce` or `Publish` request can be charged to the broker's memory beyond this number.
const UNCHARGED_HEADERS: usize = 50_000;
/// The memory of a decoded header, with the spare capacity of its list.
const HEADER_BYTES: usize = 128;
/// Headers that take at most this many times the size of their request are limited well enough by the budget for bodies.
const MAX_GROWTH: usize = 16;

pub(crate) struct Inspection {
    ctx: RequestContext,
    /// `None` for a request without lists.
    shape: Option<Arc<Shape>>,
    memory: Arc<SessionMemory>,
    /// The memory of very many headers.
    reserved: Mutex<Option<RequestCharge>>,
}

impl Inspection {
    /// The inspector of a request to the method at `path`, unless there is nothing to do. Keep it until the response is ready.
    pub(crate) fn of(
        shapes: &Shapes,
        path: &str,
        ctx: &RequestContext,
        is_metered: bool,
        memory: &Arc<SessionMemory>,
    ) -> Option<Inspector> {
        let shape = shapes.get(path).cloned();
        (shape.is_some() || is_metered).then(|| {
            Inspector(Arc::new(Self {
                ctx: ctx.clone(),
                shape,
                memory: memory.clone(),
                reserved: Mutex::default(),
            }))
        })
    }

    fn check(&self, shape: &Shape, counts: &[usize], message: &[u8]) -> Result<(), RequestError> {
        for (list, &count) in shape.lists.iter().zip(counts) {
            if count > list.max.max(ALWAYS_DECODED) {
                return Err(too_long(&list.path, count, &format!("at most {}", list.max)));
            }
        }
        let &[records, headers, ..] = counts else { return Ok(()) };
        if headers <= UNCHARGED_HEADERS || (shape.method != PRODUCE && shape.method != PUBLISH) {
            return Ok(());
        }
        // Only each record of `Produce` has a limit of headers, not the request.
        if shape.method == PRODUCE && headers > records * MAX_HEADERS {
            return Err(too_long(
                "records.headers",
                headers,
                &format!("at most {MAX_HEADERS} in each record"),
            ));
        }
        self.check_headers(headers, message)
    }

    /// Very many headers are decoded only for a writer, and only if the broker has the memory.
    fn check_headers(&self, headers: usize, message: &[u8]) -> Result<(), RequestError> {
        let mut topic: &[u8] = &[];
        let found = for_each_delimited(message, |number, contents| {
            if number == TOPIC {
                topic = contents;
            }
            Ok(())
        });
        found.map_err(|e| RequestError::internal("read the topic of a request", &e.to_string()))?;
        self.ctx.require(Permission::Write, ResourceKind::Topic, &String::from_utf8_lossy(topic))?;
        let max = self.memory.max_decoded_bytes() / HEADER_BYTES;
        if headers > max {
            return Err(too_long(
                "records.headers",
                headers,
                &format!("at most {max} with this broker's memory-bytes"),
            ));
        }
        // The charge cannot wait, so ordinary requests that are small for this budget do without it.
        let bytes = headers * HEADER_BYTES;
        if headers > max / 8 || bytes > message.len() * MAX_GROWTH {
            *self.reserved.lock() = Some(self.memory.try_reserve_decoded(bytes)?);
        }
        Ok(())
    }
}

impl Inspect for Inspection {
    fn inspect(&self, message: &[u8]) -> Result<(), Status> {
        let principal = self.ctx.principal();
        principal.charge_decoded(message.len());
        let Some(shape) = &self.shape else { return Ok(()) };
        // As the decoder reports it.
        let counts = shape.count(message).map_err(|e| Status::internal(e.to_string()))?;
        self.check(shape, &counts, message).map_err(typed::renderer(&shape.method))?;
        // Records and their headers are charged by their bytes.
        if !policy::traffic(shape.method.trim_start_matches('/')).writes {
            principal.charge_work(Work::Items(counts.iter().sum()));
        }
        Ok(())
    }
}

fn too_long(path: &str, count: usize, allowed: &str) -> RequestError {
    RequestError::invalid_because(path, &format!("the request has {count} items"), allowed)
}
