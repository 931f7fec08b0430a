"""The asyncio client. Its methods behave as those of `tidemill.Client`, except where their documentation differs."""

import asyncio
import signal
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Any, Self, Unpack, cast

import grpc

from ._consumer import Consumer, Handler, Topics
from ._core import Core
from ._cores import Cores
from ._counters import Counters
from ._dispatcher import consume
from ._durations import Duration
from ._encoding import Outgoing, Single
from ._handling import take_handling
from ._loop_caller import LoopCaller, call_any
from ._options import (
    BatchOptions,
    ConnectOptions,
    ConsumeOptions,
    HandlerOptions,
    PublishOptions,
    ReadOptions,
    SendOptions,
    WorkOptions,
    check_names,
)
from ._outbox import Admission
from ._reader import Reader
from ._records import Bytes, Message, Output, Published, Record
from ._results import LoopReporter, LoopResult
from ._signals import stop_on_signals
from ._stop import Stop
from ._tracing import Traced
from ._transport.aio import Channel
from ._worker import Worker

__all__ = ["Client", "connect"]


def connect(server: str | None = None, **options: Unpack[ConnectOptions]) -> Client:
    """Like `tidemill.connect`, for the running event loop. Use the client in an `async with` block, or call `close`."""
    return Client(server, **options)


class Client:
    """A client for one event loop in each process.

    Cancelling a consumer, `transform` or `work` stops it in order: the running handlers finish first. A second
    cancellation, or the `close_timeout`, cancels them. Cancelling `publish` or `send` does not withdraw a record that
    the client has accepted.

    The class in a method's signature describes its `options`, as in `help(tidemill.BatchOptions)`.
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
        return await _add(self._cores.get(), self._cores.encoder.record(topic, value, **options))

    async def publish_atomic(self, records: Iterable[Output], *, partition: int | None = None) -> list[Published]:
        """Write records to one topic, all or none, and wait until they are durable. It retries no unknown outcome."""
        await (await _add(self._cores.get(), outgoing := self._cores.encoder.atomic(records, partition)))
        return cast(Single, outgoing[0][2]).published

    async def send(self, queue: str, body: Bytes, **options: Unpack[SendOptions]) -> Published:
        """Store a message in a queue once, and wait until it is durable."""
        return await (await self.send_async(queue, body, **options))

    async def send_async(self, queue: str, body: Bytes, **options: Unpack[SendOptions]) -> asyncio.Future[Published]:
        """Like `send`, but return a future as `publish_async` does."""
        return await _add(self._cores.get(), self._cores.encoder.message(queue, body, **options))

    async def flush(self) -> None:
        """Wait until all earlier records and messages have their results.

        Raises Error if a write has failed since the last call, and the program has not asked for its result.
        """
        await self._cores.get().flush()

    async def consume(
        self,
        topics: Topics,
        *,
        group: str,
        handler: Callable[[Record], Awaitable[object]],
        **options: Unpack[HandlerOptions],
    ) -> None:
        """Await `handler` for each record in up to `concurrency` tasks, and commit after it, until it is stopped."""
        await self._consume("consume", topics, group, handler, dict(options))

    async def consume_batches(
        self,
        topics: Topics,
        *,
        group: str,
        handler: Callable[[list[Record]], Awaitable[object]],
        **options: Unpack[BatchOptions],
    ) -> None:
        """Like `consume`, but `handler` gets a list of up to `batch_size` consecutive records of one partition."""
        await self._consume("consume_batches", topics, group, handler, dict(options))

    async def _consume(
        self, method: str, topics: Topics, group: str, handler: Handler, options: dict[str, Any]
    ) -> None:
        core, handling = self._cores.get(), take_handling(method, options)
        encoder = self._cores.output_encoder if method == "transform" else None
        caller = LoopCaller(core)
        consumer = Consumer(
            core.connection, caller, topics, group, handling, self._cores.pauses(group), encoder, **options
        )
        await caller.serve(partial(consume, consumer, handler), consumer.stop)

    def read(self, topic: str, **options: Unpack[ReadOptions]) -> AsyncGenerator[Record]:
        """Return an asynchronous generator of a topic's records, without a group."""
        check_names("read", options, ReadOptions)
        self._cores.refuse_closed()
        stop = self._cores.stop
        return _read(Reader(self._cores.get().connection, stop, topic, **options), stop)

    async def transform(
        self,
        topics: Topics,
        *,
        group: str,
        handler: Callable[[Record], Awaitable[Iterable[Output]]],
        transactional_id: str | None = None,
        **options: Unpack[ConsumeOptions],
    ) -> None:
        """Like `consume`, but write what `handler` returns exactly once, in a transaction with the group's offsets."""
        await self._consume("transform", topics, group, handler, {"name": transactional_id or "", **options})

    async def work(
        self,
        queue: str,
        *,
        handler: Callable[[Message], Awaitable[object]],
        concurrency: int = 1,
        **options: Unpack[WorkOptions],
    ) -> None:
        """Run `handler` for a queue's messages in up to `concurrency` tasks. A lost lease cancels its task."""
        check_names("work", options, WorkOptions)
        core = self._cores.get()
        caller = LoopCaller(core)
        worker = Worker(core.connection, queue, partial(caller.call_in_this_task, handler), concurrency, **options)
        await caller.serve(worker.run, worker.stop)

    async def create_topic(
        self, name: str, *, partitions: int = 1, config: Mapping[str, str] | None = None, keep_existing: bool = False
    ) -> None:
        """Create a topic unless it exists. An existing one never changes."""
        await self._cores.get().create_topic(name, partitions, config, keep_existing)

    async def create_queue(
        self,
        name: str,
        *,
        fifo: bool = False,
        partitions: int = 1,
        give_up_after: Duration | None = None,
        settings: Mapping[str, str] | None = None,
        keep_existing: bool = False,
    ) -> None:
        """Create a queue unless it exists. An existing one never changes, whatever `partitions` is."""
        await self._cores.get().create_queue(name, fifo, partitions, give_up_after, settings, keep_existing)

    @property
    def channel(self) -> grpc.aio.Channel:
        """An authenticated channel for the stubs in `tidemill.v1`. `Error.from_rpc` converts their failures."""
        self._cores.refuse_closed()
        return self._channel

    def pause(self, group: str, topic: str, *partitions: int) -> None:
        """Start no further handler for these partitions, or for the whole topic, until `resume`. It does not wait."""
        self._cores.pauses(group).set(topic, partitions, True)

    def resume(self, group: str, topic: str, *partitions: int) -> None:
        """Undo `pause`. For each partition, the last call that covers it counts."""
        self._cores.pauses(group).set(topic, partitions, False)

    def counters(self) -> Counters:
        """Return this process's totals since the client was created. It never waits, and works after closing."""
        return self._cores.counters()

    def stop(self) -> None:
        """Ask all present and future consumers, workers and readers to finish their running handlers and return."""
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

        stop_on_signals(cores.stop_at_signal, applies, cores.is_running, signal.default_int_handler)

    async def close(self, timeout: Duration | None = None) -> None:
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


async def _add(core: Core, outgoing: Outgoing) -> LoopResult:
    if isinstance(outgoing, Traced):
        try:
            traced = await _add(core, outgoing[:])
        except BaseException as error:
            outgoing.end(error)
            raise
        traced._trace(outgoing.end)
        return traced
    result = core.outbox.add(outgoing)
    future: LoopResult = await asyncio.wrap_future(result) if type(result) is Admission else result
    return future


async def _read(reader: Reader, stop: Stop) -> AsyncGenerator[Record]:
    try:
        while (item := await reader.next()) is not None:
            if not isinstance(item, list):
                await call_any(item)
                continue
            for record in item:
                if stop.is_set():
                    reader.check_complete()
                    return
                yield record
        reader.check_complete()
    finally:
        reader.close()
