"""Nodes that share an index also share the scan that precedes the deletion of orphans."""

from collections import Counter

import pytest

from rucket.jobs.reclaiming.garbage import remove_orphans
from rucket.jobs.reclaiming.reference_audit import ReferenceAudit
from rucket.ports.database import DatabaseUnavailableError
from rucket.ports.index import Table
from tests.simulator.index import SimulatedSnapshot
from tests.unit.service.actions import put
from tests.unit.service.payloads import content
from tests.unit.service.world import World

ORPHAN = bytes(16)


@pytest.fixture
def world():
    world = World()
    world.run(put(world, "key", content(5000)))
    return world


def collect_on_three_nodes(world):
    world.blobs.finished[ORPHAN] = b"orphan"
    audits = [ReferenceAudit(world.gateway, lambda n=n: n == 0) for n in range(3)]

    async def collect():
        servers = [world.tasks.spawn(each.run(), "audit") for each in audits]
        jobs = [world.tasks.spawn(remove_orphans(world.gateway, audit=a), "job") for a in audits]
        for job in jobs:
            await job
        for server in servers:
            server.cancel()

    world.run(collect())


@pytest.mark.parametrize("has_outage", [False, True])
def test_one_scan_serves_all_nodes(world, monkeypatch, has_outage):
    kept, counts, scan = set(world.blobs.finished), Counter(), SimulatedSnapshot.scan

    def counted_scan(self, table, *bounds):
        counts[table] += 1
        if has_outage and table is Table.PARTS and counts[table] == 1:
            raise DatabaseUnavailableError("no response")
        return scan(self, table, *bounds)

    monkeypatch.setattr(SimulatedSnapshot, "scan", counted_scan)

    collect_on_three_nodes(world)

    assert set(world.blobs.finished) == kept
    assert (counts[Table.OBJECTS], counts[Table.PARTS]) == (1, 1 + has_outage)


def test_a_blob_that_lost_its_count_after_an_earlier_audit_is_kept(world, caplog):
    (kept,) = world.blobs.finished
    collect_on_three_nodes(world)
    with world.index.transaction() as transaction:
        transaction.delete(Table.BLOB_REFERENCES, kept)

    collect_on_three_nodes(world)

    assert list(world.blobs.finished) == [kept]
    assert "has no reference count" in caplog.text
