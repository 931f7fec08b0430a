"""The decoder of stored batches."""

import unittest

from fake import stored_batch
from google.protobuf.message import DecodeError

from tidemill import Error
from tidemill._responses import MIN_BYTES, decode_response
from tidemill._stored import MAX_DECOMPRESSED_BYTES, decode_batch
from tidemill.v1.consumer_pb2 import FetchedBatch
from tidemill.v1.messages_pb2 import ConsumeStreamResponse


def decode(batch, start=0, end=1 << 62):
    return list(decode_batch("t/0", (100, b"\0" + batch + bytes(99), 1, 1 + len(batch)), start, end))


class StoredTest(unittest.TestCase):
    def test_each_width_of_each_varint_with_and_without_gzip(self):
        sizes = [0, 1, 63, 64, 8191, 8192, 70_000, (1 << 20) - 1, 1 << 20]
        records = [(size, bytes(size), b"v" * size, (), -size) for size in sizes]
        for codec in (0, 1):
            expected = [(100 + size, bytes(size), b"v" * size, (), 1000 - size, 100 + size) for size in sizes]
            self.assertTrue(decode(stored_batch(records, codec)) == expected)
            self.assertEqual(decode(stored_batch([], codec)), [])

    def test_nulls_headers_append_time_and_the_range(self):
        records = [(delta, None, None, [(b"a\xff", None), (b"", b"")], 5) for delta in (0, 2, 3)]
        rows = decode(stored_batch(records, attributes=8), start=101, end=103)
        self.assertEqual(rows, [(102, None, None, (("a\ufffd", None), ("", b"")), 2000, 102)])

    def test_a_changed_byte_gives_records_or_invalid_batch(self):
        for codec in (0, 1):
            batch, codes = stored_batch([(0, b"key", b"v" * 70, [(b"h", b"x")], 0)] * 2, codec), set()
            for at in range(len(batch)):
                for changed in (batch[:at], *(batch[:at] + byte + batch[at + 1 :] for byte in (b"\3", b"\xff"))):
                    try:
                        self.assertEqual((len(decode(changed)), len(changed)), (2, len(batch)))
                    except Error as error:
                        codes.add(error.code)
            self.assertEqual(codes, {"INVALID_BATCH"})

    def test_large_batches_are_not_copied_and_the_rest_of_their_response_is_complete(self):
        def delivery(number, *sizes):
            batches = [{"base_offset": i, "batch": bytes([i]) * size} for i, size in enumerate(sizes)]
            return {"assignment": number, "next_offset": 9, "batches": batches, "isolated": True}

        large = 2 * MIN_BYTES
        deliveries = [delivery(1, large, large, 10, large), delivery(2, 3 * large), delivery(3, large), delivery(4)]
        sent = ConsumeStreamResponse(assigned=[{"id": 1}], deliveries=deliveries, revoked=[7], resume_token=b"t")
        data = sent.SerializeToString()
        received, batches = decode_response(data)
        self.assertEqual([[buffer is data for _, buffer, _, _ in own] for own in batches], [[True, True], [True]])
        for own, rest in zip(batches, received.deliveries, strict=False):
            for base, _, start, end in reversed(own):
                rest.batches.insert(0, FetchedBatch(base_offset=base, batch=data[start:end]))
        self.assertTrue(received == sent)
        self.assertRaises(DecodeError, decode_response, data[: 2 * large])

    def test_decompression_has_a_limit(self):
        batch = stored_batch([(0, None, bytes(MAX_DECOMPRESSED_BYTES), (), 0)], attributes=1)
        self.assertRaisesRegex(Error, "t/0@100 is malformed: it decompresses to more than", decode, batch)
