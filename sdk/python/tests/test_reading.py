"""Reading without a group, against a fake broker."""

import asyncio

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

    def test_an_offset_needs_a_partition(self):
        self.assertRaisesRegex(ValueError, "offset needs a partition", self.client.read, "t", offset=0)
