//! Reads a request body within the size limit and the broker's memory budget.

use axum::body::Body;
use tidemill_broker_core::{
    Deadline, RequestCharge,
    listener::{
        Session,
        http::{self, BodyError},
    },
};

use crate::{
    error::{Kind, Result, SqsError},
    limits::MAX_BODY_BYTES,
};

pub(crate) async fn read(session: &Session, body: &mut Body) -> Result<(Vec<u8>, RequestCharge)> {
    // The body and what is decoded from it exist side by side.
    let size = 2 * http::max_size(body, MAX_BODY_BYTES)?;
    let mut charge = session.memory().reserve_request(size, Deadline::NONE).await?;
    let bytes = http::collect(body, MAX_BODY_BYTES).await?;
    charge.unwatch();
    Ok((bytes, charge))
}

impl From<BodyError> for SqsError {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::TooLarge(max) => {
                Self::new(Kind::RequestTooLarge, format!("The request body must not exceed {max} bytes."))
            }
            BodyError::TimedOut => {
                Self::new(Kind::ServiceUnavailable, "The request body did not arrive within 30 seconds.")
            }
            BodyError::Broken(error) => {
                Self::new(Kind::Serialization, format!("The request body cannot be read: {error}."))
            }
        }
    }
}
