"""The blocking client."""

import inspect
import signal
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial

import grpc
from typing_extensions import Self, Unpack

from ._consumer import Consumer, Topics
from ._core import Core
from ._options import ConnectOptions, ConsumeOptions, PublishOptions, SendOptions, WorkOptions
from ._outbox import Outgoing
from ._records import Message, Output, Published, Record
from ._threads import CallingThread, refuse_loop_thread, run_in_pool, shared_loop, submit
from ._transform import Transformer
from ._worker import Worker


def connect(server: str | None = None, **options: Unpack[ConnectOptions]) -> "Client":
    """Return a client, which connects when it is first used. Use it in a `with` block, or call `close`.

    `server` is `host:port`, or several of them separated by commas. The default is TIDEMILL_SERVER, or 127.0.0.1:7450.
    Invalid settings raise ValueError, and unreadable files raise OSError.
    """
    return Client(server, **options)


class Client:
    """A blocking client, which threads can share. A forked process needs its own."""

    def __init__(self, server: str | None = None, **options: Unpack[ConnectOptions]) -> None:
        self._loop = shared_loop()
        self._core = Core(self._loop, server, **options)

    def publish(self, topic: str, value: bytes | None, **options: Unpack[PublishOptions]) -> Published:
        """Write a record once, and wait until it is durable. A value of None deletes the key in a compacted topic.

        Raises Error after a permanent failure or the delivery timeout. Its `outcome_unknown` tells whether the record
        may have been written.
        """
        refuse_loop_thread(self._loop)
        return self.publish_async(topic, value, **options).result()

    def publish_async(self, topic: str, value: bytes | None, **options: Unpack[PublishOptions]) -> Future[Published]:
        """Like `publish`, but wait only while the client holds 32 MiB. Records keep the order of the calls.

        The future cannot be cancelled. Its callbacks run in the library's thread, so they must not block.
        """
        return self._add(self._core.outbox.record(topic, value, **options))

    def send(self, queue: str, body: bytes, **options: Unpack[SendOptions]) -> Published:
        """Store a message in a queue once, and wait until it is durable. It fails like `publish`."""
        refuse_loop_thread(self._loop)
        return self.send_async(queue, body, **options).result()

    def send_async(self, queue: str, body: bytes, **options: Unpack[SendOptions]) -> Future[Published]:
        """Like `send`, but return a future as `publish_async` does."""
        return self._add(self._core.outbox.message(queue, body, **options))

    def flush(self) -> None:
        """Wait until all earlier records and messages have their results. Only their futures raise failures."""
        submit(self._loop, self._core.outbox.flush()).result()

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
        thread = CallingThread(self._loop)
        consumer = Consumer(self._core.connection, thread, topics, group, **options)
        work = partial(consumer.run, _blocking(handler), at_most_once)
        thread.serve(partial(self._core.run, work, consumer.stop))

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
        thread = CallingThread(self._loop)
        consumer = Consumer(self._core.connection, thread, topics, group, **options)
        transformer = Transformer(consumer, self._core.outbox, transactional_id, _blocking(handler))
        thread.serve(partial(self._core.run, transformer.run, consumer.stop))

    def work(
        self, queue: str, *, handler: Callable[[Message], object], concurrency: int = 1, **options: Unpack[WorkOptions]
    ) -> None:
        """Call `handler` for a queue's messages in up to `concurrency` threads, until the worker is stopped.

        A message is acknowledged when its handler returns. If it raises, the message returns after the queue's backoff;
        see also Retry and Reject. Leases are extended meanwhile, and a long handler should watch `message.cancelled`.
        Raises Error if no retry can help.
        """
        with ThreadPoolExecutor(max(concurrency, 1), thread_name_prefix="tidemill-worker") as pool:
            run = partial(run_in_pool, pool, _blocking(handler))
            worker = Worker(self._core.connection, queue, run, concurrency, **options)
            CallingThread(self._loop).serve(partial(self._core.run, worker.run, worker.stop))

    def create_topic(self, name: str, *, partitions: int = 1, config: Mapping[str, str] | None = None) -> None:
        """Create a topic, unless it exists with the same partitions and configuration."""
        submit(self._loop, self._core.create_topic(name, partitions, config)).result()

    def create_queue(self, name: str, *, fifo: bool = False, settings: Mapping[str, str] | None = None) -> None:
        """Create a queue, unless it exists with the same mode and settings, such as "queue.lease.ms"."""
        submit(self._loop, self._core.create_queue(name, fifo, settings)).result()

    @property
    def channel(self) -> grpc.Channel:
        """An authenticated channel for the stubs in `tidemill.v1`. `Error.from_rpc` converts their failures."""
        return self._core.connection.blocking_channel()

    def stop(self) -> None:
        """Ask all present and future consumers and workers to finish their running handlers and return.

        It does not wait, so handlers and signal handlers can call it. Publishing still works.
        """
        self._core.stop.set()

    def stop_on_signals(self) -> None:
        """Call `stop` at the first SIGTERM or SIGINT, and let a second one end the process. For the main thread."""

        def stop(number: int, _frame: object) -> None:
            signal.signal(number, signal.SIG_DFL)
            self.stop()

        signal.signal(signal.SIGTERM, stop)
        signal.signal(signal.SIGINT, stop)

    def close(self) -> None:
        """Stop, wait for all handlers and records, and disconnect. A handler must call `stop` instead."""
        submit(self._loop, self._core.close()).result()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()

    def _add(self, outgoing: Outgoing) -> Future[Published]:
        result: Future[Published] = Future()
        result.set_running_or_notify_cancel()
        if not self._core.outbox.try_add(outgoing, result):
            submit(self._loop, self._core.outbox.add(outgoing, result)).result()
        return result


def _blocking(handler: Callable[..., object]) -> Callable[..., object]:
    if inspect.iscoroutinefunction(handler):
        raise TypeError("handler is a coroutine function, which needs the client of tidemill.aio")
    return handler
