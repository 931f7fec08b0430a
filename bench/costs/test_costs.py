import random
import struct
import unittest

from cluster import CheckError
from costs.compare import Estimate
from costs.kafka_wire import offset_after
from costs.session import COLUMNS
from costs.table import read_limits, violations


def noisy_ratios(true_ratio):
    """Return 200 ratios of measurements that vary by 5%, of which every tenth takes three times as long."""
    source = random.Random(1)

    def measurement():
        return source.lognormvariate(0, 0.05) * (3 if source.random() < 0.1 else 1)

    return [true_ratio * measurement() / measurement() for _ in range(200)]


def batch(base, records):
    return struct.pack(">qi11xi", base, 49, records - 1).ljust(61, b"\0")


class Costs(unittest.TestCase):
    def test_five_percent_are_found_despite_outliers(self):
        gain = Estimate.of(noisy_ratios(0.95))
        self.assertTrue(gain.low < 0.95 < gain.high < 1 and gain.is_precise(), gain)
        self.assertIn("less CPU", gain.verdict())

    def test_noise_is_no_difference(self):
        self.assertEqual(Estimate.of(noisy_ratios(1)).verdict(), "no difference")
        self.assertFalse(Estimate.of(noisy_ratios(1)[:8]).is_precise())

    def test_only_a_count_above_its_limit_fails(self):
        limits = {"go/work 100": {"syncs": 1.5, "requests": 2}}
        found = violations({"go/work 100": {"syncs": 2.0, "requests": 2.0}}, limits)
        self.assertEqual(found, ["go/work 100: syncs is 2.00, and the limit is 1.5"])

    def test_no_limit_is_a_time(self):
        counts = {column for column in COLUMNS if not column.endswith("_us")}
        self.assertLessEqual({column for limits in read_limits().values() for column in limits}, counts)

    def test_a_replay_ignores_a_cut_batch_and_notices_a_missing_one(self):
        self.assertEqual(offset_after(memoryview(batch(0, 3) + batch(3, 2) + batch(5, 1)[:40]), 1), 5)
        with self.assertRaises(CheckError):
            offset_after(memoryview(batch(0, 3) + batch(4, 2)), 0)
