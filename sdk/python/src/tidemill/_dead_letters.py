"""Copies the records that a consumer gives up to its dead-letter topic."""

from collections.abc import Callable

from ._connection import REQUEST_TIMEOUT, Connection
from ._errors import Error, is_unimplemented
from ._records import Record, encode_headers
from ._retry import Backoff, Reopening, log
from ._stop import Stop
from .v1 import common_pb2
from .v1.messages_pb2 import InitPublisherRequest, PublishDeadLetterRequest, PublishRequest


async def check_topic(connection: Connection, topic: str, reopening: Reopening, stop: Stop) -> None:
    """Raise an error if the topic does not exist or the client may not write to it."""
    request = InitPublisherRequest(topic=topic)
    while not stop.is_set():
        try:
            await connection.call(lambda s: s.messages.InitPublisher(request, timeout=REQUEST_TIMEOUT))
            return reopening.reset()
        except Error as error:
            if not reopening.can_cure(error):
                error.message = f"cannot use the dead_letter_topic {topic!r}: {error.message}"
                raise
            await reopening.wait(error, stop)


async def publish_letter(
    connection: Connection,
    letter: PublishDeadLetterRequest,
    record: Callable[[], Record | None],
    on_failure: Callable[[Error], None],
    stop: Stop,
) -> bool:
    """Try once, and again until the stop. Return whether the record is processed.

    `record` returns the record while the consumer holds it. Only an older broker needs it.
    """
    backoff, topic = Backoff(), letter.dead_letter_topic
    place = f"{letter.record.topic}/{letter.record.partition}@{letter.record.offset}"
    while True:
        try:
            is_gone = await _publish(connection, letter, record)
            break
        except Error as error:
            log.warning("cannot write %s to the dead-letter topic %s: %s", place, topic, error)
            on_failure(error)
            if await stop.wait(max(backoff.next(), error.retry_after)):
                return False
    if is_gone:
        log.warning("%s has no dead letter, because retention or compaction has removed the record", place)
    else:
        text = "wrote %s to the dead-letter topic %s after attempt %d: %s"
        log.warning(text, place, topic, letter.attempts, letter.error)
        connection.tally.add("dead_letters")
    return True


async def _publish(
    connection: Connection, letter: PublishDeadLetterRequest, record: Callable[[], Record | None]
) -> bool:
    """Return whether the record no longer exists."""
    try:
        return (await connection.call(lambda s: s.messages.PublishDeadLetter(letter, timeout=REQUEST_TIMEOUT))).gone
    except Error as error:
        if not is_unimplemented(error) or (original := record()) is None:
            raise
    request = PublishRequest(topic=letter.dead_letter_topic, records=[_copy(letter, original)])
    # The call fails if its only record does.
    await connection.call(lambda s: s.messages.Publish(request, timeout=REQUEST_TIMEOUT))
    return False


def _copy(letter: PublishDeadLetterRequest, record: Record) -> common_pb2.Record:
    added = {
        "origin-queue": letter.group,
        "origin-topic": record.topic,
        "origin-partition": record.partition,
        "origin-offset": record.offset,
        "deliveries": letter.attempts,
        "dead-letter-reason": "rejected" if letter.rejected else "max-deliveries",
        "last-error": letter.error,
    }
    headers = [(name, value) for name, value in record.headers if not name.startswith("tidemill-")]
    headers += [(f"tidemill-{name}", str(value).encode()) for name, value in added.items()]
    return common_pb2.Record(
        key=record.key,
        value=record.value,
        headers=encode_headers(headers, None),
        timestamp_ms=max(record.timestamp_ms, 0),
    )
