//! Tests of the client's public API.

mod released_enums;
