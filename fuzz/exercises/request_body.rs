//! What is done with arbitrary bytes that claim to be the body of a request that carries payload: several messages, each behind its length.

use std::{fmt::Debug, iter::from_fn};

use bytes::Bytes;
use prost::Message;
use tidemill_proto::{
    bookie::AddRequest,
    direct::{Pieced, Pieces, gather},
    v1::ProduceFrame,
};

/// Largest message.
const MAX: usize = 1 << 20;

/// The first byte chooses the message. Gives how many were understood.
pub(crate) fn exercise(data: &[u8]) -> usize {
    match data.split_first() {
        None => 0,
        Some((choice, body)) if choice % 2 == 0 => one::<AddRequest>(body),
        Some((_, body)) => one::<ProduceFrame>(body),
    }
}

/// It is read alike wherever the transport cuts it, and what is sent of it is read alike.
fn one<M: Message + Pieced + Clone + Default + PartialEq + Debug>(body: &[u8]) -> usize {
    let (messages, end) = gather::<M>([Bytes::copy_from_slice(body)], MAX);
    for cut in [7, 1_000] {
        let (again, other) = gather::<M>(body.chunks(cut).map(Bytes::copy_from_slice), MAX);
        assert_eq!(again, messages, "in pieces of {cut}");
        assert_eq!(other.map(|s| s.code()), end.clone().map(|s| s.code()), "in pieces of {cut}");
    }
    let mut out = Pieces::default();
    messages.iter().for_each(|m| m.clone().put(&mut out));
    let (again, end) = gather::<M>(from_fn(|| out.take()), usize::MAX);
    assert!(end.is_none(), "{end:?}");
    assert_eq!(again, messages);
    messages.len()
}
