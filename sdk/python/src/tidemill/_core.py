"""What a client runs in one process, which both of its forms share."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import ExitStack
from typing import Any

from ._connection import REQUEST_TIMEOUT, Connection, Stubs
from ._errors import Closed, Error
from ._outbox import Outbox
from ._retry import retry
from ._runtime import Runtime
from ._stop import Stop
from .v1.admin_pb2 import CreateTopicRequest
from .v1.common_pb2 import IF_EXISTS_KEEP, IF_EXISTS_MATCH_NAMED
from .v1.queues_pb2 import CreateQueueRequest

# After the limit of `close`, consumers get this long to commit what they have handled.
LAST_COMMIT_TIME = 0.3


class Core:
    """A connection, its outbox, and the consumers and workers that run on it."""

    def __init__(self, runtime: Runtime, connection: Connection, outbox: Outbox, stop: Stop) -> None:
        self.runtime, self.connection, self.outbox, self._stop = runtime, connection, outbox, stop
        self.aborted = False
        """Whether `close` has given up on the handlers."""
        self._running: set[asyncio.Task[None]] = set()

    def is_running(self) -> bool:
        """Return whether there is a consumer or worker."""
        return bool(self._running)

    async def run(self, work: Callable[[Stop], Coroutine[Any, Any, None]], *stops: Stop | None) -> None:
        """Run a consumer or worker. A cancellation stops it in order, and a second one cancels its handlers."""
        stop = Stop()
        with ExitStack() as stack:
            for source in filter(None, (self._stop, *stops)):
                stack.enter_context(source._calling(stop.set))
            task = asyncio.create_task(work(stop))
            self._running.add(task)
            task.add_done_callback(self._running.discard)
            try:
                await asyncio.wait([task])
            except asyncio.CancelledError:
                stop.set()
                await task
                raise
            # `close` reports that it has reached its limit.
            if not (self.aborted and (task.cancelled() or isinstance(task.exception(), Closed))):
                task.result()

    async def create_topic(self, name: str, partitions: int, config: Mapping[str, str] | None, keep: bool) -> None:
        """Create a topic unless it exists."""
        request = CreateTopicRequest(name=name, partitions=partitions, config=config, **_if_exists(keep))
        await self._create(lambda s: s.admin.CreateTopic(request, timeout=REQUEST_TIMEOUT))

    async def create_queue(self, name: str, fifo: bool, settings: Mapping[str, str] | None, keep: bool) -> None:
        """Create a queue unless it exists."""
        request = CreateQueueRequest(name=name, fifo=fifo, settings=settings, **_if_exists(keep))
        await self._create(lambda s: s.queues.CreateQueue(request, timeout=REQUEST_TIMEOUT))

    async def _create(self, send: Callable[[Stubs], Awaitable[object]]) -> None:
        await retry(lambda: self.connection.call(send), deadline=time.monotonic() + 2 * REQUEST_TIMEOUT)

    async def close(self, timeout: float | None) -> None:
        """Wait for the handlers and records, and give up on them after the timeout."""
        if self.connection.transport.closed:
            return
        orderly = asyncio.create_task(self._finish())
        try:
            await asyncio.wait([orderly], timeout=timeout)
            if orderly.done():
                return orderly.result()
        finally:
            orderly.cancel()
            handlers = len(self._running)
            not_written, unknown = await self._disconnect()
        if handlers or not_written or unknown:
            text = f"the client did not close within {timeout:g} seconds: "
            text += f"{not_written} records were not written, and the outcome of {unknown} is unknown"
            error = Error("DEADLINE_EXCEEDED", text + ("; its handlers were cancelled" if handlers else ""))
            error.outcome_unknown = unknown > 0
            raise error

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

    def _cancel_handlers(self) -> None:
        for task in self._running:
            self.aborted = True
            task.cancel()


def _if_exists(keep: bool) -> dict[str, Any]:
    # Brokers of version 0.4.0 know only `if_not_exists`.
    return {"if_not_exists": True, "if_exists": IF_EXISTS_KEEP if keep else IF_EXISTS_MATCH_NAMED}
