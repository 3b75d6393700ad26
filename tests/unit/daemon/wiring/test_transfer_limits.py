"""The number of concurrent repairs follows the memory limit."""

import math
from types import SimpleNamespace

import pytest

from rucket.config import default_sizes
from rucket.config.default_sizes import MemoryShare
from rucket.daemon.wiring.pacing import build_governor
from rucket.runtime.container_limits import ContainerLimits
from tests.unit.fakes import FakeClock


@pytest.mark.parametrize(
    ("limit_mib", "node_count", "transfer_count"),
    [(128, 1, 1), (512, 1, 2), (2048, 1, 16), (2048, 4, 3), (math.inf, 4, 16)],
)
def test_a_memory_limit_reduces_concurrent_repairs(
    monkeypatch, limit_mib, node_count, transfer_count
):
    monkeypatch.setattr(default_sizes, "read_limits", lambda: ContainerLimits(8, limit_mib * 2**20))
    settings = SimpleNamespace(
        storage=SimpleNamespace(devices=range(8)),
        server=SimpleNamespace(memory_share=MemoryShare(node_count, node_count)),
    )
    resources = SimpleNamespace(
        settings=settings,
        host=SimpleNamespace(clock=FakeClock()),
        create_tasks=lambda _: None,
        client_latencies=lambda _: None,
    )

    assert build_governor(resources, None).intensity_max == transfer_count
