"""A short form of the benchmark, which counts operations and therefore ignores the load."""

from __future__ import annotations

import pytest

from rucket.cluster.blobs import comparison, group_references, replica_repair
from rucket.jobs.keys import key_rotation
from rucket.jobs.reclaiming import compaction, garbage
from rucket.jobs.regions import expiry
from rucket.ports.jobs import JobName
from rucket.service.geo.progress import full_sync
from rucket.state.inspection import blob_users
from rucket.store.backups import creation
from rucket.store.blobs.evacuation import draining
from rucket.store.blobs.node_blobs import NodeBlobs
from tests.benchmarks.growth.cases import CASES, COST_FACTOR_MAX, FACTOR, cost_of
from tests.benchmarks.growth.meter import operations

_COUNT = 100
_PAGE_SIZE = 25


@pytest.fixture(autouse=True)
def _small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    """Work that is repeated for each page shows only if there are many pages."""
    for module, name in (
        (blob_users, "_ROWS_PER_SNAPSHOT"),
        (compaction, "_ROWS_PER_SCAN"),
        (comparison, "_IDS_PER_LIST"),
        (draining, "_IDS_PER_LIST"),
        (full_sync, "_ROWS_PER_STEP"),
        (garbage, "_BATCH_SIZE"),
        (garbage, "_LIST_BATCH_SIZE"),
        (group_references, "_ROWS_PER_PAGE"),
        (expiry, "_ROWS_PER_STEP"),
        (key_rotation, "ROWS_PER_STEP"),
        (creation, "_BLOBS_PER_STEP"),
        (replica_repair, "MISSING_MAX"),
    ):
        monkeypatch.setattr(module, name, _PAGE_SIZE)


def _growth(name: str) -> float:
    return cost_of(name, FACTOR * _COUNT, operations) / cost_of(name, _COUNT, operations)


def test_every_job_has_a_case() -> None:
    assert set(JobName) - CASES.keys() == set()


@pytest.mark.parametrize("name", list(map(str, CASES)))
@pytest.mark.slow
def test_ten_times_the_objects_cost_at_most_twelve_times_the_operations(name: str) -> None:
    assert _growth(name) <= COST_FACTOR_MAX


def test_a_listing_that_starts_again_for_each_page_is_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    list_ids = NodeBlobs.list_ids

    def list_all(self: NodeBlobs, after: bytes | None, limit: int) -> list:
        return [each for each in list_ids(self, None, 10**6) if each[0] > (after or b"")][:limit]

    monkeypatch.setattr(NodeBlobs, "list_ids", list_all)

    assert _growth("blob-listing") > COST_FACTOR_MAX
