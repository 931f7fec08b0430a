"""Resolves the futures of records where the application's callbacks belong."""

import asyncio
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Protocol

from ._lane import Outcomes, complete
from ._records import Published
from ._retry import log
from ._runtime import Runtime


class Reporter(Protocol):
    """What differs between the blocking and the asyncio client. The library's loop calls its methods."""

    loop: asyncio.AbstractEventLoop
    """The loop in which the client's consumers and workers run."""

    def report(self, outcomes: Outcomes) -> None:
        """Have the futures resolved after those of earlier calls."""

    async def wait(self) -> None:
        """Wait until those who wait for the library would find the reported futures resolved."""


class BlockingResult(Future[Published]):
    """Raises an error in a forked child, where nothing would ever resolve it."""

    runtime: Runtime
    exposed: bool
    """Whether the application has it, and so can add callbacks."""

    def result(self, timeout: float | None = None) -> Published:
        """Wait for the record's position, or raise its error."""
        if self.runtime.forked and not self.done():
            self.runtime.refuse_waiting()
        return super().result(timeout)

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Wait for the record's outcome, and return its error if it has one."""
        if self.runtime.forked and not self.done():
            self.runtime.refuse_waiting()
        return super().exception(timeout)


class ThreadReporter:
    """Resolves futures outside the library's loop, because a callback may wait for a stub that needs that loop."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self.loop: asyncio.AbstractEventLoop = runtime.loop
        self._last: asyncio.Future[None] | None = None

    def report(self, outcomes: Outcomes) -> None:
        """Change threads once for all outcomes, and not at all if no callback can be involved."""
        is_behind = self._last and not self._last.done()
        if is_behind or any(isinstance(result, BlockingResult) and result.exposed for result, _ in outcomes):
            self._last = self._runtime.call_back(partial(_complete_all, outcomes))
        else:
            complete(outcomes)

    async def wait(self) -> None:
        """Wait until the reported futures are resolved, and their callbacks have returned."""
        if self._last and not self._last.done():
            await asyncio.wait([self._last])


class LoopReporter:
    """Resolves futures in the running loop. The records themselves do not depend on it."""

    def __init__(self, _runtime: Runtime) -> None:
        self.loop = asyncio.get_running_loop()

    def report(self, outcomes: Outcomes) -> None:
        """Pass the outcomes to the application's loop."""
        # A program that exits without `close` has closed its loop.
        with suppress(RuntimeError):
            self.loop.call_soon_threadsafe(complete, outcomes)

    async def wait(self) -> None:
        """Return at once, because the application's loop gets the outcomes before anything that follows them."""


def _complete_all(outcomes: Outcomes) -> None:
    while True:
        try:
            return complete(outcomes)
        except BaseException as error:
            # A future catches only Exception, and SystemExit must not leave the others unresolved.
            log.warning("a future's callback raised %r", error)
