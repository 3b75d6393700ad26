"""A backlog is counted exactly, or is shown as a bound, but never as zero."""

import math

import pytest

from rucket.model.messages.backlog_messages import BacklogReport, BucketBacklog
from rucket.observe.metrics.replication_metrics import BacklogMetrics
from rucket.service.geo.progress import backlog
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.commands import DeleteObject
from tests.unit.jobs.regions.region_pair import SMALL, RegionPair
from tests.unit.state.applied_log import FIRST_MS


@pytest.fixture(autouse=True)
def _small_blocks(monkeypatch):
    monkeypatch.setattr(backlog, "_BLOCK_RECORDS", 4)
    monkeypatch.setattr(backlog, "_NEW_BLOCKS_MAX", 4)


async def pair_with_backlog(count):
    pair = RegionPair(NEWEST_CLUSTER_VERSION)
    pair.put("delivered")
    await pair.run()
    pair.log.now_ms += 45_000
    for number in range(count):
        pair.put(f"key{number}")
    pair.node.clock.now_ms = FIRST_MS + pair.log.now_ms + 7000
    return pair


async def test_a_long_backlog_is_a_lower_bound_until_it_has_been_counted():
    pair = await pair_with_backlog(22)

    first = await pair.view()
    assert (first.outgoing.accuracy, first.waiting_records) == ("at-least", 22)
    assert 0 < first.waiting_bytes < 22 * SMALL
    assert first.lag_s == 21 + 7, "each write takes a second, and the idle time does not count"

    second = (await pair.view()).outgoing
    assert (second.accuracy, second.objects, second.size_bytes) == ("exact", 22, 22 * SMALL)
    assert second.buckets == (BucketBacklog("bucket", 22, 22 * SMALL, first.lag_s),)

    await pair.run()
    assert (await pair.view()).outgoing == BacklogReport("exact", 0, 0, 0.0)


async def test_a_size_that_has_not_been_reached_yet_is_unknown():
    pair = await pair_with_backlog(0)
    for _ in range(20):
        pair.apply(DeleteObject, 1, "delivered", bucket_name="bucket")
    pair.put("key")

    assert (await pair.view()).outgoing.size_bytes is None
    assert (await pair.view()).outgoing.size_bytes == SMALL


async def test_the_stored_data_bounds_a_backlog_that_has_left_the_log():
    pair = await pair_with_backlog(3)
    pair.truncate_log()

    report = (await pair.view()).outgoing

    assert (report.accuracy, report.objects, report.size_bytes) == ("at-most", 4, 4 * SMALL)
    assert report.age_s >= 7


async def test_a_region_that_was_never_reached_lacks_everything():
    pair = RegionPair(NEWEST_CLUSTER_VERSION)
    pair.put("key")

    view = await pair.view()

    assert (view.outgoing.accuracy, view.waiting_bytes) == ("at-most", SMALL)


def test_the_metrics_of_an_unknown_backlog_are_not_zero():
    metrics, bucket = BacklogMetrics(), BucketBacklog("bucket", 1, 9, 60.0)
    metrics.record_backlog("eu", "incoming", BacklogReport("exact", 1, 9, 60.0, (bucket,)))

    metrics.record_backlog("eu", "incoming", BacklogReport())

    for gauge in (metrics._bytes, metrics._bucket_bytes):
        assert math.isnan(gauge.collect()[0].samples[0].value)
