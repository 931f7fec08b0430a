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
from ._options import ConnectOptions, ConsumeOptions, PublishOptions, SendOptions, WorkOptions
from ._outbox import Outgoing
from ._records import Message, Output, Published, Record
from ._transform import Transformer
from ._worker import Worker

__all__ = ["Client", "connect"]


def connect(server: str | None = None, **options: Unpack[ConnectOptions]) -> "Client":
    """Like `tidemill.connect`, for the running event loop. Use the client in an `async with` block, or call `close`."""
    return Client(server, **options)


class Client:
    """A client for one event loop.

    Cancelling `consume`, `transform` or `work` stops it in order: the running handlers finish first. A second
    cancellation cancels them. Cancelling `publish` or `send` does not withdraw a record that the client has accepted.
    """

    def __init__(self, server: str | None = None, **options: Unpack[ConnectOptions]) -> None:
        self._loop = asyncio.get_running_loop()
        self._core = Core(self._loop, server, **options)

    async def publish(self, topic: str, value: bytes | None, **options: Unpack[PublishOptions]) -> Published:
        """Write a record once, and wait until it is durable. Concurrent calls share requests."""
        return await (await self.publish_async(topic, value, **options))

    async def publish_async(
        self, topic: str, value: bytes | None, **options: Unpack[PublishOptions]
    ) -> asyncio.Future[Published]:
        """Wait only while the client holds 32 MiB, and return a future for the record's result."""
        return await self._add(self._core.outbox.record(topic, value, **options))

    async def send(self, queue: str, body: bytes, **options: Unpack[SendOptions]) -> Published:
        """Store a message in a queue once, and wait until it is durable."""
        return await (await self.send_async(queue, body, **options))

    async def send_async(self, queue: str, body: bytes, **options: Unpack[SendOptions]) -> asyncio.Future[Published]:
        """Like `send`, but return a future as `publish_async` does."""
        return await self._add(self._core.outbox.message(queue, body, **options))

    async def flush(self) -> None:
        """Wait until all earlier records and messages have their results. Only their futures raise failures."""
        await self._core.outbox.flush()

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
        consumer = Consumer(self._core.connection, _InLoop(), topics, group, **options)
        await self._core.run(partial(consumer.run, handler, at_most_once), consumer.stop)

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
        consumer = Consumer(self._core.connection, _InLoop(), topics, group, **options)
        await self._core.run(Transformer(consumer, self._core.outbox, transactional_id, handler).run, consumer.stop)

    async def work(
        self,
        queue: str,
        *,
        handler: Callable[[Message], Awaitable[object]],
        concurrency: int = 1,
        **options: Unpack[WorkOptions],
    ) -> None:
        """Run `handler` for a queue's messages in up to `concurrency` tasks. A lost lease cancels its task."""
        worker = Worker(self._core.connection, queue, partial(_InLoop().call, handler), concurrency, **options)
        await self._core.run(worker.run, worker.stop)

    async def create_topic(self, name: str, *, partitions: int = 1, config: Mapping[str, str] | None = None) -> None:
        """Create a topic, unless it exists with the same partitions and configuration."""
        await self._core.create_topic(name, partitions, config)

    async def create_queue(self, name: str, *, fifo: bool = False, settings: Mapping[str, str] | None = None) -> None:
        """Create a queue, unless it exists with the same mode and settings."""
        await self._core.create_queue(name, fifo, settings)

    @property
    def channel(self) -> grpc.aio.Channel:
        """An authenticated channel for the stubs in `tidemill.v1`. `Error.from_rpc` converts their failures."""
        return self._core.connection.stubs().channel

    def stop(self) -> None:
        """Ask all present and future consumers and workers to finish their running handlers and return."""
        self._core.stop.set()

    def stop_on_signals(self) -> None:
        """Call `stop` at the first SIGTERM or SIGINT, and give a second one its usual effect. Only on Unix."""

        def stop(number: int) -> None:
            self._loop.remove_signal_handler(number)
            self.stop()

        for number in (signal.SIGTERM, signal.SIGINT):
            self._loop.add_signal_handler(number, stop, number)

    async def close(self) -> None:
        """Stop, wait for all handlers and records, and disconnect. A handler must call `stop` instead."""
        await self._core.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_exception: object) -> None:
        await self.close()

    async def _add(self, outgoing: Outgoing) -> asyncio.Future[Published]:
        result: asyncio.Future[Published] = self._loop.create_future()
        await self._core.outbox.add(outgoing, result)
        return result


class _InLoop:
    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        result = function(*arguments)
        return await result if inspect.isawaitable(result) else result

    async def each(self, handler: Callable[[Record], Any], records: Iterator[Record]) -> None:
        for record in records:
            await self.call(handler, record)
