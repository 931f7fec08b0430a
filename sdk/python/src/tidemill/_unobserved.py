"""The failed writes that the application has not looked at."""

import threading
import weakref

from ._errors import Error

# A program that ignores its futures and never flushes must not collect errors without limit.
MAX_KEPT = 1000


class Unobserved:
    """Each failed write has an Error of its own, which identifies it here. Any thread can use this."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._count = 0
        self._counted: weakref.WeakSet[Error] = weakref.WeakSet()
        self._first: dict[Error, None] = {}
        self._last: Error | None = None

    def add(self, error: Error) -> None:
        """Count a failure."""
        with self._lock:
            self._count += 1
            self._counted.add(error)
            self._last = error
            if len(self._first) < MAX_KEPT:
                self._first[error] = None

    def discard(self, error: Error) -> None:
        """Note that the application has observed a failure."""
        with self._lock:
            if error in self._counted:
                self._count -= 1
                self._counted.remove(error)
                self._first.pop(error, None)

    def take(self) -> Error | None:
        """Forget all failures, and return one error that stands for them."""
        with self._lock:
            count, first = self._count, next(iter(self._first), self._last)
            self._count, self._last = 0, None
            self._counted.clear()
            self._first.clear()
        if not count or first is None:
            return None
        error = first._with_outcome(first.outcome_unknown)
        writes = "1 write has" if count == 1 else f"{count} writes have"
        error.message = f"{writes} failed without the program checking the result: {first.message}"
        return error
