"""Lets the messages of a worker share the requests that settle them."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import Protocol

from ._connection import REQUEST_TIMEOUT, Connection, Stubs
from .v1 import queues_pb2 as pb

MAX_RECEIPTS = 10_000

type Spawn = Callable[[Coroutine[None, None, None]], asyncio.Task[None]]


class Receiver(Protocol):
    """The worker, whose acknowledgements can lease its next messages."""

    def wanted_next(self) -> pb.ReceiveNext | None:
        """Return what an acknowledgement should ask for now."""

    def accept(self, response: pb.ReceiveResponse) -> None:
        """Take leased messages."""


class Settler:
    """What the leases of one worker share."""

    def __init__(self, connection: Connection, queue: str, worker_name: str, spawn: Spawn, receiver: Receiver) -> None:
        self.connection, self.queue, self.worker_name = connection, queue, worker_name
        self._receiver = receiver
        self.acknowledgements = SharedRequests(connection, self._acknowledge, spawn)
        self.returns = SharedRequests(connection, self._give_back, spawn)

    async def _acknowledge(self, receipts: list[str], stubs: Stubs) -> pb.SettleResponse:
        request = pb.AcknowledgeRequest(queue=self.queue, receipts=receipts, receive_next=self._receiver.wanted_next())
        response: pb.SettleResponse = await stubs.queues.Acknowledge(request, timeout=REQUEST_TIMEOUT)
        if response.HasField("next"):
            self._receiver.accept(response.next)
        return response

    def _give_back(self, receipts: list[str], stubs: Stubs) -> Awaitable[pb.SettleResponse]:
        request = pb.ReleaseRequest(queue=self.queue, receipts=receipts, not_started=True, worker_name=self.worker_name)
        return stubs.queues.Release(request, timeout=REQUEST_TIMEOUT)


class SharedRequests:
    """Has one request in flight. The receipts that arrive meanwhile form the next."""

    def __init__(
        self, connection: Connection, send: Callable[[list[str], Stubs], Awaitable[pb.SettleResponse]], spawn: Spawn
    ) -> None:
        self._connection, self._send, self._spawn = connection, send, spawn
        self._waiting: list[tuple[str, asyncio.Future[str | None]]] = []
        self._task: asyncio.Task[None] | None = None

    async def attempt(self, receipt: str) -> str | None:
        """Send a receipt once. Return why the broker has refused it, or None."""
        refusal: asyncio.Future[str | None] = asyncio.get_running_loop().create_future()
        self._waiting.append((receipt, refusal))
        if self._task is None or self._task.done():
            self._task = self._spawn(self._drain())
        return await refusal

    async def _drain(self) -> None:
        while self._waiting:
            taken, self._waiting = self._waiting[:MAX_RECEIPTS], self._waiting[MAX_RECEIPTS:]
            try:
                response = await self._connection.call(partial(self._send, [receipt for receipt, _ in taken]))
            except Exception as error:
                for _, refusal in taken:
                    if not refusal.done():
                        refusal.set_exception(error)
                continue
            reasons = {refused.index: refused.error.message for refused in response.refused}
            for index, (_, refusal) in enumerate(taken):
                if not refusal.done():
                    refusal.set_result(reasons.get(index))
