//! Reads a source's topics and positions for a mirror that this broker leads. The core decides what follows from them.

mod ends;
mod leader;
mod producers;

pub(crate) use self::leader::run;
