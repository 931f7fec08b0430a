"""The blocking client."""

import inspect
import signal
from collections.abc import Callable, Generator, Iterable, Mapping
from concurrent.futures import Future, wait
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
from ._interruption import Interruption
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
from ._pool import Pool
from ._reader import Reader
from ._records import Bytes, Message, Output, Published, Record
from ._results import BlockingResult, ThreadReporter
from ._runtime import Runtime
from ._signals import stop_on_signals
from ._stop import Stop
from ._threads import CallingThread, call_blocking, is_serving
from ._tracing import Traced
from ._transport.blocking import Channel
from ._worker import Worker


def connect(server: str | None = None, **options: Unpack[ConnectOptions]) -> Client:
    """Return a client, which connects when it is first used. Use it in a `with` block, or call `close`.

    `server` is `host:port`, or several of them separated by commas. The default is TIDEMILL_SERVER, or 127.0.0.1:7450.
    Invalid settings raise ValueError, and unreadable files raise OSError.
    """
    return Client(server, **options)


class Client:
    """A blocking client, which threads can share. In a forked child, it opens a connection of its own.

    The class in a method's signature describes its `options`, as in `help(tidemill.BatchOptions)`.
    """

    def __init__(self, server: str | None = None, **options: Unpack[ConnectOptions]) -> None:
        self._cores = Cores(ThreadReporter, server, **options)
        self._channel = Channel(self._cores.transport)

    def publish(self, topic: str, value: Bytes | None, **options: Unpack[PublishOptions]) -> Published:
        """Write a record once, and wait until it is durable. A value of None deletes the key in a compacted topic.

        Raises Error after a permanent failure or the delivery timeout. Its `outcome_unknown` tells whether the record
        may have been written.
        """
        core = self._cores.get()
        core.runtime.refuse_waiting()
        return _add(core, self._cores.encoder.record(topic, value, **options))._hidden().result()

    def publish_async(self, topic: str, value: Bytes | None, **options: Unpack[PublishOptions]) -> Future[Published]:
        """Like `publish`, but wait only while the client has no room. Records keep the order of the calls.

        The future cannot be cancelled. Callbacks run in order in one thread of the library, so a slow one delays other
        records and `close`. They may call a stub on `channel`, but no method of the client that waits.
        """
        return _add(self._cores.get(), self._cores.encoder.record(topic, value, **options))

    def publish_atomic(self, records: Iterable[Output], *, partition: int | None = None) -> list[Published]:
        """Write records to one topic, all or none, and wait until they are durable. They can have 16 MiB in total.

        It fails like `publish`, but never retries an unknown outcome, because that could write the records twice.
        """
        core = self._cores.get()
        core.runtime.refuse_waiting()
        _add(core, outgoing := self._cores.encoder.atomic(records, partition))._hidden().result()
        return cast(Single, outgoing[0][2]).published

    def send(self, queue: str, body: Bytes, **options: Unpack[SendOptions]) -> Published:
        """Store a message in a queue once, and wait until it is durable. It fails like `publish`."""
        core = self._cores.get()
        core.runtime.refuse_waiting()
        return _add(core, self._cores.encoder.message(queue, body, **options))._hidden().result()

    def send_async(self, queue: str, body: Bytes, **options: Unpack[SendOptions]) -> Future[Published]:
        """Like `send`, but return a future as `publish_async` does."""
        return _add(self._cores.get(), self._cores.encoder.message(queue, body, **options))

    def flush(self) -> None:
        """Wait until all earlier records and messages have their results.

        Raises Error if a write has failed since the last call, and the program has not asked for its result.
        """
        core = self._cores.get()
        core.runtime.submit(core.flush()).result()

    def consume(
        self, topics: Topics, *, group: str, handler: Callable[[Record], object], **options: Unpack[HandlerOptions]
    ) -> None:
        """Call `handler` for each record, in order within its partition, and commit after it, until it is stopped.

        `topics` is a name, several names, or a compiled pattern that whole names must match. The handler runs in this
        thread, or with a `concurrency` above 1 in that many others. If it raises, it gets the same record again while
        other partitions continue, unless `on_failure` or a `dead_letter_topic` decides otherwise. Raises Error if no
        retry can help, or if the last commit fails. See `help(tidemill.HandlerOptions)` for the options.

        If the handler returns a future or a list of them, as from `publish_async`, its call ends with their results.
        """
        self._consume("consume", topics, group, handler, dict(options))

    def consume_batches(
        self, topics: Topics, *, group: str, handler: Callable[[list[Record]], object], **options: Unpack[BatchOptions]
    ) -> None:
        """Like `consume`, but `handler` gets a list of up to `batch_size` consecutive records of one partition.

        If it raises, it gets each of those records again in a list of its own, so that only a bad one is retried or
        becomes a dead letter. It should therefore store a list atomically or idempotently. See
        `help(tidemill.BatchOptions)` for the options.
        """
        self._consume("consume_batches", topics, group, handler, dict(options))

    def _consume(self, method: str, topics: Topics, group: str, handler: Handler, options: dict[str, Any]) -> None:
        core, handling = self._cores.get(), take_handling(method, options)
        encoder = self._cores.output_encoder if method == "transform" else None
        thread, pool = _callers(core)
        caller = pool if handling.concurrency > 1 else thread
        consumer = Consumer(
            core.connection, caller, topics, group, handling, self._cores.pauses(group), encoder, **options
        )
        work = partial(consume, consumer, _blocking(handler))
        try:
            thread.serve(partial(core.run, work, consumer.stop))
        finally:
            pool.close(wait=not core.abandoned_handlers)

    def read(self, topic: str, **options: Unpack[ReadOptions]) -> Generator[Record]:
        """Return a generator of a topic's records, without a group. Each partition's records are in order.

        It continues after failures without repeating a record. It ends with `stop` or `close`, and closing the
        generator cancels its stream. It raises Error if no retry can help. A read with `until_end` or `until_time` is
        complete, or it raises Error: after a stop, or after 90 seconds without progress. See
        `help(tidemill.ReadOptions)` for the options.
        """
        check_names("read", options, ReadOptions)
        self._cores.refuse_closed()
        core, stop = self._cores.get(), self._cores.stop
        return _read(core.runtime, Reader(core.connection, stop, topic, **options), stop)

    def transform(
        self,
        topics: Topics,
        *,
        group: str,
        handler: Callable[[Record], Iterable[Output]],
        transactional_id: str | None = None,
        **options: Unpack[ConsumeOptions],
    ) -> None:
        """Like `consume`, but write what `handler` returns exactly once, in a transaction with the group's offsets.

        The handler can run more than once for a record, so it should have no other effects. An output that its topic
        refuses for its size, key or schema is a failure of the record. `transactional_id` is only the default of
        `name`. See `help(tidemill.ConsumeOptions)` for the options.
        """
        self._consume("transform", topics, group, handler, {"name": transactional_id or "", **options})

    def work(
        self, queue: str, *, handler: Callable[[Message], object], concurrency: int = 1, **options: Unpack[WorkOptions]
    ) -> None:
        """Call `handler` for a queue's messages in up to `concurrency` threads, until the worker is stopped.

        A message is acknowledged when its handler returns. If it raises, the message returns after the queue's backoff,
        or a growing delay if there is none; see also Retry and Reject. Leases are extended meanwhile, and a long
        handler should watch `message.cancelled`. Raises Error if no retry can help.
        """
        check_names("work", options, WorkOptions)
        core = self._cores.get()
        thread, pool = _callers(core)
        call = partial(pool.each, _blocking(handler))
        worker = Worker(core.connection, queue, lambda message: call(iter([message])), concurrency, **options)
        try:
            thread.serve(partial(core.run, worker.run, worker.stop))
        finally:
            pool.close(wait=not core.abandoned_handlers)

    def create_topic(
        self, name: str, *, partitions: int = 1, config: Mapping[str, str] | None = None, keep_existing: bool = False
    ) -> None:
        """Create a topic unless it exists. An existing one never changes.

        Raises Error if it has fewer partitions, or other values for the settings in `config`, unless `keep_existing`
        is set.
        """
        core = self._cores.get()
        core.runtime.submit(core.create_topic(name, partitions, config, keep_existing)).result()

    def create_queue(
        self,
        name: str,
        *,
        fifo: bool = False,
        partitions: int = 1,
        give_up_after: Duration | None = None,
        settings: Mapping[str, str] | None = None,
        keep_existing: bool = False,
    ) -> None:
        """Create a queue unless it exists. An existing one never changes, and `partitions` applies only to a new one.

        Raises Error if it has other values for `settings`, such as "queue.lease.ms", unless `keep_existing` is set.
        It must always agree on `fifo`. `give_up_after` sets "queue.give.up.after.ms" in seconds: how long a message may
        keep failing before it becomes a dead letter.
        """
        core = self._cores.get()
        core.runtime.submit(core.create_queue(name, fifo, partitions, give_up_after, settings, keep_existing)).result()

    @property
    def channel(self) -> grpc.Channel:
        """An authenticated channel for the stubs in `tidemill.v1`. `Error.from_rpc` converts their failures.

        The stubs share the client's connection, so they survive a new CA, a failed server and a fork.
        """
        self._cores.refuse_closed()
        return self._channel

    def pause(self, group: str, topic: str, *partitions: int) -> None:
        """Start no further handler for these partitions, or for the whole topic, until `resume`.

        It applies to this client's present and future consumers in the group. It does not wait, so a handler can call
        it. The records stay on the broker, and the partitions stay with their member. A partition need not exist yet.
        """
        self._cores.pauses(group).set(topic, partitions, True)

    def resume(self, group: str, topic: str, *partitions: int) -> None:
        """Undo `pause`. For each partition, the last call that covers it counts."""
        self._cores.pauses(group).set(topic, partitions, False)

    def counters(self) -> Counters:
        """Return this process's totals since the client was created. It never waits, and works after closing."""
        return self._cores.counters()

    def stop(self) -> None:
        """Ask all present and future consumers, workers and readers to finish their running handlers and return.

        It does not wait, so handlers and signal handlers can call it. Publishing still works, for as long as the
        program likes, so this does not start the `close_timeout`.
        """
        self._cores.stop.set()

    def stop_on_signals(self) -> None:
        """Call `stop` at the first SIGTERM or SIGINT, and let a second one end the process. For the main thread.

        The `close_timeout` runs from the signal, for stopping and closing together. At the limit the client gives up
        as `close` does, consumers and workers return, and `close` raises the error.

        A handler that was installed before, such as uvicorn's, gets both signals too. While the main thread runs a
        consumer or worker, its SystemExit or KeyboardInterrupt at the first one is only logged. In a forked child that
        runs no consumer or worker, the signals have their earlier effect.
        """
        self._cores.adopt()
        stop_on_signals(self._cores.stop_at_signal, self._cores.wants_signals, is_serving, signal.SIG_DFL)

    def close(self, timeout: Duration | None = None) -> None:
        """Stop, wait for all handlers and records, and disconnect. A handler must call `stop` instead.

        After `timeout` seconds, or else the client's `close_timeout`, it cancels the handlers, fails the futures of
        the remaining records, and raises Error with the code DEADLINE_EXCEEDED. Otherwise it fails as `flush` does.
        """
        core, limit = self._cores.begin_closing(timeout)
        if core:
            core.runtime.submit(core.close(limit, core.time_spent_stopping())).result()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()


def _callers(core: Core) -> tuple[CallingThread, Pool]:
    interruption = Interruption(core.note_interruption)
    return CallingThread(core.runtime, interruption), Pool(core.runtime, interruption)


def _add(core: Core, outgoing: Outgoing) -> BlockingResult:
    if isinstance(outgoing, Traced):
        try:
            traced = _add(core, outgoing[:])
        except BaseException as error:
            outgoing.end(error)
            raise
        traced._trace(outgoing.end)
        return traced
    result = core.outbox.add(outgoing)
    future: BlockingResult = result.result() if type(result) is Admission else result
    return future


def _read(runtime: Runtime, reader: Reader, stop: Stop) -> Generator[Record]:
    try:
        while True:
            pending = runtime.submit(reader.next())
            # Python runs a signal handler only when the main thread wakes up.
            while not pending.done():
                wait([pending], 0.5)
            if (item := pending.result()) is None:
                return reader.check_complete()
            if not isinstance(item, list):
                call_blocking(item)
                continue
            for record in item:
                if stop.is_set():
                    return reader.check_complete()
                yield record
    finally:
        runtime.soon(reader.close)


def _blocking(handler: Callable[..., object]) -> Callable[..., object]:
    if inspect.iscoroutinefunction(handler):
        raise TypeError("handler is a coroutine function, which needs the client of tidemill.aio")
    return handler
