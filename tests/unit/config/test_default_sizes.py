"""The default workers and buffers follow the container's limits."""

from __future__ import annotations

import math

import pytest

from rucket.config import default_sizes
from rucket.config.settings import ServerSettings, Settings
from rucket.runtime.container_limits import ContainerLimits
from tests.support.paths import REPOSITORY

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


def test_the_nodes_of_a_machine_share_one_limit(monkeypatch):
    monkeypatch.setattr(default_sizes, "read_limits", lambda: ContainerLimits(64, 2048 * MIB))

    node = ServerSettings().for_node(1, default_sizes.MemoryShare(worker_count=5, node_count=5))

    assert default_sizes.default_workers(node_count=5) == 4
    assert node.body_memory_bytes_max == node.memory_share.buffer_bytes(1 << 30) == 54 * MIB


@pytest.mark.parametrize(("node_count", "is_short"), [(1, False), (3, True)])
def test_a_limit_that_cannot_be_enough_is_described(monkeypatch, node_count, is_short):
    monkeypatch.setattr(default_sizes, "read_limits", lambda: ContainerLimits(1, 400 * MIB))

    shortage = default_sizes.MemoryShare(node_count, node_count).describe_shortage()

    assert ("is 400 MiB, but this server needs at least" in shortage) == is_short


@pytest.mark.parametrize(
    ("memory_mib", "given", "expected"),
    [(128, {}, 5), (320, {}, 5), (448, {}, 50), (1024, {}, 100), (320, {"cache_percent": 80}, 80)],
)
def test_a_small_container_has_smaller_caches(monkeypatch, memory_mib, given, expected):
    monkeypatch.setattr(default_sizes, "read_limits", lambda: ContainerLimits(1, memory_mib * MIB))

    assert ServerSettings(**given).cache_percent == expected


def test_each_other_region_raises_the_minimum(monkeypatch):
    monkeypatch.setattr(default_sizes, "read_limits", lambda: ContainerLimits(1, 512 * MIB))
    regions = ["us-east-1=10.0.0.1:9002", "eu-west-1=10.0.0.2:9002", "eu-west-2=10.0.0.3:9002"]

    server = Settings.model_validate({"geo": {"regions": regions, "secret": "s" * 32}}).server

    assert "needs at least 704 MiB" in server.memory_share.describe_shortage()
    assert (server.cache_percent, server.body_memory_bytes_max) == (5, 16 * MIB)


def test_a_node_of_a_cluster_reserves_memory_for_the_other_nodes(monkeypatch):
    monkeypatch.setattr(default_sizes, "read_limits", lambda: ContainerLimits(1, 320 * MIB))
    peers = ["a=10.0.0.1:9001", "b=10.0.0.2:9001", "c=10.0.0.3:9001"]
    cluster = {"peers": peers, "node_id": "a", "secret": "s" * 32}

    server = Settings.model_validate({"cluster": cluster}).server

    assert "needs at least 384 MiB" in server.memory_share.describe_shortage()
    assert server.body_memory_bytes_max == 16 * MIB


@pytest.mark.parametrize(
    ("node_count", "is_cluster"), [(1, False), (1, True), (3, False), (5, False)]
)
def test_the_manual_states_the_minimum_that_the_server_checks(node_count, is_cluster):
    share = default_sizes.MemoryShare(node_count, node_count, is_cluster=is_cluster)
    needed_mib = share._needed_bytes() // MIB

    assert f" {needed_mib:,} MiB" in (REPOSITORY / "docs/guides/layouts.md").read_text()
