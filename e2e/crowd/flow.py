"""Follows each message from its sender to a receiver."""

import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from cluster import WAIT_LIMIT_SECONDS
from crowd.client import RETRY_SECONDS, Client
from crowd.errors import Refused, classify
from crowd.report import Violation

NUMBER_DIGITS = 10


@dataclass(frozen=True)
class Load:
    """What a sender sends in a round."""

    message_bytes: int
    # None: until the test ends.
    count: int | None = None
    # The mean time between messages.
    interval: float = 0


class Flow:
    """The messages of one round. Each is pending until it arrives, or until its sender gets an error for it."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.open = True
        self._lock = threading.Lock()
        self._sent = 0
        self._pending: dict[int, float] = {}
        self._last_change = time.monotonic()
        self._subscribed: set[int] = set()

    def bodies(self, load: Load) -> Iterator[bytes]:
        """Yield the bodies to send, at the load's pace."""
        while self.open and self._sent != load.count:
            with self._lock:
                self._sent += 1
                self._pending[self._sent] = self._last_change = time.monotonic()
            yield (b"%0*d" % (NUMBER_DIGITS, self._sent)).ljust(load.message_bytes, b".")
            if load.interval and not self.client.pause(load.interval * random.uniform(0.5, 1.5)):
                return

    def arrived(self, body: bytes) -> None:
        with self._lock:
            sent = self._pending.pop(int(body[:NUMBER_DIGITS]), None)
            if sent is not None:
                self._last_change = time.monotonic()
                self.client.worked(self._last_change - sent)

    def refused(self, body: bytes) -> None:
        with self._lock:
            self._pending.pop(int(body[:NUMBER_DIGITS]), None)

    @contextmanager
    def request(self, *bodies: bytes) -> Iterator[None]:
        """Wrap a request that has a response: its error applies only to these messages."""
        try:
            yield
        except Exception:
            for body in bodies:
                self.refused(body)
            raise

    @contextmanager
    def unconfirmed(self) -> Iterator[None]:
        """Wrap sends without responses: an error may apply to any of them."""
        try:
            yield
        except Exception:
            with self._lock:
                self._pending.clear()
            raise

    def subscribed(self) -> None:
        """Tell the sender that the calling receiver is ready."""
        self._subscribed.add(threading.get_ident())

    def is_waiting(self) -> bool:
        """Return whether messages are pending and may still arrive."""
        return self.open and bool(self._pending) and time.monotonic() - self._last_change < WAIT_LIMIT_SECONDS

    @contextmanager
    def receivers(self, receivers: Sequence[Receiver]) -> Iterator[None]:
        """Run receivers from before the block until all messages have arrived."""
        threads = [threading.Thread(target=self._receive, args=[receive], daemon=True) for receive in receivers]
        for thread in threads:
            thread.start()
        try:
            while self.open and len(self._subscribed) < len(threads):
                time.sleep(0.1)
            yield
        finally:
            # A sender may have been blocked for longer than the wait limit.
            self._last_change = time.monotonic()
            while self.is_waiting():
                time.sleep(0.1)
            with self._lock:
                if self.open and self._pending:
                    text = f"{len(self._pending)} of {self._sent} are missing, from number {min(self._pending)}"
                    self.client.violation(Violation.LOST, text)
                self.open = False
            for thread in threads:
                thread.join()

    def _receive(self, receive: Receiver) -> None:
        while self.open:
            try:
                receive(self)
            except Exception as error:
                self.client.record_error(error)
                if isinstance(classify(error), Refused):
                    time.sleep(RETRY_SECONDS)
                else:
                    # A temporary queue ends with its consumer, so the rest of the round proves nothing.
                    self.open = False


# A receiver runs until the flow is closed.
Receiver = Callable[[Flow], None]
