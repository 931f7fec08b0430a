"""Creates and deletes resources over gRPC, whichever protocol their clients use."""

import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

import grpc
from tidemill.v1.admin_pb2 import CreateTopicRequest, DeleteTopicRequest
from tidemill.v1.admin_pb2_grpc import AdminStub
from tidemill.v1.control_pb2 import ListTopicsRequest
from tidemill.v1.control_pb2_grpc import ControlStub
from tidemill.v1.exchanges_pb2 import DeleteExchangeRequest, ListExchangesRequest
from tidemill.v1.exchanges_pb2_grpc import ExchangesStub
from tidemill.v1.group_pb2 import DeleteGroupRequest, FindCoordinatorRequest, ListGroupsRequest
from tidemill.v1.group_pb2_grpc import GroupsStub
from tidemill.v1.queues_pb2 import CreateQueueRequest, DeleteQueueRequest, ListQueuesRequest
from tidemill.v1.queues_pb2_grpc import QueuesStub

from cluster import WAIT_LIMIT_SECONDS

TIMEOUT = WAIT_LIMIT_SECONDS


def open_channel(address: str) -> grpc.Channel:
    """Open a channel with its own connection. By default, all channels of a process would share one."""
    return grpc.insecure_channel(address, [("grpc.use_local_subchannel_pool", 1)])


def connected_channel(address: str) -> grpc.Channel:
    channel = open_channel(address)
    grpc.channel_ready_future(channel).result(TIMEOUT)
    return channel


class Admin:
    def __init__(self, channel: grpc.Channel) -> None:
        self._admin = AdminStub(channel)
        self._control = ControlStub(channel)
        self._exchanges = ExchangesStub(channel)
        self._groups = GroupsStub(channel)
        self._queues = QueuesStub(channel)

    def create_topic(self, name: str, partitions: int = 1) -> None:
        self._admin.CreateTopic(CreateTopicRequest(name=name, partitions=partitions), timeout=TIMEOUT)

    def create_queue(self, name: str) -> None:
        self._queues.CreateQueue(CreateQueueRequest(name=name), timeout=TIMEOUT)

    def delete_topic(self, name: str) -> None:
        self._admin.DeleteTopic(DeleteTopicRequest(name=name), timeout=TIMEOUT)

    def delete_queue(self, name: str) -> None:
        self._queues.DeleteQueue(DeleteQueueRequest(name=name), timeout=TIMEOUT)

    def delete_group(self, name: str) -> None:
        coordinator = self._groups.FindCoordinator(FindCoordinatorRequest(group=name), timeout=TIMEOUT)
        with open_channel(coordinator.address) as channel:
            GroupsStub(channel).DeleteGroup(DeleteGroupRequest(group=name), timeout=TIMEOUT)

    def delete_exchange(self, name: str) -> None:
        self._exchanges.DeleteExchange(DeleteExchangeRequest(name=name), timeout=TIMEOUT)

    def delete_all(self, prefix: str) -> str | None:
        """Delete everything whose name has this prefix. If that fails until the wait limit, return the last error."""
        deadline = time.monotonic() + WAIT_LIMIT_SECONDS
        while True:
            try:
                deletions = self._deletions(prefix)
                for delete in deletions.values():
                    delete()
                if not deletions or not (remaining := self._deletions(prefix)):
                    return None
                problem = f"still listed: {', '.join(remaining)}"
            except grpc.RpcError as error:
                problem = f"{error.code().name}: {error.details()}"
            if time.monotonic() > deadline:
                return problem
            time.sleep(2)

    def _deletions(self, prefix: str) -> dict[str, Callable[[], None]]:
        exchanges = self._exchanges.ListExchanges(ListExchangesRequest(), timeout=TIMEOUT).exchanges
        queues = self._queues.ListQueues(ListQueuesRequest(), timeout=TIMEOUT).queues
        groups = self._groups.ListGroups(ListGroupsRequest(), timeout=TIMEOUT).groups
        topics = self._control.ListTopics(ListTopicsRequest(limit=10_000), timeout=TIMEOUT).topics
        kinds: list[tuple[Iterable[Any], Callable[[str], None]]] = [
            (exchanges, self.delete_exchange),
            (queues, self.delete_queue),
            (groups, self.delete_group),
            (topics, self.delete_topic),
        ]
        # A name is deleted as one kind at a time, because a queue takes its topic with it.
        deletions: dict[str, Callable[[], None]] = {}
        for items, delete in kinds:
            for item in items:
                if item.name.startswith(prefix) and not item.name.startswith(("__", "amq.")):
                    deletions.setdefault(item.name, partial(delete, item.name))
        return deletions
