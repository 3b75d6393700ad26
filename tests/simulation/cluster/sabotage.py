"""Bugs that tests plant in the product to show that the cluster simulator finds them."""

from __future__ import annotations

import math
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from rucket.cluster import gc_watermark
from rucket.cluster.blobs import census, replica_repair, slot_building, write_quorum
from rucket.cluster.blobs.group_census import GroupDigestVerifier
from rucket.cluster.blobs.replicated_blobs import ReplicatedBlobs
from rucket.cluster.blobs.slot_building import SlotBuilder
from rucket.cluster.blobs.surplus_deletion import SurplusDeletion
from rucket.cluster.blobs.widening import WideningPolicy
from rucket.cluster.down_nodes import DownNodeTracker
from rucket.cluster.log import snapshot_install
from rucket.cluster.members import Members
from rucket.cluster.placement import ClusterMap
from rucket.cluster.stripe_layout import StripeLayoutCheck
from rucket.daemon.membership import failure_detection
from rucket.jobs.reclaiming import garbage
from rucket.model.errors import DeviceError
from rucket.net.commits import remote_commits
from rucket.service.garbage.gc_watermark import StallDetector
from rucket.service.s3 import objects
from rucket.state.commands import PutObject
from rucket.store.blobs.blob_locator import BlobLocator
from rucket.store.blobs.evacuation.draining import DeviceDrain
from rucket.store.blobs.files import file_blobs
from rucket.store.blobs.mirrors import open_mirrors
from rucket.store.blobs.packed.group_sync import GroupSync
from rucket.store.blobs.slot_disks import SlotDisks
from rucket.store.checkpoints.metadata_space import MetadataSpace
from rucket.wire import s3_requests
from rucket.wire.internode import link_server
from rucket.wire.s3.protocol.put_guard import PutGuard
from rucket_platform.histories.linearizability import ConsistencyError
from tests.simulation.cluster.claims import FalseClaimError
from tests.simulation.cluster.cluster import (
    GarbageRemainsError,
    NotRepairedError,
    NotWidenedError,
    ZoneToleranceError,
)
from tests.simulation.cluster.revocations import RevokedKeyWroteError, ValidKeyRefusedError
from tests.simulation.cluster.safety import (
    NotDurableError,
    OverwrittenError,
    RedundancyLoweredError,
    TooFewCopiesError,
)
from tests.simulation.cluster.scenarios import NotBackfilledError, NotReportedError, WronglyOutError
from tests.simulation.consensus.cluster import replaced
from tests.simulation.s3_client import UnexpectedAnswerError

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_update = Members.update
_ask_floor = gc_watermark._ReportedWatermark.request
_message_again = remote_commits._PendingRequest.retry_message


class PlantedBug(NamedTuple):
    """A bug, and how it is found.

    Attributes:
        scenario: the directed scenario that finds it, or None if seeded runs do.
        finding: the error with which a run must fail.
        patches: each names a class or module, an attribute of it, and the replacement.
    """

    scenario: str | None
    finding: type[BaseException] | tuple[type[BaseException], ...]
    patches: Sequence[tuple[Any, str, Any]]

    @contextmanager
    def planted(self) -> Iterator[None]:
        """Applies the patches."""
        with ExitStack() as stack:
            for patch in self.patches:
                stack.enter_context(replaced(*patch))
            yield


def _build_by_position(holders: Sequence[str], found: census.Census) -> dict[str, int]:
    """Gives every holder the fragment of its position, whichever fragment it has now."""
    return {name: at for at, name in enumerate(holders) if found.fragment_numbers.get(name) != at}


def _count_files(self: census.Census, without: Sequence[str] = ()) -> int:
    return len(self.fragment_numbers.keys() - set(without))


def _repeat_as_first_attempt(self: Any, position: int) -> bytes:
    message = _message_again(self, position)
    self.is_repeated = False
    return message


def _wait_for_ever(self: Any, clock: Any, _silence_s_max: float) -> int | None:
    return _ask_floor(self, clock, math.inf)


def _stored_unless_not_found(own: Any, blob_id: Any) -> int | None:
    """Takes a file on a dead device for present."""
    try:
        own.open(blob_id).close()
    except FileNotFoundError:
        return None
    except DeviceError:
        return census.REPLICA
    return census.stored_fragment_number(own, blob_id)


def _only_own_or_first_device(self: BlobLocator, blob_id: Any) -> Iterator[int]:
    return iter(dict.fromkeys((self.origin_device(blob_id), 0)))


async def _delete_everywhere(gateway: Any, blob_ids: Sequence[Any]) -> int:
    for blob_id in blob_ids:
        await gateway.tasks.run_blocking(gateway.blobs.delete, blob_id)
    return len(blob_ids)


def _keep_first_members(self: Members, nodes: Any, policy: Any = None) -> list[Any]:
    """Ignores nodes that the process did not know when it started."""
    known = [node for node in nodes if not self._nodes or node.name in self._nodes]
    return _update(self, known, policy)


async def _do_nothing(*_: object) -> None:
    return


class _SkippedSync(GroupSync):
    def sync(self) -> None:
        return


def _confirm_absent_replicas(self: GroupDigestVerifier, blob_ids: Sequence[Any]) -> list[int]:
    numbers = [census.stored_fragment_number(self._local, each) for each in blob_ids]
    return [census.REPLICA if number is None else number for number in numbers]


def _finish_without_moving(self: DeviceDrain) -> int:
    self.is_empty = True
    return 0


PLANTED_BUGS: dict[str, PlantedBug] = {
    "repair overwrites fragments": PlantedBug(
        "placement-change",
        OverwrittenError,
        [
            (slot_building, "fragments_to_build", _build_by_position),
            (SurplusDeletion, "remove_duplicate", lambda *_: True),
            (file_blobs, "_sync_if_intact", lambda *_: False),
        ],
    ),
    "guards count files instead of distinct fragments": PlantedBug(
        "removal-with-duplicates", RedundancyLoweredError, [(census.Census, "count", _count_files)]
    ),
    "duplicate fragments are not detected": PlantedBug(
        "duplicate-fragments",
        NotRepairedError,
        [(SlotBuilder, "needs_census", lambda *_: False)],
    ),
    "re-encoding does not wait for the new fragments": PlantedBug(
        "returning-node",
        RedundancyLoweredError,
        [(StripeLayoutCheck, "is_as_safe", lambda *_: True)],
    ),
    "a refused repeat of a commit counts as failed": PlantedBug(
        "refused-repeat",
        TooFewCopiesError,
        [(remote_commits._PendingRequest, "retry_message", _repeat_as_first_attempt)],
    ),
    "orphans are removed on all nodes by one clock": PlantedBug(
        "clock-step-before-commit", TooFewCopiesError, [(garbage, "_abandon", _delete_everywhere)]
    ),
    "a stuck node stalls garbage collection": PlantedBug(
        "stuck-node", GarbageRemainsError, [(StallDetector, "stalled_s", _do_nothing)]
    ),
    "a full node stalls garbage collection": PlantedBug(
        "full-node", GarbageRemainsError, [(StallDetector, "stalled_s", _do_nothing)]
    ),
    "a dead node stalls garbage collection": PlantedBug(
        "dead-node",
        GarbageRemainsError,
        [(gc_watermark._ReportedWatermark, "request", _wait_for_ever)],
    ),
    "copies on a dead device count as present": PlantedBug(
        "dead-device",
        NotReportedError,
        [(replica_repair, "stored_fragment_number", _stored_unless_not_found)],
    ),
    "copies on a dead device are not rebuilt": PlantedBug(
        "dead-first-device",
        NotRepairedError,
        [(BlobLocator, "write_order", _only_own_or_first_device)],
    ),
    "one dead node ends zone tolerance": PlantedBug(
        "dead-node-in-zones",
        ZoneToleranceError,
        [(ClusterMap, "domain_spare_count", lambda *_: None)],
    ),
    "a returning zone gets no grace period": PlantedBug(
        "returning-zone",
        WronglyOutError,
        [(DownNodeTracker, "extend_grace_periods", lambda *_: None)],
    ),
    "blobs are never widened again": PlantedBug(
        "returning-node", NotWidenedError, [(WideningPolicy, "is_too_narrow", lambda *_: False)]
    ),
    "the leader's view alone marks nodes out": PlantedBug(
        "leader-without-blob-port",
        WronglyOutError,
        [(failure_detection, "is_confirmed_down", lambda *_: True)],
    ),
    "writes are acknowledged with one replica": PlantedBug(
        "stuck-node",
        TooFewCopiesError,
        [
            (ReplicatedBlobs, "_needed_count", lambda *_: 0),
            (ReplicatedBlobs, "write_targets", lambda *_: []),
        ],
    ),
    "missing fragments are not rebuilt": PlantedBug(
        "dead-device", NotRepairedError, [(SlotBuilder, "_build_fragment", lambda *_: iter(()))]
    ),
    "a dead node is never marked out": PlantedBug(
        "returning-node", NotRepairedError, [(DownNodeTracker, "next_change", lambda *_: None)]
    ),
    "a node that is back stays out": PlantedBug(
        "returning-node",
        NotRepairedError,
        [(DownNodeTracker, "_reason_to_mark_in", lambda *_: "")],
    ),
    "new nodes are not noticed": PlantedBug(
        "paused-growth",
        (NotRepairedError, NotWidenedError),
        [(Members, "update", _keep_first_members)],
    ),
    "apply accepts an old authorization epoch": PlantedBug(
        "key-changes-on-a-lagging-node",
        RevokedKeyWroteError,
        [(objects, "PutObject", lambda **fields: PutObject(**fields | {"authorization_epoch": 0}))],
    ),
    "a stale refusal reaches the client": PlantedBug(
        "key-changes-on-a-lagging-node",
        ValidKeyRefusedError,
        [(s3_requests, "PutGuard", partial(PutGuard, is_accepted=True))],
    ),
    "the blob link confirms uploads that it has not written": PlantedBug(
        "power-cut", TooFewCopiesError, [(link_server._Upload, "write", lambda *_: None)]
    ),
    "mirror writes are not synced": PlantedBug(
        "power-cut", NotDurableError, [(open_mirrors, "GroupSync", _SkippedSync)]
    ),
    "digests confirm absent replicas": PlantedBug(
        "replacement-before-repair",
        FalseClaimError,
        [(GroupDigestVerifier, "fragment_numbers_of", _confirm_absent_replicas)],
    ),
    "a node that joined from a checkpoint has no checkpoint": PlantedBug(
        "rolling-replacement",
        NotBackfilledError,
        [
            (snapshot_install, "checkpoint_path", lambda directory, _: f"{directory}/discarded"),
            (MetadataSpace, "log_start", lambda *_: 1),
        ],
    ),
    "a device is reported as drained too early": PlantedBug(
        "drained-device", RedundancyLoweredError, [(DeviceDrain, "step", _finish_without_moving)]
    ),
    "a write with slots does not wait for every node": PlantedBug(
        "slots-without-a-node", TooFewCopiesError, [(write_quorum, "tolerated_count", lambda *_: 1)]
    ),
    "all slots of a blob share a disk": PlantedBug(
        "slots-without-a-node",
        NotRepairedError,
        [
            (SlotDisks, "writable", lambda *_: iter([0])),
            (SlotDisks, "is_free", lambda *_: True),
            (SlotDisks, "reserve", lambda *_: True),
        ],
    ),
    "reads skip the read barrier": PlantedBug(
        None,
        (UnexpectedAnswerError, ConsistencyError, ValidKeyRefusedError),
        [(remote_commits.RemoteCommits, "read_barrier", _do_nothing)],
    ),
}
