"""The blocking client."""

import inspect
import signal
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future
from functools import partial

import grpc
from typing_extensions import Self, Unpack

from ._consumer import Consumer, Topics
from ._core import Core
from ._cores import Cores
from ._options import ConnectOptions, ConsumeOptions, PublishOptions, SendOptions, WorkOptions
from ._outbox import Outgoing
from ._pool import Pool
from ._records import Bytes, Message, Output, Published, Record
from ._results import BlockingResult, ThreadReporter
from ._signals import stop_on_signals
from ._threads import CallingThread
from ._transform import Transformer
from ._transport.blocking import Channel
from ._worker import Worker


def connect(server: str | None = None, **options: Unpack[ConnectOptions]) -> "Client":
    """Return a client, which connects when it is first used. Use it in a `with` block, or call `close`.

    `server` is `host:port`, or several of them separated by commas. The default is TIDEMILL_SERVER, or 127.0.0.1:7450.
    Invalid settings raise ValueError, and unreadable files raise OSError.
    """
    return Client(server, **options)


class Client:
    """A blocking client, which threads can share. In a forked child, it opens a connection of its own."""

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
        return _add(core, core.outbox.record(topic, value, **options), exposed=False).result()

    def publish_async(self, topic: str, value: Bytes | None, **options: Unpack[PublishOptions]) -> Future[Published]:
        """Like `publish`, but wait only while the client has no room. Records keep the order of the calls.

        The future cannot be cancelled. Callbacks run in order in one thread of the library, so a slow one delays other
        records and `close`. They may call a stub on `channel`, but no method of the client that waits.
        """
        core = self._cores.get()
        return _add(core, core.outbox.record(topic, value, **options))

    def send(self, queue: str, body: Bytes, **options: Unpack[SendOptions]) -> Published:
        """Store a message in a queue once, and wait until it is durable. It fails like `publish`."""
        core = self._cores.get()
        core.runtime.refuse_waiting()
        return _add(core, core.outbox.message(queue, body, **options), exposed=False).result()

    def send_async(self, queue: str, body: Bytes, **options: Unpack[SendOptions]) -> Future[Published]:
        """Like `send`, but return a future as `publish_async` does."""
        core = self._cores.get()
        return _add(core, core.outbox.message(queue, body, **options))

    def flush(self) -> None:
        """Wait until all earlier records and messages have their results. Only their futures raise failures."""
        core = self._cores.get()
        core.runtime.submit(core.outbox.flush()).result()

    def consume(
        self,
        topics: Topics,
        *,
        group: str,
        handler: Callable[[Record], object],
        at_most_once: bool = False,
        **options: Unpack[ConsumeOptions],
    ) -> None:
        """Call `handler` in this thread for one record at a time, and commit after it, until the consumer is stopped.

        `topics` is a name, several names, or a compiled pattern that whole names must match. A handler that raises is
        called again with the same record, unless `on_error` decides otherwise. With `at_most_once`, each record is
        committed before its handler runs, and is never retried. Raises Error if no retry can help.
        """
        core = self._cores.get()
        thread = CallingThread(core.runtime)
        consumer = Consumer(core.connection, thread, topics, group, **options)
        work = partial(consumer.run, _blocking(handler), at_most_once)
        thread.serve(partial(core.run, work, consumer.stop), core.note_interruption)

    def transform(
        self,
        topics: Topics,
        *,
        group: str,
        transactional_id: str,
        handler: Callable[[Record], Iterable[Output]],
        **options: Unpack[ConsumeOptions],
    ) -> None:
        """Like `consume`, but write what `handler` returns exactly once, in a transaction with the group's offsets.

        The handler can run more than once for a record, so it should have no other effects. Each process needs its own
        stable `transactional_id`. Raises Error with the code PRODUCER_FENCED when a newer process takes that id.
        """
        core = self._cores.get()
        thread = CallingThread(core.runtime)
        consumer = Consumer(core.connection, thread, topics, group, **options)
        transformer = Transformer(consumer, core.outbox, transactional_id, _blocking(handler))
        thread.serve(partial(core.run, transformer.run, consumer.stop), core.note_interruption)

    def work(
        self, queue: str, *, handler: Callable[[Message], object], concurrency: int = 1, **options: Unpack[WorkOptions]
    ) -> None:
        """Call `handler` for a queue's messages in up to `concurrency` threads, until the worker is stopped.

        A message is acknowledged when its handler returns. If it raises, the message returns after the queue's backoff,
        or a growing delay if there is none; see also Retry and Reject. Leases are extended meanwhile, and a long
        handler should watch `message.cancelled`. Raises Error if no retry can help.
        """
        core = self._cores.get()
        pool = Pool(core.runtime, _blocking(handler))
        worker = Worker(core.connection, queue, pool.run, concurrency, **options)
        try:
            CallingThread(core.runtime).serve(partial(core.run, worker.run, worker.stop), core.note_interruption)
        finally:
            pool.close(wait=not core.abandoned_handlers)

    def create_topic(
        self, name: str, *, partitions: int = 1, config: Mapping[str, str] | None = None, keep_existing: bool = False
    ) -> None:
        """Create a topic unless it exists. An existing one never changes.

        Raises Error if it has fewer partitions, or other values for the settings in `config`, unless `keep_existing`
        is set. Brokers of version 0.4.0 refuse any difference.
        """
        core = self._cores.get()
        core.runtime.submit(core.create_topic(name, partitions, config, keep_existing)).result()

    def create_queue(
        self, name: str, *, fifo: bool = False, settings: Mapping[str, str] | None = None, keep_existing: bool = False
    ) -> None:
        """Like `create_topic`, with settings such as "queue.lease.ms". An existing queue must agree on `fifo`."""
        core = self._cores.get()
        core.runtime.submit(core.create_queue(name, fifo, settings, keep_existing)).result()

    @property
    def channel(self) -> grpc.Channel:
        """An authenticated channel for the stubs in `tidemill.v1`. `Error.from_rpc` converts their failures.

        The stubs share the client's connection, so they survive a new CA, a failed server and a fork.
        """
        self._cores.refuse_closed()
        return self._channel

    def stop(self) -> None:
        """Ask all present and future consumers and workers to finish their running handlers and return.

        It does not wait, so handlers and signal handlers can call it. Publishing still works, for as long as the
        program likes, so this does not start the `close_timeout`.
        """
        self._cores.stop.set()

    def stop_on_signals(self) -> None:
        """Call `stop` at the first SIGTERM or SIGINT, and let a second one end the process. For the main thread.

        The `close_timeout` runs from the signal, for stopping and closing together. At the limit the client gives up
        as `close` does, consumers and workers return, and `close` raises the error.

        A handler that was installed before, such as uvicorn's, gets both signals too. In a forked child that runs no
        consumer or worker, the signals have their earlier effect.
        """
        self._cores.adopt()
        stop_on_signals(self._cores.stop_at_signal, self._cores.wants_signals, signal.SIG_DFL)

    def close(self, timeout: float | None = None) -> None:
        """Stop, wait for all handlers and records, and disconnect. A handler must call `stop` instead.

        After `timeout` seconds, or else the client's `close_timeout`, it cancels the handlers, fails the futures of
        the remaining records, and raises Error with the code DEADLINE_EXCEEDED.
        """
        core, limit = self._cores.begin_closing(timeout)
        if core:
            core.runtime.submit(core.close(limit, core.time_spent_stopping())).result()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()


def _add(core: Core, outgoing: Outgoing, *, exposed: bool = True) -> Future[Published]:
    result = BlockingResult()
    result.runtime, result.exposed = core.runtime, exposed
    result.set_running_or_notify_cancel()
    if admission := core.outbox.add(outgoing, result):
        admission.result()
    return result


def _blocking(handler: Callable[..., object]) -> Callable[..., object]:
    if inspect.iscoroutinefunction(handler):
        raise TypeError("handler is a coroutine function, which needs the client of tidemill.aio")
    return handler
