"""The default workers and buffers follow the container's limits."""

from __future__ import annotations

import math

import pytest

from rucket.config import default_sizes
from rucket.config.settings import ServerSettings
from rucket.runtime.container_limits import ContainerLimits

MIB = 1024 * 1024


@pytest.mark.parametrize(
    ("cores", "memory_mib", "given", "workers", "body_mib"),
    [
        (1, 512, {}, 1, 80),
        (0.25, 128, {}, 1, 16),
        (64, 512, {}, 1, 80),
        (1.5, 8192, {}, 2, 256),
        (64, 2048, {}, 7, 66),
        (512, math.inf, {}, 256, 256),
        (1, 512, {"workers": 4}, 4, 20),
        (1, 512, {"workers": 4, "body_memory_bytes_max": 256 * MIB}, 4, 256),
    ],
)
def test_only_the_defaults_follow_the_limits(
    monkeypatch, cores, memory_mib, given, workers, body_mib
):
    limits = ContainerLimits(cores, memory_mib * MIB)
    monkeypatch.setattr(default_sizes, "read_limits", lambda: limits)

    server = ServerSettings(**given)

    assert (server.workers, server.body_memory_bytes_max) == (workers, body_mib * MIB)


@pytest.mark.parametrize(
    ("memory_mib", "given", "expected"),
    [(128, {}, 64), (512, {}, 160), (4096, {}, 512), (512, {"requests_in_flight_max": 512}, 512)],
)
def test_a_small_container_serves_fewer_requests_at_once(monkeypatch, memory_mib, given, expected):
    monkeypatch.setattr(default_sizes, "read_limits", lambda: ContainerLimits(1, memory_mib * MIB))

    assert ServerSettings(**given).requests_in_flight_max == expected
