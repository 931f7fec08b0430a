//! Converts keys and values between JSON and their schema's encoding.

mod cache;
mod decode;
mod encode;
mod loaded;

pub(crate) use decode::{DecodeArgs, Decoded, Decoder};
pub(crate) use encode::{EncodeArgs, Encoder, PartEncoder};
