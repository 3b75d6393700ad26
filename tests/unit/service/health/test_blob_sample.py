"""The sample of blobs that decides whether a region can read its objects."""

import random
from collections import Counter

from rucket.ports.index import Table
from rucket.service.health.blob_sample import SAMPLES_PER_KIND, choose_blobs


class _References:
    def __init__(self, keys):
        self._keys = sorted(keys)

    def scan(self, table, start, stop, limit):
        assert table is Table.BLOB_REFERENCES
        keys = [key for key in self._keys if start <= key and (stop is None or key < stop)]
        return [(key, b"") for key in keys[:limit]]


def test_the_sample_covers_each_kind_and_device_evenly():
    generator = random.Random(1)
    prefixes = [b"\xb1\x01", b"\xb1\xff", b"\xb3\x00"]
    keys = [prefix + generator.randbytes(14) for prefix in prefixes for _ in range(500)]

    counts = Counter(each[:2] for each in choose_blobs(_References(keys)))

    half = SAMPLES_PER_KIND // 2
    assert counts == dict(zip(prefixes, (half, half, SAMPLES_PER_KIND), strict=True))


def test_a_small_store_is_sampled_without_repetitions():
    only = b"\xb2\x00" + bytes(14)

    assert choose_blobs(_References([only])) == [only]
    assert choose_blobs(_References([])) == []
