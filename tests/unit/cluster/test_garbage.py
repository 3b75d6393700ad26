"""One member collects the garbage of all."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket.cluster.gc_watermark import cluster_watermark
from rucket.jobs.reclaiming.garbage import GarbageCollector
from rucket.model.records import Content, Extent
from rucket.model.watermark import Watermark
from rucket.runtime.system import SystemClock
from rucket.state.commands import CreateBucket, DeleteObject, PutObject
from tests.unit.cluster.loopback_cluster import WAIT_S_MAX, running_cluster, write
from tests.unit.fakes import Node
from tests.unit.state.applied_log import OWNER_ID, an_id, metadata

if TYPE_CHECKING:
    from pathlib import Path


def test_garbage_waits_for_a_reader_elsewhere(tmp_path: Path) -> None:
    """Then it is removed from all members."""
    with running_cluster(tmp_path) as made:
        blob_id = write(made.blobs[0], b"data")

        async def scenario() -> None:
            node = Node()
            gateway = replace(node.gateway, blobs=made.blobs[0])
            content = Content(extents=(Extent(blob_id, 4),))
            for command in (
                CreateBucket(an_id(1), "bucket", OWNER_ID),
                PutObject(an_id(2), 1, "key", metadata(), content),
                DeleteObject(an_id(3), 1, "key"),
            ):
                await node.commits.commit(command)
            lowest = cluster_watermark(lambda: None, made.members[0], SystemClock(), 60.0)
            collector = GarbageCollector(gateway, lowest)

            made.nodes[2].watermark = Watermark.at(1)  # somebody reads there from before
            assert await collector.step() == 0
            assert made.nodes[0].own.list_ids(None, 9)
            made.nodes[1].watermark = Watermark.at(1 << 63)
            made.nodes[2].watermark = Watermark(1 << 63, 1, (blob_id,))
            assert await collector.step() == 0
            made.nodes[2].watermark = Watermark.at(1 << 63)
            assert await collector.step() == 1
            node.tasks.close()

        asyncio.run(scenario())
        deadline_s = SystemClock().monotonic_s() + WAIT_S_MAX
        while any(node.own.list_ids(None, 9) for node in made.nodes):
            assert SystemClock().monotonic_s() < deadline_s
            time.sleep(0.01)
