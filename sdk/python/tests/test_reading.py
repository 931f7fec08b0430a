"""Reading without a group, against a fake broker."""

import asyncio
from datetime import UTC, datetime
from unittest import mock

from fake import PLAIN, FakeTest, assigned, delivery
from support import TIMEOUT

import tidemill


def positions(offsets):
    return {own.partition: own.offset for own in offsets}


class ReadingTest(FakeTest):
    def test_a_new_stream_continues_to_the_same_ends(self):
        values = self.threads.submit(lambda: [record.value for record in self.client.read("t", until_end=True)])
        stream = self.broker.next("ConsumeStream")
        stream.send(assigned=assigned(1, 2, offset=3, end=5), deliveries=[delivery(1, 3, b"a")])
        stream.update(1, processed=4)
        stream.fail("UNAVAILABLE")
        stream = self.broker.next("ConsumeStream")
        start = stream.request.start
        self.assertEqual((positions(start.consume.offsets), positions(start.ends)), ({1: 4, 2: 3}, {1: 5, 2: 5}))
        stream.reply(assigned=assigned(1, offset=4, end=5), deliveries=[delivery(1, 4, b"b")])
        self.assertEqual(values.result(TIMEOUT), [b"a", b"b"])

    def test_leaving_the_loop_cancels_the_stream_and_closing_ends_the_loop(self):
        first = self.threads.submit(lambda: next(self.client.read("t", partition=1)).value)
        stream = self.broker.next("ConsumeStream")
        stream.send(assigned=assigned(1), deliveries=[delivery(1, 0, b"a")])
        self.assertEqual((first.result(TIMEOUT), stream.ended.get(timeout=TIMEOUT)), (b"a", True))
        rest = self.threads.submit(list, self.client.read("t"))
        self.broker.next("ConsumeStream")
        self.client.close()
        self.assertEqual(rest.result(TIMEOUT), [])

    def test_asyncio_gets_gaps_records_and_the_final_error(self):
        async def main():
            async with tidemill.aio.connect(self.server, **PLAIN) as client:
                async for record in client.read("t", on_gap=lambda gap: seen.append(gap.end)):
                    seen.append(record.value)

        seen, reading = [], self.threads.submit(asyncio.run, main())
        stream = self.broker.next("ConsumeStream")
        stream.send(assigned=assigned(1), deliveries=[delivery(1, 2, b"a", gap={"to": 2})])
        stream.fail("NOT_FOUND", "UNKNOWN_TOPIC")
        self.assertEqual((reading.exception(TIMEOUT).code, seen), ("UNKNOWN_TOPIC", [2, b"a"]))

    def test_a_stop_fails_a_read_that_has_not_reached_its_end(self):
        def read_blocking():
            for _ in self.client.read("t", until_end=True):
                self.client.stop()

        async def read_async():
            async with tidemill.aio.connect(self.server, **PLAIN) as client:
                async for _ in client.read("t", until_end=True):
                    client.stop()

        for read, values in [(read_blocking, [b"a", b"b"]), (lambda: asyncio.run(read_async()), [b"a"])]:
            reading = self.threads.submit(read)
            self.broker.next("ConsumeStream").send(assigned=assigned(1, end=2), deliveries=[delivery(1, 0, *values)])
            self.assertEqual(reading.exception(TIMEOUT).code, "CANCELLED")

    def test_a_read_without_progress_fails_with_its_last_cause(self):
        def shorten_the_wait(_unreadable):
            self.enterContext(mock.patch("tidemill._reader.MAX_WAIT", 0.01))

        reading = self.threads.submit(list, self.client.read("t", until_end=True, on_unreadable=shorten_the_wait))
        self.broker.next("ConsumeStream").send(failures=[{"topic": "t", "error": {"message": "transaction x is open"}}])
        error = reading.exception(TIMEOUT)
        self.assertEqual(error.code, "DEADLINE_EXCEEDED")
        self.assertIn("transaction x is open", error.message)

    def test_caught_up_follows_the_records_before_it_and_is_not_asked_for_again(self):
        def read():
            for record in self.client.read("t", on_caught_up=lambda: seen.append("caught up")):
                seen.append(record.value)

        seen, reading = [], self.threads.submit(read)
        stream = self.broker.next("ConsumeStream")
        self.assertTrue(stream.request.start.report_caught_up)
        deliveries = [delivery(1, 0, b"a"), delivery(1, 1, b"b")]
        stream.send(supports_modes=True, assigned=assigned(1), deliveries=deliveries, caught_up=True)
        stream.send(deliveries=[delivery(1, 2, b"c")])
        stream.fail("UNAVAILABLE")
        self.assertFalse(self.broker.next("ConsumeStream").request.start.report_caught_up)
        self.client.stop()
        reading.result(TIMEOUT)
        self.assertEqual(seen, [b"a", b"b", "caught up", b"c"])

    def test_an_older_broker_cannot_read_until_a_time(self):
        reading = self.threads.submit(list, self.client.read("t", until_time=datetime.fromtimestamp(5, UTC)))
        stream = self.broker.next("ConsumeStream")
        self.assertEqual((stream.request.start.until_end, stream.request.start.until_ms), (True, 5000))
        stream.reply(assigned=assigned(1), deliveries=[delivery(1, 0, b"a")])
        self.assertEqual(reading.exception(TIMEOUT).code, "UNSUPPORTED")

    def test_a_read_with_an_end_cannot_catch_up(self):
        self.assertRaisesRegex(ValueError, "on_caught_up", self.client.read, "t", until_end=True, on_caught_up=print)

    def test_an_offset_needs_a_partition(self):
        self.assertRaisesRegex(ValueError, "offset needs a partition", self.client.read, "t", offset=0)
