"""Messages to another region are compressed only while that makes the transfer faster."""

import itertools
import random
import zlib

from rucket.net.regions.link_compression import LinkCompression

MIB = 1024 * 1024
TEXT = b'{"sensor": 17, "value": 3.5}\n' * (MIB // 29)
SAMPLE_S = 0.0004  # 40 MB/s


class _Link:
    def __init__(self):
        self.now_s = 0.0
        cpu_s = itertools.count(step=SAMPLE_S)
        self.compression = LinkCompression(lambda: self.now_s, lambda: next(cpu_s))

    def carry(self, size_bytes, duration_s):
        self.now_s += duration_s
        self.compression.record_request(self.now_s - duration_s, size_bytes)


def test_text_is_compressed_on_a_slow_link_and_random_data_is_not():
    link = _Link()
    link.carry(MIB, 4)
    assert zlib.decompress(link.compression.compress(TEXT)) == TEXT
    assert link.compression.compress(random.Random(1).randbytes(MIB)) is None


def test_compression_stops_on_a_fast_link_and_resumes_when_it_becomes_slow():
    link = _Link()
    link.carry(10 * MIB, 0.1)
    link.carry(100, 0.1)  # A small request says nothing about the link.
    assert link.compression.compress(TEXT) is None
    link.carry(10 * MIB, 40)
    assert link.compression.compress(TEXT) is not None


def test_a_burst_that_the_cpu_cannot_compress_in_time_is_sent_as_it_is():
    link = _Link()
    results = [link.compression.compress(TEXT) is not None for _ in range(20)]
    assert results == sorted(results, reverse=True)
    assert 5 < sum(results) < 15
    link.now_s += 1
    assert link.compression.compress(TEXT) is not None
