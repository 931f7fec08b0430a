"""The asyncio client. Its methods behave as those of `tidemill.Client`, except where their documentation differs."""

import asyncio
import inspect
import signal
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any

import grpc
from typing_extensions import Self, Unpack

from ._consumer import Consumer, Topics
from ._core import Core
from ._cores import Cores
from ._options import ConnectOptions, ConsumeOptions, PublishOptions, SendOptions, WorkOptions
from ._outbox import Outgoing
from ._records import Bytes, Message, Output, Published, Record
from ._results import LoopReporter
from ._signals import stop_on_signals
from ._transform import Transformer
from ._transport.aio import Channel
from ._worker import Worker

__all__ = ["Client", "connect"]


def connect(server: str | None = None, **options: Unpack[ConnectOptions]) -> "Client":
    """Like `tidemill.connect`, for the running event loop. Use the client in an `async with` block, or call `close`."""
    return Client(server, **options)


class Client:
    """A client for one event loop in each process.

    Cancelling `consume`, `transform` or `work` stops it in order: the running handlers finish first. A second
    cancellation, or the `close_timeout`, cancels them. Cancelling `publish` or `send` does not withdraw a record that
    the client has accepted.
    """

    def __init__(self, server: str | None = None, **options: Unpack[ConnectOptions]) -> None:
        self._cores = Cores(LoopReporter, server, **options)
        self._channel = Channel(self._cores.transport)

    async def publish(self, topic: str, value: Bytes | None, **options: Unpack[PublishOptions]) -> Published:
        """Write a record once, and wait until it is durable. Concurrent calls share requests."""
        return await (await self.publish_async(topic, value, **options))

    async def publish_async(
        self, topic: str, value: Bytes | None, **options: Unpack[PublishOptions]
    ) -> asyncio.Future[Published]:
        """Wait only while the client has no room, and return a future for the record's result."""
        core = self._cores.get()
        return await _add(core, core.outbox.record(topic, value, **options))

    async def send(self, queue: str, body: Bytes, **options: Unpack[SendOptions]) -> Published:
        """Store a message in a queue once, and wait until it is durable."""
        return await (await self.send_async(queue, body, **options))

    async def send_async(self, queue: str, body: Bytes, **options: Unpack[SendOptions]) -> asyncio.Future[Published]:
        """Like `send`, but return a future as `publish_async` does."""
        core = self._cores.get()
        return await _add(core, core.outbox.message(queue, body, **options))

    async def flush(self) -> None:
        """Wait until all earlier records and messages have their results. Only their futures raise failures."""
        core = self._cores.get()
        await core.runtime.run(core.outbox.flush())

    async def consume(
        self,
        topics: Topics,
        *,
        group: str,
        handler: Callable[[Record], Awaitable[object]],
        at_most_once: bool = False,
        **options: Unpack[ConsumeOptions],
    ) -> None:
        """Await `handler` for one record at a time, and commit after it, until the consumer is stopped."""
        core = self._cores.get()
        consumer = Consumer(core.connection, _InLoop(), topics, group, **options)
        await core.run(partial(consumer.run, handler, at_most_once), consumer.stop)

    async def transform(
        self,
        topics: Topics,
        *,
        group: str,
        transactional_id: str,
        handler: Callable[[Record], Awaitable[Iterable[Output]]],
        **options: Unpack[ConsumeOptions],
    ) -> None:
        """Like `consume`, but write what `handler` returns exactly once, in a transaction with the group's offsets."""
        core = self._cores.get()
        consumer = Consumer(core.connection, _InLoop(), topics, group, **options)
        await core.run(Transformer(consumer, core.outbox, transactional_id, handler).run, consumer.stop)

    async def work(
        self,
        queue: str,
        *,
        handler: Callable[[Message], Awaitable[object]],
        concurrency: int = 1,
        **options: Unpack[WorkOptions],
    ) -> None:
        """Run `handler` for a queue's messages in up to `concurrency` tasks. A lost lease cancels its task."""
        core = self._cores.get()
        worker = Worker(core.connection, queue, partial(_InLoop().call, handler), concurrency, **options)
        await core.run(worker.run, worker.stop)

    async def create_topic(
        self, name: str, *, partitions: int = 1, config: Mapping[str, str] | None = None, keep_existing: bool = False
    ) -> None:
        """Create a topic unless it exists. An existing one never changes."""
        await self._cores.get().create_topic(name, partitions, config, keep_existing)

    async def create_queue(
        self, name: str, *, fifo: bool = False, settings: Mapping[str, str] | None = None, keep_existing: bool = False
    ) -> None:
        """Create a queue unless it exists. An existing one never changes."""
        await self._cores.get().create_queue(name, fifo, settings, keep_existing)

    @property
    def channel(self) -> grpc.aio.Channel:
        """An authenticated channel for the stubs in `tidemill.v1`. `Error.from_rpc` converts their failures."""
        self._cores.refuse_closed()
        return self._channel

    def stop(self) -> None:
        """Ask all present and future consumers and workers to finish their running handlers and return."""
        self._cores.stop.set()

    def stop_on_signals(self) -> None:
        """Call `stop` at the first SIGTERM or SIGINT, and give a second one its usual effect. For the main thread.

        The `close_timeout` runs from the signal. A handler that was installed before, such as uvicorn's, gets both
        signals too.
        """
        loop, cores = asyncio.get_running_loop(), self._cores
        cores.adopt()

        def applies() -> bool:
            return cores.wants_signals() and not loop.is_closed()

        stop_on_signals(cores.stop_at_signal, applies, signal.default_int_handler)

    async def close(self, timeout: float | None = None) -> None:
        """Stop, wait for all handlers and records, and disconnect. A handler must call `stop` instead.

        After `timeout` seconds, or else the client's `close_timeout`, it gives up as the blocking client does.
        """
        core, limit = self._cores.begin_closing(timeout)
        if core:
            await core.close(limit, core.time_spent_stopping())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_exception: object) -> None:
        await self.close()


async def _add(core: Core, outgoing: Outgoing) -> asyncio.Future[Published]:
    result: asyncio.Future[Published] = asyncio.get_running_loop().create_future()
    if admission := core.outbox.add(outgoing, result):
        await asyncio.wrap_future(admission)
    return result


class _InLoop:
    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        result = function(*arguments)
        return await result if inspect.isawaitable(result) else result

    async def each(self, handler: Callable[[Record], Any], records: Iterator[Record]) -> None:
        for record in records:
            await self.call(handler, record)
