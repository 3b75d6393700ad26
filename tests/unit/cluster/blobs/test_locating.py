"""An operator sees which nodes have a blob, and which should."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.blobs.repair_backlog import locate_blobs
from rucket.cluster.blobs.replicated_blobs import DurabilityLevel, Redundancy
from rucket.ports.cluster import HolderState
from tests.unit.cluster.loopback_cluster import running_cluster, write

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.model.names import BlobId
    from tests.unit.cluster.loopback_cluster import Cluster


def _states(made: Cluster, blob_id: BlobId) -> dict[str, str]:
    (found,) = locate_blobs(made.members[0], made.nodes[0].own, [blob_id])
    return {holder.node: holder.state.value for holder in found.holders}


def test_copies_are_there_missing_away_or_too_many(tmp_path: Path) -> None:
    """Each node is asked for what it has."""
    with running_cluster(tmp_path, 4, Redundancy(level=DurabilityLevel.DURABLE)) as made:
        blob_id = write(made.blobs[0], b"data")
        holders = list(made.members[0].map.holders(blob_id))
        other = next(node for node in made.nodes if node.name not in holders)
        by_name = {node.name: node for node in made.nodes}
        for name in holders:
            by_name[name].own.store_replicas([(blob_id, b"data")])
        other.own.store_replicas([(blob_id, b"data")])
        assert _states(made, blob_id) == {
            **dict.fromkeys(holders, "present"),
            other.name: "surplus",
        }

        other.own.delete(blob_id)
        lacking, away = [name for name in holders if name != "node-0"][:2]
        by_name[lacking].own.delete(blob_id)
        by_name[away].stop()

        assert _states(made, blob_id) == {
            **dict.fromkeys(holders, "present"),
            lacking: "missing",
            away: "unreachable",
        }


def test_fragments_have_numbers_and_one_may_have_no_place(tmp_path: Path) -> None:
    """As where nodes have left."""
    with running_cluster(tmp_path, 4, Redundancy(level=DurabilityLevel.DURABLE)) as made:
        blob_id = write(made.blobs[0], bytes(2_000_000))
        (found,) = locate_blobs(made.members[0], made.nodes[0].own, [blob_id])
        assert found.kept_as == "2+2"
        assert [holder.fragment for holder in found.holders] == [0, 1, 2, 3]
        assert {holder.state for holder in found.holders} == {HolderState.PRESENT}

        made.set_nodes(["node-0", "node-1", "node-2"])
        (found,) = locate_blobs(made.members[0], made.nodes[0].own, [blob_id])
        assert [holder.state for holder in found.holders].count(HolderState.PRESENT) == 3
        assert [holder.node for holder in found.holders if holder.state == "missing"] == [""]
