"""Requests that reach a new cluster before its leader has raised the cluster version."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from rucket.ports.index import Table
from rucket.service.commits import new_commit_id
from rucket.service.node_versions import await_startup_version
from rucket.state.cluster_version import CLUSTER_VERSION, NEWEST_CLUSTER_VERSION, cluster_version
from rucket.state.commands import RaiseClusterVersion
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.fakes import Node


@pytest.mark.parametrize(("uptime_ms", "waits"), [(1000, True), (120_000, False)])
async def test_only_a_node_that_has_just_started_waits_for_the_version(uptime_ms, waits):
    node = Node()
    with node.index.transaction() as transaction:
        transaction.delete(Table.META, CLUSTER_VERSION)
    settings = replace(node.gateway.settings, started_at_ms=node.clock.wall_ms() - uptime_ms)
    gateway = replace(node.gateway, cluster=FakeCluster(), settings=settings)
    raising = asyncio.ensure_future(
        node.commits.commit(RaiseClusterVersion(new_commit_id(gateway), NEWEST_CLUSTER_VERSION))
    )

    await await_startup_version(gateway)

    assert (node.index.read(cluster_version) == NEWEST_CLUSTER_VERSION) == waits
    await raising
