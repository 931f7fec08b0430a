//! A box that hides the fields of its value from the compiler's `Send` and `Sync` checks.

use std::{borrow::Borrow, fmt, ops::Deref};

/// A `Box<T>` that is `Send` and `Sync` without the compiler looking into `T` again.
///
/// To prove that a future is `Send`, the compiler visits every type that the future can reach, and it repeats that for almost
/// every future. A large type that many futures refer to therefore slows the build. Here it is checked once, in [`Opaque::new`].
/// Each access costs one indirect call.
pub struct Opaque<T>(Box<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    /// Moves `value` to the heap.
    pub fn new(value: T) -> Self {
        Self(Box::new(value))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}

impl<T: fmt::Debug> fmt::Debug for Opaque<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn it_reads_prints_and_drops_like_its_value() {
        let shared = Arc::new(7);
        let opaque = Opaque::new(shared.clone());
        assert_eq!((**opaque, format!("{opaque:?}"), Arc::strong_count(&shared)), (7, "7".to_owned(), 2));
        drop(opaque);
        assert_eq!(Arc::strong_count(&shared), 1);
    }
}
