"""The dependencies that the parts of replica repair share."""

from __future__ import annotations

import math
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.observe.metrics.repair_metrics import RepairMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.log import LogReader
    from rucket.ports.replicas import ReplicaStore
    from rucket.ports.threads import Lock
    from rucket.store.log_cursors import LogCursors


@dataclass(frozen=True, slots=True)
class RepairPorts:
    """The dependencies of replica repair.

    Attributes:
        local: The local blob store.
        index: An index reader for exclusive use by repair.
        is_current: See `SurplusDeletion`.
        lock: Protects the state that transfers share. Required if several threads run transfers.
        on_replaced: Takes the damaged copy of a blob out of use, once its replacement is durable.
        on_unrecoverable: Receives each blob that the reachable nodes may be unable to supply.
        available_bytes: Returns how much the space budget allows repair to write.
        is_converting: Returns whether the single copies of a converted server await re-encoding.
            Their replicas would need more space than their fragments.
        reinstate: See `NodeQuarantine.reinstate`.
    """

    local: ReplicaStore
    members: Members
    index: IndexReader
    log: LogReader
    cursors: LogCursors
    observer: RepairMetrics
    clock: Clock
    is_current: Callable[[], bool] = lambda: True
    lock: Lock = field(default_factory=nullcontext)
    on_replaced: Callable[[BlobId], None] = lambda _: None
    on_unrecoverable: Callable[[BlobId], None] = lambda _: None
    available_bytes: Callable[[], float] = lambda: math.inf
    is_converting: Callable[[], bool] = lambda: False
    reinstate: Callable[[BlobId], Sequence[BlobId]] = lambda _: ()
