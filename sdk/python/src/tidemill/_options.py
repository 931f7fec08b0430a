"""The optional keyword arguments that both clients share. A duration is seconds or a timedelta."""

import ast
import inspect
import os
import socket
import sys
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from datetime import datetime
from itertools import pairwise
from os import PathLike
from textwrap import indent
from typing import Literal, TypedDict

from ._durations import Duration, seconds
from ._errors import clip
from ._records import Action, Bytes, Gap, Headers, Record, Unreadable
from ._stop import Stop

MAX_CONCURRENCY = 10_000
MAX_PARTITION = (1 << 31) - 1
MAX_OFFSET = (1 << 63) - 1
MAX_PARTITIONS = 100_000
MAX_NAME_BYTES = 128


class ConnectOptions(TypedDict, total=False):
    """Options of `connect`. A missing one comes from a mounted Secret or its variable, and an empty one means none."""

    ca_file: str | PathLike[str]
    """The brokers' CA certificates (TIDEMILL_CA_FILE or TIDEMILL_CA). The default is the public and system CAs."""
    token: str
    """A user's token (TIDEMILL_TOKEN)."""
    token_file: str | PathLike[str]
    """A file with a token, which may change at any time (TIDEMILL_TOKEN_FILE)."""
    cert_file: str | PathLike[str]
    """A client certificate (TIDEMILL_CERT_FILE)."""
    key_file: str | PathLike[str]
    """The private key of that certificate (TIDEMILL_KEY_FILE)."""
    tls_server_name: str
    """The name to expect in the brokers' certificates instead of the server's host (TIDEMILL_TLS_SERVER_NAME)."""
    delivery_timeout: Duration
    """How long a record may wait for its turn, and how long its request is then retried. The default is 120."""
    close_timeout: Duration | None
    """The time limit of `close`, and so of leaving a `with` block. The default is no limit.

    With `stop_on_signals`, it runs from the signal.
    """
    traceparent: Callable[[], str | None]
    """Returns the current trace context. It is called for each record, in the thread or task that publishes it."""
    tracing: Callable[[str], tuple[Mapping[str, str], Callable[[BaseException | None], None]]]
    """Starts a span for each record and message. Pass `trace_writes` from `tidemill.opentelemetry`."""


class _WriteOptions(TypedDict, total=False):
    key: Bytes | None
    """Records with the same key keep their order. A FIFO queue requires a key."""
    headers: Headers
    """A mapping, or a sequence of pairs to repeat a name."""
    traceparent: str | None
    """The W3C trace context, which is stored as a header."""


class PublishOptions(_WriteOptions, total=False):
    """Options of `publish`."""

    partition: int | None
    """The partition to write to, whatever the key is."""
    timestamp_ms: int
    """Milliseconds since the Unix epoch. The default is the broker's time."""
    idempotency_key: str | None
    """Up to 128 bytes. The same record with the same key is written only once.

    The broker remembers the key for the topic's "dedup.window.ms", or else for up to an hour. The record has a request
    of its own, so it is not ordered with others that are on their way.
    """


class SendOptions(_WriteOptions, total=False):
    """Options of `send`."""

    delay: Duration | None
    """How long the message stays invisible. The default is the queue's delay."""
    ttl: Duration | None
    """How long after sending the message expires."""
    priority: int
    """Higher priorities are delivered first. The default is 0."""
    dedup_id: str
    """A second message with this id is not stored within the queue's deduplication window."""


class _StreamOptions(TypedDict, total=False):
    start: Literal["earliest", "latest"] | datetime
    """Where to start in a partition for which no offset is committed or given. The default is "earliest"."""
    on_gap: Callable[[Gap], object]
    """Called for offsets whose records no longer exist. The default logs a warning."""
    on_unreadable: Callable[[Unreadable], object]
    """Called about every 10 seconds while a partition cannot be read. The default logs a warning."""


class ReadOptions(_StreamOptions, total=False):
    """Options of `read`. With the asyncio client, the callbacks may be coroutine functions."""

    partition: int | None
    """The only partition to read. The default is all."""
    offset: int | None
    """The first offset to read. It needs a `partition`."""
    until_end: bool
    """End where the partitions ended at the start, instead of reading for ever."""
    until_time: datetime | None
    """Like `until_end`, but end each partition before its first record from this time on."""
    on_caught_up: Callable[[], object] | None
    """Called once, after all records that existed at the start. The read continues, so it must not have an end."""


class ConsumeOptions(_StreamOptions, total=False):
    """Options of all consumers and of `transform`. With asyncio, the callbacks may be coroutine functions."""

    name: str
    """The member's name in the console and in `group describe`. The default is the instance, or else HOST-PID."""
    instance: str
    """A stable name, such as a StatefulSet pod's, with which the member keeps its partitions across a restart."""
    on_failure: Callable[[Exception, Record, int], Action | Awaitable[Action | None] | None]
    """Called after each failure of the handler, with the attempt's number from 1. None means RETRY.

    The default logs the failure and retries. The numbers start again when the partition is assigned again.
    """
    wait_for_creation: bool
    """Wait for a topic that does not exist, instead of failing."""
    stop: Stop
    """Ends this consumer when it is set."""
    concurrency: int
    """How many partitions are handled at once, each in order: 1 to 10,000. The default is 1."""
    dead_letter_topic: str | None
    """An existing topic for the records that the handler rejects, keeps failing on, or crashes on."""
    give_up_after: Duration | None
    """How long a record may keep failing before it becomes a dead letter: 1 second to 366 days. The default is 3600.

    It also gets at least five attempts. Pauses do not count, and the clock survives restarts and rebalances.
    """
    max_attempts: int | None
    """Instead of `give_up_after`: a record becomes a dead letter at this failure, however short the time was."""
    cancel_on_loss: bool
    """If a partition is lost, cancel its running asyncio handler, and set `record.cancelled` for a blocking one."""


class HandlerOptions(ConsumeOptions, total=False):
    """Options of `consume`."""

    at_most_once: bool
    """Commit each record or list before its handler runs, and never retry it."""
    on_assigned: Callable[[str, int, int], int | Awaitable[int | None] | None] | None
    """Called with the topic, the partition and the group's offset before the first record of an assigned partition.

    It returns the position at which to start instead, or None. If it raises, the consumer stops.
    """


class BatchOptions(HandlerOptions, total=False):
    """Options of `consume_batches`."""

    batch_size: int
    """The most records in a list: 1 to 100,000. The default is 500."""
    batch_wait: Duration
    """How long a list's first record waits for the others: 0 to 60. The default is 0.1."""


class WorkOptions(TypedDict, total=False):
    """Options of `work`."""

    name: str
    """The worker's name in the console and in `queue describe`. The default is HOST-PID."""
    prefetch: int
    """How many more messages to lease, so that a free handler need not wait: 0 to 10,000. The default is 0."""
    lease: Duration | None
    """The duration of a lease, and so the time until a crashed worker's messages return. The default is the queue's."""
    wait_for_creation: bool
    """Wait for a queue that does not exist, instead of failing."""
    stop: Stop
    """Ends this worker when it is set."""


def _document_options() -> None:
    """Add the options' docstrings to those of their classes, because only editors read them and `help` does not."""
    entries: dict[str, list[str]] = {}
    for node in ast.parse(inspect.getsource(sys.modules[__name__])).body:
        if isinstance(node, ast.ClassDef):
            entries[node.name] = [
                f"{ast.unparse(field)}\n{indent(inspect.cleandoc(ast.literal_eval(text.value)), '    ')}"
                for field, text in pairwise(node.body)
                if isinstance(field, ast.AnnAssign) and isinstance(text, ast.Expr)
            ] + entries.get(ast.unparse(node.bases[0]), [])
            globals()[node.name].__doc__ = "\n\n".join([ast.get_docstring(node) or "", *entries[node.name]])


# A frozen application has no source.
with suppress(OSError, TypeError):
    _document_options()


def check_names(method: str, options: Iterable[str], known: type) -> None:
    """Raise TypeError for a keyword argument that is not an option of this method."""
    for name in options:
        if name not in known.__annotations__:
            raise TypeError(f"{method}() has no option {name!r}: see help(tidemill.{known.__name__})")


def check_range(name: str, value: int, low: int, high: int) -> None:
    """Raise ValueError unless an option is a whole number within its limits."""
    if not hasattr(value, "__index__") or not low <= value <= high:
        raise ValueError(f"invalid {name} {value!r}: it must be {low} to {high}")


def member_name(name: str) -> str:
    """Return the name under which the broker shows a consumer or worker."""
    if name and not isinstance(name, str):
        raise ValueError(f"invalid name {name!r}: it must be text")
    return clip(name or f"{socket.gethostname()}-{os.getpid()}", MAX_NAME_BYTES)


def milliseconds(name: str, duration: Duration | None) -> int | None:
    """Convert a duration. One above zero stays above zero, because zero often means "no limit"."""
    if (count := seconds(duration)) is None:
        return None
    if not 0 <= count <= 366 * 86_400:
        raise ValueError(f"invalid {name} {duration}: it must be 0 seconds to 366 days")
    return max(round(count * 1000), int(count > 0))


def give_up_after_ms(duration: Duration | None) -> int | None:
    """Validate and convert the option `give_up_after`."""
    if (count := seconds(duration)) is not None and not (isinstance(count, int | float) and 1 <= count <= 366 * 86_400):
        raise ValueError(f"invalid give_up_after {duration!r}: it must be 1 second to 366 days, in seconds")
    return milliseconds("give_up_after", count)
