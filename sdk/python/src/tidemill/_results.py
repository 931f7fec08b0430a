"""Resolves the futures of records where the application's callbacks belong."""

import asyncio
import concurrent.futures
import logging
import threading
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from contextvars import Context, copy_context
from functools import partial
from typing import Any, Protocol

from ._errors import Error
from ._records import Published
from ._retry import log
from ._runtime import Runtime
from ._tracing import EndSpan
from ._unobserved import Unobserved

type Outcome = tuple[int, int, str] | Error
"""The fields of a record's Published, or its error."""


class Results(Protocol):
    """The results of the records that were accepted for one request."""

    def add(self) -> Any:
        """Return the future of one more record. Records are numbered from 0."""

    def settle(self, indexes: Sequence[int], outcomes: Sequence[Outcome]) -> None:
        """Resolve these records' futures in the calling thread."""

    def report(self, indexes: Sequence[int], outcomes: Sequence[Outcome]) -> None:
        """From the library's loop, have these records' futures resolved after those of earlier calls."""


class Reporter(Protocol):
    """What differs between the blocking and the asyncio client."""

    loop: asyncio.AbstractEventLoop
    """The loop in which the client's consumers and workers run."""
    unobserved: Unobserved

    def results(self) -> Results:
        """Return empty results."""

    async def wait(self) -> None:
        """In the library's loop, wait until those who wait for it would find the reported futures resolved."""


class ThreadReporter:
    """Resolves futures outside the library's loop, because a callback may wait for a stub that needs that loop."""

    def __init__(self, runtime: Runtime) -> None:
        self.runtime, self.unobserved = runtime, Unobserved()
        self.loop: asyncio.AbstractEventLoop = runtime.loop
        self._last: asyncio.Future[None] | None = None

    def results(self) -> Results:
        """Return empty results."""
        return _SharedResults(self)

    def run(self, settle: Callable[[], None], has_callbacks: bool) -> None:
        """Change threads once for all outcomes, and not at all if no callback can be involved."""
        if has_callbacks or (self._last and not self._last.done()):
            self._last = self.runtime.call_back(settle)
        else:
            settle()

    async def wait(self) -> None:
        """Wait until the reported futures are resolved, and their callbacks have returned."""
        if self._last and not self._last.done():
            await asyncio.wait([self._last])


class _OwnCallback(partial[None]):
    """A callback of the library, which does not count as observing the result."""


class _SharedResults:
    """Holds the state of all its futures, and refers only to those that have a callback or a waiting thread."""

    def __init__(self, reporter: ThreadReporter) -> None:
        self.reporter, self.lock = reporter, threading.Lock()
        self.outcomes: list[Outcome | None] = []
        self.callbacks: dict[int, tuple[Any, ...]] = {}
        """For a record's index: its future, followed by the functions to call with it."""
        self.hidden = 0
        """How many of the futures the application never gets."""
        self.awaited: set[int] = set()
        """The records whose results the application has asked for before they had one."""

    def add(self) -> BlockingResult:
        self.outcomes.append(None)
        return BlockingResult(self, len(self.outcomes) - 1)

    def settle(self, indexes: Sequence[int], outcomes: Sequence[Outcome]) -> None:
        lock, known, callbacks = self.lock, self.outcomes, self.callbacks
        # One at a time, so that a callback that is added meanwhile cannot overtake those of earlier records.
        for index, outcome in zip(indexes, outcomes, strict=True):
            with lock:
                known[index] = outcome
                waiting = callbacks.pop(index, ())
                if type(outcome) is Error and not self._is_observed(index, waiting[1:]):
                    self.reporter.unobserved.add(outcome)
            for callback in waiting[1:]:
                try:
                    callback(waiting[0])
                except Exception:
                    _log_failed_callback(waiting[0])
                except BaseException as error:
                    # SystemExit must not leave the other futures unresolved.
                    log.warning("a future's callback raised %r", error)

    def report(self, indexes: Sequence[int], outcomes: Sequence[Outcome]) -> None:
        self.reporter.run(partial(self.settle, indexes, outcomes), self.hidden < len(self.outcomes))

    def _is_observed(self, index: int, callbacks: Sequence[object]) -> bool:
        return index in self.awaited or any(type(callback) is not _OwnCallback for callback in callbacks)


class BlockingResult(concurrent.futures.Future[Published]):
    """A running future that is only an index into shared results, until a thread waits for it.

    It then gets the state of an ordinary future, with a condition of its own. A shared one could deadlock, because
    `concurrent.futures.wait` acquires conditions in the order of their futures.
    """

    __slots__ = ("_index", "_results")

    def __init__(self, results: _SharedResults, index: int) -> None:
        self._results, self._index = results, index

    def _state_of_ordinary_future(self, name: str) -> Any:
        ordinary: concurrent.futures.Future[Published] = concurrent.futures.Future()
        ordinary.set_running_or_notify_cancel()
        results, index = self._results, self._index
        with results.lock:
            if name not in vars(self):
                if (outcome := results.outcomes[index]) is None:
                    results.callbacks[index] = (
                        self,
                        _OwnCallback(BlockingResult._wake),
                        *results.callbacks.get(index, ())[1:],
                    )
                else:
                    _complete(ordinary, outcome)
                vars(self).update(vars(ordinary))
        return vars(self)[name]

    def done(self) -> bool:
        """Return whether the record has its outcome."""
        return self._results.outcomes[self._index] is not None

    def cancelled(self) -> bool:
        """Return False, because it cannot be cancelled."""
        return False

    def result(self, timeout: float | None = None) -> Published:
        """Wait for the record's position, or raise its error."""
        outcome = self._results.outcomes[self._index]
        if isinstance(outcome, tuple):
            return Published(*outcome)
        if outcome is None:
            self._refuse_child()
        self._observe()
        return super().result(timeout)

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Wait for the record's outcome, and return its error if it has one."""
        if isinstance(outcome := self._results.outcomes[self._index], tuple):
            return None
        if outcome is None:
            self._refuse_child()
        self._observe()
        return outcome or super().exception(timeout)

    def add_done_callback(self, fn: Callable[[concurrent.futures.Future[Published]], object]) -> None:
        """Call a function with this future once the record has its outcome."""
        results, index = self._results, self._index
        with results.lock:
            if results.outcomes[index] is None:
                earlier = results.callbacks.get(index)
                results.callbacks[index] = (*earlier, fn) if earlier else (self, fn)
                return
        if type(fn) is not _OwnCallback:
            self._observe()
        try:
            fn(self)
        except Exception:
            _log_failed_callback(self)

    def _hidden(self) -> BlockingResult:
        """Note that the application never gets this future, and so cannot add a callback."""
        with self._results.lock:
            # The end of a span is a callback too.
            self._results.hidden += self._index not in self._results.callbacks
        return self

    def _observe(self) -> None:
        results = self._results
        with results.lock:
            if (outcome := results.outcomes[self._index]) is None:
                results.awaited.add(self._index)
            elif isinstance(outcome, Error):
                results.reporter.unobserved.discard(outcome)

    def _trace(self, end: EndSpan) -> None:
        def finish(_future: object) -> None:
            outcome = self._results.outcomes[self._index]
            end(outcome if isinstance(outcome, Error) else None)

        self.add_done_callback(_OwnCallback(finish))

    def _wake(self) -> None:
        outcome = self._results.outcomes[self._index]
        assert outcome is not None
        _complete(self, outcome)

    def _refuse_child(self) -> None:
        """Raise an error in a forked child, where nothing would ever resolve this future."""
        if (runtime := self._results.reporter.runtime).forked:
            runtime.refuse_waiting()


class _OnFirstUse:
    """Stands for an attribute of Future until a BlockingResult has its own. `__getattr__` would slow all others."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __get__(self, future: BlockingResult | None, _owner: object = None) -> Any:
        return self if future is None else future._state_of_ordinary_future(self._name)


for _name in vars(concurrent.futures.Future()):
    setattr(BlockingResult, _name, _OnFirstUse(_name))


class LoopReporter:
    """Resolves futures in the running loop. The records themselves do not depend on it."""

    def __init__(self, _runtime: Runtime) -> None:
        self.loop, self.unobserved = asyncio.get_running_loop(), Unobserved()

    def results(self) -> Results:
        """Return empty results."""
        return _LoopResults(self.loop, self.unobserved)

    async def wait(self) -> None:
        """Return at once, because the application's loop gets the outcomes before anything that follows them."""


class LoopResult(asyncio.Future[Published]):
    """A future that knows whether the application has observed it."""

    _is_observed = False
    _counted: tuple[Unobserved, Error] | None = None
    _end: EndSpan | None = None

    def __await__(self) -> Generator[Any, None, Published]:
        self._observe()
        return super().__await__()

    def result(self) -> Published:
        """Return the record's position, or raise its error."""
        self._observe()
        return super().result()

    def exception(self) -> BaseException | None:
        """Return the record's error, if it has one."""
        self._observe()
        return super().exception()

    def add_done_callback(self, fn: Callable[[Any], object], /, *, context: Context | None = None) -> None:
        """Call a function with this future once the record has its outcome."""
        self._observe()
        super().add_done_callback(fn, context=copy_context() if context is None else context)

    def _observe(self) -> None:
        self._is_observed = True
        if self._counted:
            unobserved, error = self._counted
            unobserved.discard(error)

    def _trace(self, end: EndSpan) -> None:
        if self.done():
            end(super().exception())
        else:
            self._end = end

    def _settle(self, outcome: Outcome, unobserved: Unobserved) -> None:
        error = outcome if isinstance(outcome, Error) else None
        if error and not self._is_observed:
            self._counted = unobserved, error
            unobserved.add(error)
        # The application may have cancelled it.
        if not self.done():
            _complete(self, outcome)
        if self._end:
            self.get_loop().call_soon(self._end, error)


class _LoopResults:
    def __init__(self, loop: asyncio.AbstractEventLoop, unobserved: Unobserved) -> None:
        self._loop, self._unobserved = loop, unobserved
        self._futures: list[LoopResult] = []

    def add(self) -> LoopResult:
        self._futures.append(future := LoopResult(loop=self._loop))
        return future

    def settle(self, indexes: Sequence[int], outcomes: Sequence[Outcome]) -> None:
        for index, outcome in zip(indexes, outcomes, strict=True):
            self._futures[index]._settle(outcome, self._unobserved)

    def report(self, indexes: Sequence[int], outcomes: Sequence[Outcome]) -> None:
        # A program that exits without `close` has closed its loop.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self.settle, indexes, outcomes)


def _complete(future: asyncio.Future[Published] | concurrent.futures.Future[Published], outcome: Outcome) -> None:
    if isinstance(outcome, tuple):
        future.set_result(Published(*outcome))
    else:
        future.set_exception(outcome)


def _log_failed_callback(future: BlockingResult) -> None:
    """Log the current exception as an ordinary future would."""
    logging.getLogger("concurrent.futures").exception("exception calling callback for %r", future)
