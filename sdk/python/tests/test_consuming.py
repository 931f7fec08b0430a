"""Consumers on ConsumeStream, against a fake broker."""

import asyncio
import re
import threading
import unittest
from contextlib import suppress

from fake import PLAIN, ConsumerTest, accept, assigned, delivery
from support import TIMEOUT

import tidemill
from tidemill._assignment import CHUNK, CHUNK_BYTES, Assignment
from tidemill.v1.messages_pb2 import PARTITION_ACTION_BACK_OFF as BACK_OFF
from tidemill.v1.messages_pb2 import PARTITION_ACTION_PAUSE as PAUSE
from tidemill.v1.messages_pb2 import PARTITION_ACTION_RELEASE as RELEASE
from tidemill.v1.messages_pb2 import PARTITION_ACTION_RESUME as RESUME
from tidemill.v1.messages_pb2 import PartitionAssignment, PartitionDelivery


class TurnsTest(unittest.TestCase):
    def turns(self, *deliveries, count=CHUNK, backlog=0):
        """Return the offsets that each turn gets, and the gaps between them."""
        assignment, turns = Assignment(PartitionAssignment(), lambda *_: None, transforms=True, seeks=False), []
        for number, fields in enumerate(deliveries, 1):
            assignment.receive(PartitionDelivery(**fields), [])
            if number == backlog:
                assignment.end_backlog()
        while assignment.has_work():
            if gap := assignment.decode(count):
                turns.append("gap")
                assignment.gaps_until = gap.end
            elif assignment.rows:
                turns.append([row[0] for row in assignment.rows])
                assignment.advance(turns[-1][-1] + 1)
        return turns

    def test_queued_deliveries_share_a_turn_up_to_a_size(self):
        deliveries = [delivery(1, offset, bytes(CHUNK_BYTES // 3 - 100)) for offset in range(7)]
        self.assertEqual(self.turns(*deliveries), [[0, 1, 2], [3, 4, 5], [6]])
        self.assertEqual(self.turns(deliveries[0], delivery(1, 1, b"a", b"b"), count=2), [[0, 1], [2]])

    def test_new_records_share_no_turn_with_the_backlog(self):
        self.assertEqual(self.turns(*(delivery(1, offset, b"a") for offset in range(4)), backlog=2), [[0, 1], [2, 3]])

    def test_a_gap_a_dead_letter_and_an_isolated_record_wait_for_the_earlier_records(self):
        first = delivery(1, 0, b"a")
        self.assertEqual(self.turns(first, delivery(1, 5, b"b", gap={"from": 1, "to": 5})), [[0], "gap", [5]])
        self.assertEqual(self.turns(first, delivery(1, 1, b"b", b"c", pending_letter={"offset": 1})), [[0], [2]])
        self.assertEqual(self.turns(first, delivery(1, 1, b"b", isolated=True)), [[0], [1]])


class ConsumingTest(ConsumerTest):
    def start(self, **options):
        accept(stream := super().start(**options))
        return stream

    def test_a_failing_partition_backs_off_while_another_continues(self):
        stream = self.start(instance="pod-0")
        self.assertEqual(
            (stream.request.start.consume.member_name, stream.request.start.batch_codecs), ("pod-0", [0, 1])
        )
        stream.send(assigned=assigned(1, 2), deliveries=[delivery(1, 0, b"a", b"bad", b"behind"), delivery(2, 0, b"b")])
        stream.update(2, processed=1)
        failure = stream.update(1, failing=True)
        self.assertEqual((failure.processed, failure.error), (1, "ValueError: ?" + "é" * 505))
        stream.update(1, action=BACK_OFF)
        stream.update(1, action=RESUME)
        self.assertEqual(sorted(self.calls.get() for _ in range(7)), [b"a", b"b", *[b"bad"] * 5])
        stream.send(deliveries=[delivery(1, 3, b"stale"), delivery(1, 1, b"bad", rewinds=1)])
        stream.update(1, action=BACK_OFF)
        self.expect(b"bad")
        self.stop(stream)
        self.assertEqual(self.client.counters()[2:4], (2, 6))

    def test_on_failure_gets_the_attempts_of_each_record_while_others_continue(self):
        attempts = {1: [], 2: []}

        def on_failure(_error, record, attempt):
            attempts[record.partition].append(attempt)
            return tidemill.Action.SKIP if (record.partition, attempt) == (2, 2) else None

        stream = self.start(on_failure=on_failure)
        stream.send(assigned=assigned(1, 2), deliveries=[delivery(1, 0, b"bad"), delivery(2, 0, b"bad", b"bad")])
        stream.update(2, processed=2)
        self.stop(stream)
        self.assertEqual(attempts, {1: list(range(1, len(attempts[1]) + 1)), 2: [1, 2, 1, 2]})

    def test_a_revocation_waits_only_for_its_own_handler(self):
        stream = self.start(concurrency=2)
        stream.send(assigned=assigned(1, 2), deliveries=[delivery(1, 0, b"a", b"block", b"dropped")])
        stream.update(1, processed=1)
        stream.send(deliveries=[delivery(2, 0, b"b")])
        self.expect(b"a", b"block", b"b")
        stream.send(revoked=[1, 2])
        self.assertEqual(stream.update(2, action=RELEASE).processed, 1)
        self.gate.set()
        self.assertEqual(stream.update(1, action=RELEASE).processed, 2)
        self.stop(stream)
        self.assertTrue(self.calls.empty())

    def test_a_new_stream_waits_for_the_earlier_call_of_the_same_partition(self):
        stream = self.start(concurrency=3)
        stream.send(assigned=assigned(1), deliveries=[delivery(1, 0, b"block", b"dropped")])
        self.expect(b"block")
        stream.fail("UNAVAILABLE")
        stream = self.broker.next("ConsumeStream")
        accept(stream, lost=[1])
        successor = {"id": 3, "topic": "t", "partition": 1}
        stream.send(assigned=[successor, *assigned(2)], deliveries=[delivery(3, 0, b"again"), delivery(2, 0, b"other")])
        stream.update(2, processed=1)
        self.expect(b"other")
        self.assertTrue(self.calls.empty())
        self.gate.set()
        self.expect(b"again")
        self.assertEqual((self.stop(stream)[3], self.client.counters().reconnects), (1, 1))

    def test_a_lost_assignment_drops_its_records_and_the_stream_continues(self):
        stream = self.start()
        stream.send(assigned=assigned(1), deliveries=[delivery(1, 0, b"dropped")], lost=[1])
        stream.send(assigned=assigned(2), deliveries=[delivery(2, 0, records=[{"value": b"a"}], next_offset=9)])
        self.expect(b"a")
        stream.update(2, processed=9)
        self.assertNotIn(1, self.stop(stream))

    def test_a_list_spans_deliveries_and_its_bad_record_becomes_a_dead_letter(self):
        stream = self.start(batch_size=3, batch_wait=60, dead_letter_topic="dead", max_attempts=2)
        stream.send(assigned=assigned(1), deliveries=[delivery(1, 0, b"a")])
        stream.send(deliveries=[delivery(1, 1, b"bad", b"c", b"waits")])
        self.expect([b"a", b"bad", b"c"], [b"a"], [b"bad"], [b"bad"])
        self.broker.next("PublishDeadLetter").fail("PERMISSION_DENIED", "PERMISSION_DENIED")
        self.assertEqual(stream.update(1, error="Error: told to fail (PERMISSION_DENIED)", failing=True).processed, 1)
        letter = self.broker.next("PublishDeadLetter")
        self.assertEqual(
            (letter.request.record.offset, letter.request.attempts, letter.request.rejected), (1, 2, False)
        )
        letter.reply()
        self.expect([b"c"])
        stream.send(revoked=[1])
        self.assertEqual(stream.update(1, action=RELEASE).processed, 3)
        self.stop(stream)
        self.assertEqual(self.client.counters()[2:5], (2, 3, 1))

    def test_a_short_list_comes_after_its_wait_and_a_dead_letter_holds_only_its_partition(self):
        stream = self.start(batch_size=9, dead_letter_topic="dead")
        stream.send(assigned=assigned(1, 2), deliveries=[delivery(1, 0, b"reject")])
        letter = self.broker.next("PublishDeadLetter")
        self.assertEqual((letter.request.rejected, letter.request.error), (True, "no"))
        stream.send(deliveries=[delivery(2, 0, b"a", b"b")], revoked=[1])
        self.expect([b"reject"], [b"a", b"b"])
        letter.reply(gone=True)
        self.assertEqual(stream.update(1, action=RELEASE).processed, 1)
        self.stop(stream)

    def test_pauses_cover_new_assignments_and_a_gap_is_reported_once(self):
        self.client.pause("g", "t")
        self.client.resume("g", "t", 1)
        stream = self.start(on_gap=self.calls.put)
        first = delivery(1, 5, b"pause", b"b", gap={"kind": "KIND_TRIMMED", "from": 0, "to": 5})
        stream.send(assigned=assigned(1, 2), deliveries=[first, delivery(2, 0, b"dropped")])
        self.assertFalse(stream.update(2, action=PAUSE).HasField("processed"))
        self.assertEqual(stream.update(1, action=PAUSE).processed, 6)
        self.client.resume("g", "t")
        stream.update(1, action=RESUME)
        stream.send(deliveries=[first | {"rewinds": 1}])
        self.expect(("t", 1, 0, 5, "TRIMMED"), b"pause", b"b")
        self.assertEqual(self.stop(stream)[1], 7)

    def test_at_most_once_calls_only_after_the_commit_and_never_again(self):
        stream = self.start(at_most_once=True)
        stream.send(assigned=assigned(1), deliveries=[delivery(1, 0, b"bad", b"unconfirmed")])
        stream.update(1, processed=1)
        self.assertTrue(stream.commit_now and self.calls.empty())
        stream.send(committed=[{"assignment": 1, "offset": 1}])
        self.assertFalse(stream.update(1, failures=1).failing)
        stream.fail("PERMISSION_DENIED", "PERMISSION_DENIED")
        self.assertEqual(self.consumer.exception(TIMEOUT).code, "PERMISSION_DENIED")
        self.expect(b"bad")
        self.assertTrue(self.calls.empty())

    def test_the_callback_skips_or_stops(self):
        actions = iter([tidemill.Action.SKIP, tidemill.Action.STOP])
        stream = self.start(on_failure=lambda *_: next(actions))
        stream.send(assigned=assigned(1), deliveries=[delivery(1, 0, b"bad", b"a", b"reject", b"b")])
        self.assertEqual(stream.drain(), {1: 2})
        stream.end()
        self.assertIsInstance(self.consumer.exception(TIMEOUT), tidemill.Reject)

    def test_a_malformed_batch_stops_the_consumer(self):
        stream = self.start()
        stream.send(assigned=assigned(1), deliveries=[delivery(1, 0, b"a"), delivery(1, 1, b"", batches=[{}])])
        self.assertEqual(stream.drain(), {1: 1})
        stream.end()
        self.assertEqual(self.consumer.exception(TIMEOUT).code, "INVALID_BATCH")

    def test_a_replaced_instance_stops(self):
        self.start(instance="pod-0").fail("FAILED_PRECONDITION", "FENCED_MEMBER")
        self.assertEqual(self.consumer.exception(TIMEOUT).code, "FENCED_MEMBER")
        self.assertEqual(self.client.counters().reconnects, 0)

    def test_an_interruption_commits_the_earlier_records(self):
        def serve():
            stream = self.broker.next("ConsumeStream")
            accept(stream, 1, deliveries=[delivery(1, 0, b"a", b"b")])
            progress = stream.drain()
            stream.end()
            return progress

        def handle(record):
            self.assertIs(threading.current_thread(), threading.main_thread())
            if record.offset == 1:
                raise KeyboardInterrupt

        served = self.threads.submit(serve)
        self.assertRaises(KeyboardInterrupt, self.client.consume, "t", group="g", handler=handle)
        self.assertEqual(served.result(TIMEOUT), {1: 1})

    def test_the_close_limit_does_not_wait_for_a_thread(self):
        self.start(concurrency=2).send(assigned=assigned(1), deliveries=[delivery(1, 0, b"block")])
        self.expect(b"block")
        self.assertRaisesRegex(tidemill.Error, "handlers were cancelled", self.client.close, timeout=0)
        self.assertIsNone(self.consumer.result(TIMEOUT))

    def test_asyncio_handlers_overlap_and_a_cancelled_one_is_not_processed(self):
        async def main():
            blocked = asyncio.Queue()

            async def handle(record):
                if record.value == b"block":
                    blocked.put_nowait(record.partition)
                    with suppress(asyncio.CancelledError):
                        await asyncio.Event().wait()

            async with tidemill.aio.connect(self.server, **PLAIN) as client:
                consumer = asyncio.create_task(client.consume("t", group="g", handler=handle, concurrency=2))
                stream = await asyncio.to_thread(self.broker.next, "ConsumeStream")
                accept(stream, 1, 2, deliveries=[delivery(n, 0, b"a", b"block") for n in (1, 2)])
                self.assertEqual({await blocked.get(), await blocked.get()}, {1, 2})
                for _ in range(2):
                    consumer.cancel()
                    await asyncio.sleep(0)
                self.assertEqual(await asyncio.to_thread(stream.drain), {1: 1, 2: 1})
                stream.end()
                await asyncio.wait([consumer])
                self.assertTrue(consumer.cancelled())

        asyncio.run(asyncio.wait_for(main(), TIMEOUT))

    def test_an_unknown_method_is_a_permanent_error(self):
        self.broker.unimplemented |= {"ConsumeStream", "PublishBatch"}
        written = self.client.publish_async("t", b"")
        self.broker.next("InitPublisher").reply(publisher={"id": 7})
        consumed = self.threads.submit(self.client.consume, "t", group="g", handler=print)
        for future in (written, consumed, self.threads.submit(list, self.client.read("t"))):
            error = future.exception(TIMEOUT)
            self.assertEqual((error.code, error.retryable, error.outcome_unknown), ("UNSUPPORTED", False, False))
            self.assertIn("upgrade the brokers to this library's release", str(error))

    def test_invalid_options_are_named(self):
        consume, batches = self.client.consume, self.client.consume_batches
        for method, options, text in [
            (consume, {"concurrency": 0}, "invalid concurrency 0: it must be 1 to 10000"),
            (consume, {"batch_wait": 1}, "batch_wait needs a handler of lists"),
            (consume, {"max_attempts": 3}, "max_attempts needs a dead_letter_topic"),
            (consume, {"give_up_after": 3}, "give_up_after needs a dead_letter_topic"),
            (consume, {"dead_letter_topic": "d", "give_up_after": 3, "max_attempts": 3}, "not both"),
            (consume, {"dead_letter_topic": "d", "give_up_after": 0.5}, "invalid give_up_after 0.5"),
            (consume, {"dead_letter_topic": "d", "give_up_after": 367 * 86_400}, "1 second to 366 days"),
            (consume, {"dead_letter_topic": "d", "give_up_after": "1h"}, "invalid give_up_after '1h'"),
            (consume, {"dead_letter_topic": "d", "at_most_once": True}, "at_most_once cannot have"),
            (consume, {"cancel_on_loss": True, "at_most_once": True}, "cannot have cancel_on_loss"),
            (consume, {"dead_letter_topic": "d", "max_attempts": 0}, "invalid max_attempts 0"),
            (consume, {"dead_letter_topic": "t2"}, "one of the consumer's topics"),
            (consume, {"dead_letter_topic": ""}, "invalid dead_letter_topic ''"),
            (batches, {"batch_size": 1.5}, "invalid batch_size 1.5"),
            (batches, {"batch_wait": float("nan")}, "invalid batch_wait nan"),
        ]:
            self.assertRaisesRegex(ValueError, text, method, re.compile("t."), group="g", handler=print, **options)
        self.assertRaisesRegex(ValueError, "invalid group b'g'", consume, "t", group=b"g", handler=print)
        self.assertRaisesRegex(ValueError, "invalid partition -1", self.client.pause, "g", "t", -1)
        with self.assertRaisesRegex(TypeError, r"consume\(\) has no option 'on_error'"):
            consume("t", group="g", handler=print, on_error=print)
        with self.assertRaisesRegex(TypeError, r"transform\(\) has no option 'at_most_once'"):
            self.client.transform("t", group="g", handler=print, at_most_once=True)

    def test_help_describes_own_and_inherited_options(self) -> None:
        for name in tidemill.BatchOptions.__annotations__:
            self.assertRegex(tidemill.BatchOptions.__doc__, rf"\n{name}: .*\n    \w")
