"""The part of a client that a forked child inherits."""

from collections.abc import Callable
from typing import Any

from ._connection import Connection
from ._core import Core
from ._counters import Counters
from ._credentials import Credentials
from ._durations import Duration, seconds
from ._encoding import Encoder
from ._errors import Closed
from ._exit import flush_at_exit
from ._options import milliseconds
from ._outbox import Outbox
from ._pauses import Pauses
from ._results import Reporter
from ._runtime import Runtime, current, started
from ._settings import resolve
from ._stop import Stop
from ._tracing import Tracing, TracingEncoder
from ._transport.transport import Transport


class Cores:
    """A client's settings, and a Core for each process that uses it. A child never touches its parent's."""

    def __init__(
        self,
        reporter: Callable[[Runtime], Reporter],
        server: str | None,
        *,
        delivery_timeout: Duration = 120.0,
        close_timeout: Duration | None = None,
        traceparent: Callable[[], str | None] | None = None,
        tracing: Tracing | None = None,
        **security: Any,
    ) -> None:
        if not 0 < seconds(delivery_timeout) <= 86_400:
            raise ValueError(f"invalid delivery_timeout {delivery_timeout}: it must be above 0 and at most a day")
        milliseconds("close_timeout", close_timeout)
        self._reporter, self.output_encoder = reporter, Encoder(traceparent)
        self.encoder = TracingEncoder(self.output_encoder, tracing) if tracing else self.output_encoder
        self._delivery_timeout, self._close_timeout = seconds(delivery_timeout), seconds(close_timeout)
        self._settings, self._origin = resolve(server, security), current()
        with self._origin.delaying_forks():
            self._credentials = Credentials(self._settings)
        self.stop = Stop()
        self._pauses: dict[str, Pauses] = {}
        self._closing = False
        self._cores: dict[Runtime | None, Core] = {}
        self.get()

    def get(self) -> Core:
        """Return this process's Core."""
        return self._cores.get(runtime := current()) or self._cores.setdefault(runtime, self._open(runtime))

    def transport(self) -> Transport:
        """Return this process's transport."""
        return self.get().connection.transport

    def pauses(self, group: str) -> Pauses:
        """Return the paused partitions of a group."""
        if not isinstance(group, str) or not group:
            raise ValueError(f"invalid group {group!r}: it must be a name, and must not be empty")
        return self._pauses.setdefault(group, Pauses())

    def counters(self) -> Counters:
        """Return this process's totals, without starting anything."""
        core = self._cores.get(started())
        return core.connection.tally.read() if core else Counters()

    def refuse_closed(self) -> None:
        """Raise an error if the client has disconnected."""
        if self.transport().closed:
            raise Closed

    def wants_signals(self) -> bool:
        """Return false in a child that has nothing to stop, because a pool ends its processes with SIGTERM."""
        return started() is self._origin or self.is_running()

    def is_running(self) -> bool:
        """Return whether this process has a consumer or worker, without starting anything."""
        core = self._cores.get(started())
        return core is not None and core.is_running()

    def adopt(self) -> None:
        """Make this process the one that wants signals."""
        self._origin = current()
        if not self._closing:
            self.get()

    def stop_at_signal(self) -> None:
        """Stop, and let the close timeout run from now."""
        self.stop.set()
        if core := self._cores.get(started()):
            core.start_close_timeout()

    def begin_closing(self, timeout: Duration | None) -> tuple[Core | None, float | None]:
        """Stop. Return this process's Core if it has one, and the time limit for closing it."""
        milliseconds("timeout", timeout)
        self._closing = True
        self.stop.set()
        return self._cores.get(started()), self._close_timeout if timeout is None else seconds(timeout)

    def _open(self, runtime: Runtime) -> Core:
        if self._closing:
            raise Closed("the client is closed, in this process or before it was forked")
        connection = Connection(runtime, self._settings, self._credentials)
        reporter = self._reporter(runtime)
        outbox = Outbox(runtime, connection, reporter, self._delivery_timeout)
        flush_at_exit(runtime, outbox)
        return Core(runtime, connection, outbox, reporter, self.stop, self._close_timeout)
