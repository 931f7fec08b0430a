"""The two methods with which a lane writes, and their responses in one form."""

from collections.abc import Iterable, Sequence
from itertools import chain, repeat
from typing import Any, NamedTuple

from ._connection import Connection
from ._encoding import Single, Target
from ._errors import Error
from ._results import Outcome
from .v1.common_pb2 import Publisher
from .v1.messages_pb2 import PublishBatchRequest, PublishBatchResponse, PublishedRun
from .v1.queues_pb2 import SendRequest


class Response(NamedTuple):
    """An outcome for each record of a request, and the next Publisher if the broker has returned one."""

    outcomes: list[Outcome]
    publisher: Publisher | None


async def write_batch(
    connection: Connection, target: Target, items: list[bytes], publisher: Publisher, after: bool, timeout: float
) -> Response:
    """Call PublishBatch."""
    topic, _, partition = target
    assert not isinstance(partition, Single)
    request = PublishBatchRequest(
        topic=topic, records=b"".join(items), publisher=publisher, partition=partition, after_previous=after
    )
    response = await connection.call(lambda s: s.messages.PublishBatch(request, timeout=timeout))
    return _checked(_expand(response, len(items)), len(items), response)


async def write_messages(
    connection: Connection, target: Target, items: list[bytes], publisher: Publisher, timeout: float
) -> Response:
    """Call Send."""
    request = SendRequest(queue=target[0], publisher=publisher)
    request.MergeFromString(b"".join(items))
    response = await connection.call(lambda s: s.queues.Send(request, timeout=timeout))
    outcomes: list[Outcome] = [
        Error.from_item(own.error) if own.HasField("error") else (own.partition, own.offset, own.id)
        for own in response.results
    ]
    return _checked(outcomes, len(items), response)


def _checked(outcomes: list[Outcome], count: int, response: Any) -> Response:
    if len(outcomes) != count:
        raise ValueError(f"the response has {len(outcomes)} results for {count} records")
    return Response(outcomes, response.publisher if response.HasField("publisher") else None)


def _expand(response: PublishBatchResponse, count: int) -> list[Outcome]:
    """Return the outcome of each record, without running Python code for each."""
    if (covered := sum(run.count for run in response.runs)) != count:
        raise ValueError(f"the response has {covered} results for {count} records")
    runs: dict[int, list[Iterable[Outcome]]] = {}
    for run in response.runs:
        runs.setdefault(run.partition, []).append(_run(run))
    cursors = {partition: chain(*own) for partition, own in runs.items()}
    partitions: Sequence[int] = response.partitions or [response.runs[0].partition] * count
    return list(map(next, map(cursors.__getitem__, partitions)))


def _run(run: PublishedRun) -> Iterable[Outcome]:
    if run.HasField("error"):
        return repeat(Error.from_item(run.error), run.count)
    if run.base_offset < 0:
        return repeat((run.partition, -1, ""), run.count)
    return zip(repeat(run.partition), range(run.base_offset, run.base_offset + run.count), repeat(""), strict=False)
