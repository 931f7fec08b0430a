"""The optional keyword arguments that the blocking and the asyncio client share. Durations are in seconds."""

from collections.abc import Awaitable, Callable
from datetime import datetime
from os import PathLike
from typing import Literal, TypedDict

from ._records import Action, Bytes, Gap, Headers, Record, Unreadable
from ._stop import Stop


class ConnectOptions(TypedDict, total=False):
    """Options of `connect`. A missing one comes from its environment variable, and an empty one means none."""

    ca_file: str | PathLike[str]
    """The CA certificates that verify the brokers (TIDEMILL_CA_FILE). The default is the public and system CAs."""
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
    delivery_timeout: float
    """How long a record may wait for its turn, and how long its request is then retried. The default is 120."""
    close_timeout: float | None
    """The time limit of `close`, and so of leaving a `with` block. The default is no limit.

    With `stop_on_signals`, it runs from the signal.
    """
    traceparent: Callable[[], str | None]
    """Returns the current trace context. It is called for each record, in the thread or task that publishes it."""


class _WriteOptions(TypedDict, total=False):
    key: Bytes | None
    """Records with the same key keep their order. A FIFO queue requires a key."""
    headers: Headers
    traceparent: str | None
    """The W3C trace context, which is stored as a header."""


class PublishOptions(_WriteOptions, total=False):
    """Options of `publish`."""

    partition: int | None
    """The partition to write to, whatever the key is."""
    timestamp_ms: int
    """Milliseconds since the Unix epoch. The default is the broker's time."""


class SendOptions(_WriteOptions, total=False):
    """Options of `send`."""

    delay: float | None
    """How long the message stays invisible. The default is the queue's delay."""
    ttl: float | None
    """How long after sending the message expires."""
    priority: int
    """Higher priorities are delivered first. The default is 0."""
    dedup_id: str
    """A second message with this id is not stored within the queue's deduplication window."""


class ConsumeOptions(TypedDict, total=False):
    """Options of `consume` and `transform`. With the asyncio client, the callbacks may be coroutine functions."""

    start: Literal["earliest", "latest"] | datetime
    """Where to start in a partition for which the group has no offset. The default is "earliest"."""
    instance: str
    """A stable name, such as a StatefulSet pod's, with which the member keeps its partitions across a restart."""
    on_error: Callable[[Exception, Record], Action | Awaitable[Action | None] | None]
    """Called after each failure of the handler. None means RETRY. The default logs the failure and retries."""
    on_gap: Callable[[Gap], object]
    """Called for offsets whose records no longer exist. The default logs a warning."""
    on_unreadable: Callable[[Unreadable], object]
    """Called about every 10 seconds while a partition cannot be read. The default logs a warning."""
    wait_for_creation: bool
    """Wait for a topic that does not exist, instead of failing."""
    stop: Stop
    """Ends this consumer when it is set."""


class WorkOptions(TypedDict, total=False):
    """Options of `work`."""

    lease: float | None
    """The duration of a lease, and so the time until a crashed worker's messages return. The default is the queue's."""
    wait_for_creation: bool
    """Wait for a queue that does not exist, instead of failing."""
    stop: Stop
    """Ends this worker when it is set."""


def milliseconds(name: str, seconds: float | None) -> int | None:
    """Convert a duration. One above zero stays above zero, because zero often means "no limit"."""
    if seconds is None:
        return None
    if not 0 <= seconds <= 366 * 86_400:
        raise ValueError(f"invalid {name} {seconds}: it must be 0 seconds to 366 days")
    return max(round(seconds * 1000), int(seconds > 0))
