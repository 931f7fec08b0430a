"""What a client runs in one process, which both of its forms share."""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import ExitStack, suppress
from typing import Any

from ._connection import REQUEST_TIMEOUT, Connection, Stubs
from ._durations import Duration
from ._errors import Closed, Error
from ._options import MAX_PARTITIONS, check_range, give_up_after_ms
from ._outbox import Outbox
from ._results import Reporter
from ._retry import log, retry
from ._runtime import Runtime
from ._stop import Stop
from .v1.admin_pb2 import CreateTopicRequest
from .v1.common_pb2 import IF_EXISTS_KEEP, IF_EXISTS_MATCH_NAMED
from .v1.queues_pb2 import CreateQueueRequest

# After the limit of `close`, consumers get this long to commit what they have handled.
LAST_COMMIT_TIME = 0.3
GIVE_UP_SETTING = "queue.give.up.after.ms"


class Core:
    """A connection, its outbox, and the consumers and workers that run on it."""

    def __init__(
        self,
        runtime: Runtime,
        connection: Connection,
        outbox: Outbox,
        reporter: Reporter,
        stop: Stop,
        close_timeout: float | None,
    ) -> None:
        self.runtime, self.connection, self.outbox, self._stop = runtime, connection, outbox, stop
        self._reporter, self._close_timeout = reporter, close_timeout
        self.abandoned_handlers = False
        """Whether a time limit has left handlers behind, for which nothing may wait."""
        self._aborted = self._closed = False
        self._running: set[asyncio.Task[None]] = set()
        self._expired = Stop()
        self._ending: asyncio.Task[Error | None] | None = None
        self._interruption: tuple[BaseException, float] | None = None

    def is_running(self) -> bool:
        """Return whether there is a consumer or worker."""
        return bool(self._running)

    async def run(
        self, work: Callable[[Stop], Coroutine[Any, Any, None]], own: Stop | None, interrupted: Stop | None = None
    ) -> None:
        """Run a consumer or worker. A cancellation stops it in order, and a second one cancels its handlers.

        After a cancellation or `interrupted`, it has the close timeout for that.
        """
        stop, loop = Stop(), asyncio.get_running_loop()
        with ExitStack() as stack:
            for source in filter(None, (self._stop, own, interrupted)):
                stack.enter_context(source._calling(stop.set))
            task = asyncio.create_task(work(stop))
            self._running.add(task)
            task.add_done_callback(self._running.discard)
            if interrupted:
                stack.enter_context(interrupted._calling(lambda: loop.call_soon_threadsafe(self._limit, task)))
            try:
                await asyncio.wait([task])
            except asyncio.CancelledError as cancellation:
                stop.set()
                self.note_interruption(cancellation)
                self._limit(task)
                with suppress(asyncio.CancelledError):
                    await task
                raise
            # `close` reports that it has reached its limit.
            if not (self._aborted and (task.cancelled() or isinstance(task.exception(), Closed))):
                task.result()

    def note_interruption(self, exception: BaseException) -> None:
        """Remember when an exception such as KeyboardInterrupt began to stop a consumer or worker."""
        if self._close_timeout is not None:
            self._interruption = exception, time.monotonic()

    def time_spent_stopping(self) -> float:
        """Return the seconds since that exception if the caller is handling it, and otherwise 0."""
        if self._interruption and self._interruption[0] is sys.exception():
            return time.monotonic() - self._interruption[1]
        return 0.0

    def _limit(self, task: asyncio.Task[None]) -> None:
        """Cancel one consumer or worker after the close timeout. The client stays open."""
        loop = asyncio.get_running_loop()

        def give_up() -> None:
            log.warning("cancelling a consumer or worker that did not stop within the close timeout")
            self.abandoned_handlers = True
            task.cancel()
            loop.call_later(LAST_COMMIT_TIME, task.cancel)

        if self._close_timeout is not None:
            timer = loop.call_later(self._close_timeout, give_up)
            task.add_done_callback(lambda _: timer.cancel())

    def start_close_timeout(self) -> None:
        """Disconnect after the close timeout, even if nobody has called `close`. A signal handler can call this."""
        if (timeout := self._close_timeout) is None:
            return
        loop, deadline = self._reporter.loop, time.monotonic() + timeout

        def expire() -> None:
            if not self._ending:
                log.warning("closing the client, because %g seconds have passed since the signal", timeout)
                self._end(timeout)
                self._expired.set()

        # The application may have closed its loop.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(lambda: loop.call_later(deadline - time.monotonic(), expire))

    async def create_topic(self, name: str, partitions: int, config: Mapping[str, str] | None, keep: bool) -> None:
        """Create a topic unless it exists."""
        request = CreateTopicRequest(name=name, partitions=partitions, config=config, **_if_exists(keep))
        await self._create(lambda s: s.admin.CreateTopic(request, timeout=REQUEST_TIMEOUT))

    async def create_queue(
        self,
        name: str,
        fifo: bool,
        partitions: int,
        give_up_after: Duration | None,
        settings: Mapping[str, str] | None,
        keep: bool,
    ) -> None:
        """Create a queue unless it exists."""
        check_range("partitions", partitions, 1, MAX_PARTITIONS)
        request = CreateQueueRequest(name=name, fifo=fifo, settings=settings, **_if_exists(keep))
        if give_up_after is not None:
            if GIVE_UP_SETTING in request.settings:
                raise ValueError(f"give either give_up_after or the setting {GIVE_UP_SETTING}, not both")
            request.settings[GIVE_UP_SETTING] = str(give_up_after_ms(give_up_after))
        # A queue on existing topics refuses any number of partitions, and 0 means 1 for the others.
        request.partitions = partitions if partitions > 1 else 0
        await self._create(lambda s: s.queues.CreateQueue(request, timeout=REQUEST_TIMEOUT))

    async def _create(self, send: Callable[[Stubs], Awaitable[object]]) -> None:
        await retry(lambda: self.connection.call(send), deadline=time.monotonic() + 2 * REQUEST_TIMEOUT)

    async def flush(self) -> None:
        """Wait for all earlier records. Raise an error if a write has failed that the application has not observed."""
        await self.runtime.run(self.outbox.flush())
        if error := self._reporter.unobserved.take():
            raise error

    async def close(self, timeout: float | None, spent: float) -> None:
        """Wait for the handlers and records, and give up after the timeout, of which `spent` has passed already."""
        if self._closed:
            return
        orderly = asyncio.create_task(self._finish())
        limit = asyncio.create_task(self._expired.wait(None if timeout is None else timeout - spent))
        try:
            await asyncio.wait([orderly, limit], return_when=asyncio.FIRST_COMPLETED)
            if orderly.done():
                orderly.result()
        finally:
            ending = self._end(None if orderly.done() else timeout)
            orderly.cancel()
            limit.cancel()
            error = await asyncio.shield(ending)
            self._closed = True
        unobserved = self._reporter.unobserved.take()
        if failure := error or unobserved:
            raise failure

    def _end(self, reached: float | None) -> asyncio.Task[Error | None]:
        """Disconnect once. If a time limit was `reached` and cuts anything short, the task returns the error."""

        async def end() -> Error | None:
            handlers = len(self._running)
            not_written, unknown = await self._disconnect()
            if reached is None or not (handlers or not_written or unknown):
                return None
            text = f"the client did not close within {reached:g} seconds: "
            text += f"records not written: {not_written}, records with an unknown outcome: {unknown}"
            error = Error("DEADLINE_EXCEEDED", text + ("; its handlers were cancelled" if handlers else ""))
            error.outcome_unknown = unknown > 0
            return error

        self._ending = self._ending or asyncio.create_task(end())
        return self._ending

    async def _finish(self) -> None:
        # Handlers may still publish, so the outbox closes after them.
        if self._running:
            await asyncio.wait(self._running)
        await self.runtime.run(self.outbox.close())

    async def _disconnect(self) -> tuple[int, int]:
        """Cancel whatever still runs. Return how many records were not written, and how many are in doubt."""
        try:
            self._cancel_handlers()
            counts = await self.runtime.run(self.outbox.abort())
            if self._running:
                await asyncio.wait(self._running, timeout=LAST_COMMIT_TIME)
            return counts
        finally:
            self._cancel_handlers()
            await self.runtime.run(self.connection.transport.close())
            # This comes last, because a callback may have been waiting for a stub.
            await self.runtime.run(self._reporter.wait())

    def _cancel_handlers(self) -> None:
        for task in self._running:
            self._aborted = self.abandoned_handlers = True
            task.cancel()


def _if_exists(keep: bool) -> dict[str, Any]:
    return {"if_not_exists": True, "if_exists": IF_EXISTS_KEEP if keep else IF_EXISTS_MATCH_NAMED}
