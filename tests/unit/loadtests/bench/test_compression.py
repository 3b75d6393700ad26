"""The compression benchmark judges Rucket by MinIO's space and rates."""

import pytest

from loadtests.bench.compression import UNCOMPRESSED, compression_result
from loadtests.bench.reporting.figures import Sample


@pytest.mark.parametrize(
    ("used_mib", "elapsed_s", "missed"),
    [(8.0, 1.2, ""), (9.0, 1.2, "the space of logs"), (8.0, 1.3, "the rate of GET logs")],
)
def test_the_verdict_names_each_missed_target(used_mib, elapsed_s, missed):
    space = {"logs": {"Rucket": used_mib, UNCOMPRESSED: 32.0, "MinIO": 8.0}}
    samples = [
        Sample(store, "GET logs", 0, (0.1,) * 10, 1 << 20, seconds, 0.1, 0.5, 1 << 20)
        for store, seconds in (("Rucket", elapsed_s), (UNCOMPRESSED, 0.5), ("MinIO", 1.0))
    ]

    result = compression_result(space, samples)
    verdict = result.verdict

    assert ("misses" in str(verdict)) == bool(result.exit_code) == bool(missed)
    assert missed in str(verdict)
