"""Decides from a node's index whether its peers hold data that the node lacks."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.cluster.placement import nodes_hold_subset
from rucket.model.records import NodeState
from rucket.ports.index import Table
from rucket.state.rows import agreed_placement, cluster_nodes, prefix_end
from rucket.store.blobs.blob_ids import BlobKind

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot

_CODED: Final = bytes([BlobKind.CODED])


def holds_only_share(snapshot: Snapshot) -> bool:
    """Returns whether the node alone may be unable to read some of the referenced blobs.

    The number of nodes does not prove the opposite. A machine with three disks uses erasure coding,
    and erasure-coded blobs outlast their placement until they have been re-encoded.
    """
    nodes = [node for node in cluster_nodes(snapshot) if node.state is not NodeState.GONE]
    disk_count = sum(node.disk_count for node in nodes)
    return nodes_hold_subset(len(nodes), agreed_placement(snapshot).choice, disk_count) or bool(
        snapshot.scan(Table.BLOB_REFERENCES, _CODED, prefix_end(_CODED), 1)
    )
