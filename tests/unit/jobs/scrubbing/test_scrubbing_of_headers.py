"""A cluster node scrubs a listing of its devices, which omits records with damaged headers."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket.cluster.blobs.replica_readers import LocalBlobs
from rucket.jobs.scrubbing.blob_scrubbing import HeldBlobs
from rucket.jobs.scrubbing.scrub_findings import FindingKind
from rucket.jobs.scrubbing.scrubber import Scrubber, ScrubPace
from rucket.store.blobs.blob_ids import is_packed
from rucket.store.blobs.quarantine import FileQuarantine
from tests.unit.jobs.scrubbing.scrub_world import BYTES_PER_S_MAX, CYCLE_S, ScrubWorld
from tests.unit.store.blobs.replica_node import ReplicaNode, segment_of

if TYPE_CHECKING:
    from pathlib import Path


def test_a_damaged_record_header_is_reported_once_and_repaired(tmp_path: Path) -> None:
    scrub, copies = ScrubWorld(is_member=True), segment_of([9000] * 3)
    damaged = copies[1][0]
    with closing(ReplicaNode(tmp_path)) as node:
        node.blobs.store_replicas(copies)
        for blob_id, data in copies:
            scrub.put_naming(blob_id.hex(), blob_id, len(data))
        scrub.put_naming("shares the blob", damaged, 9000)
        node.overwrite(damaged, 30, b"\xff")
        device = node.devices[0]
        ports = replace(
            scrub.scrubber()._ports,
            blobs=LocalBlobs(node.blobs, needs_complete_blobs=False),
            whole_blobs=LocalBlobs(node.blobs, needs_complete_blobs=True),
            held=HeldBlobs(scrub.world.index, node.blobs.list_ids),
            may_be_unlisted=is_packed,
            quarantine=FileQuarantine(device.packed.disk, device, str(tmp_path / "quarantine")),
        )

        scrub.cycle(Scrubber(ports, ScrubPace(CYCLE_S, BYTES_PER_S_MAX)))

    assert scrub.watcher.kinds == [FindingKind.BLOB_CORRUPT]
    assert scrub.replaced == [damaged]
    assert scrub.watcher.blobs == 2
