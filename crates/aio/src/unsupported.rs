//! Other systems than Linux have no context.

use std::{fs::File, io};

use crate::Read;

/// Cannot exist on this system.
#[derive(Debug)]
pub enum Context {}

impl Context {
    /// Creates no context.
    ///
    /// # Errors
    /// Always `Unsupported`.
    pub fn new() -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Cannot be called.
    ///
    /// # Errors
    /// None.
    pub fn read_exact(&mut self, _file: &File, _reads: &mut [Read<'_>]) -> io::Result<()> {
        match *self {}
    }
}
