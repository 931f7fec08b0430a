//! The bytes of declared requests and of their responses.

use super::{Request, Scoped};

/// Encodes a request, and checks that its fields are the same after decoding.
pub fn scoped_bytes<R: Request>(scope: R::Scope, request: R) -> Vec<u8> {
    let fields = |request: &R| postcard::to_vec(&request.fields()).unwrap();
    assert_eq!(fields(&R::decode(&fields(&request)).unwrap()), fields(&request));
    Scoped(scope, request).encode(None).unwrap()
}

/// [`scoped_bytes`] for a request without a scope.
pub fn bytes(request: impl Request<Scope = ()>) -> Vec<u8> {
    scoped_bytes((), request)
}

/// Decodes the response to `R`, and checks that this broker would send the same bytes.
pub fn response<R: Request>(released: &[u8]) -> R::Response {
    let decoded = R::DECLARATION.decode_response(released).unwrap();
    assert_eq!(R::DECLARATION.encode_response(&decoded).unwrap(), released);
    decoded
}
