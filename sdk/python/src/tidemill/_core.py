"""The state of a client, which both of its forms share."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import ExitStack
from typing import Any

from ._connection import REQUEST_TIMEOUT, Connection, Stubs
from ._outbox import Outbox
from ._retry import retry
from ._settings import resolve
from ._stop import Stop
from .v1.admin_pb2 import CreateTopicRequest
from .v1.queues_pb2 import CreateQueueRequest


class Core:
    """A connection, its outbox, and the consumers and workers that run on it."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        server: str | None,
        *,
        delivery_timeout: float = 120.0,
        traceparent: Callable[[], str | None] | None = None,
        **security: Any,
    ) -> None:
        if not 0 < delivery_timeout <= 86_400:
            raise ValueError(f"invalid delivery_timeout {delivery_timeout}: it must be above 0 and at most a day")
        self.connection = Connection(resolve(server, security))
        self.outbox = Outbox(loop, self.connection, delivery_timeout, traceparent)
        self.stop = Stop()
        self._running: set[asyncio.Task[None]] = set()

    async def run(self, work: Callable[[Stop], Coroutine[Any, Any, None]], *stops: Stop | None) -> None:
        """Run a consumer or worker. A cancellation stops it in order, and a second one cancels its handlers."""
        stop = Stop()
        with ExitStack() as stack:
            for source in filter(None, (self.stop, *stops)):
                stack.enter_context(source._calling(stop.set))
            task = asyncio.create_task(work(stop))
            self._running.add(task)
            task.add_done_callback(self._running.discard)
            try:
                await asyncio.shield(task)
            except asyncio.CancelledError:
                stop.set()
                await task
                raise

    async def create_topic(self, name: str, partitions: int, config: Mapping[str, str] | None) -> None:
        """Create a topic unless it exists with the same settings."""
        request = CreateTopicRequest(name=name, partitions=partitions, config=config, if_not_exists=True)
        await self._create(lambda s: s.admin.CreateTopic(request, timeout=REQUEST_TIMEOUT))

    async def create_queue(self, name: str, fifo: bool, settings: Mapping[str, str] | None) -> None:
        """Create a queue unless it exists with the same settings."""
        request = CreateQueueRequest(name=name, fifo=fifo, settings=settings, if_not_exists=True)
        await self._create(lambda s: s.queues.CreateQueue(request, timeout=REQUEST_TIMEOUT))

    async def _create(self, send: Callable[[Stubs], Awaitable[object]]) -> None:
        await retry(lambda: self.connection.call(send), deadline=time.monotonic() + 2 * REQUEST_TIMEOUT)

    async def close(self) -> None:
        """Stop consumers and workers first, because their handlers may still publish."""
        self.stop.set()
        try:
            if self._running:
                await asyncio.wait(self._running)
            await self.outbox.close()
        finally:
            await self.connection.close()
