"""Decides what this region accepts from other regions.

::

    request ──> `accept_sender` ──> route ──┐
    response to a pull ────────────────────┴──> `accept_changes` ──> merge

The receiver decides, because it cannot know how old the sender's state is. The sender may have
been restored from a backup or a disk snapshot, or may have been removed for a long time. Such a
region still has versions whose tombstones this region has purged, and it restores the buckets that
hold them. Neither is merged. The sender keeps both, and the comparison reports the versions as
undecided. `rucket.service.geo.comparison.notes` stores the purge horizon.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.model.errors import RegionRejectedError
from rucket.model.messages.region_messages import Result, SentVersion
from rucket.model.messages.region_versions import require_supported_region
from rucket.ports.index import read_ahead
from rucket.service.geo.comparison.horizon import HorizonCheck, last_deleted_hlc
from rucket.service.geo.comparison.notes import TRIGGER
from rucket.service.geo.comparison.resolutions import gap_of, resolution_for
from rucket.service.region_support import PEER_VERSION, REGION_STREAM_PREFIX
from rucket.state.rules.bucket_merging import joined_region_name
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from rucket.model.messages.region_messages import Batch, BatchResponse
    from rucket.model.records import BucketState
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings


def accept_sender(
    context: ServiceContext, sender: str, *, needs_join: bool, is_handshake: bool
) -> None:
    """Checks that a request comes from a member of the deployment that is not outdated.

    Args:
        sender: The name in the caller's certificate.
        needs_join: Whether the request is refused until this region has joined.
        is_handshake: A handshake is always permitted, because it is how two regions learn that both
            have been upgraded.

    Raises:
        RegionRejectedError: The request is refused. The message explains the remedy.
    """
    local = context.settings.region
    if sender not in context.settings.other_regions:
        raise RegionRejectedError(
            f"geo.regions in region {local} does not list {sender or 'the sender'}, so {local} "
            "accepts nothing from it. If the region was not removed on purpose, use the same "
            "list in all regions"
        )
    if needs_join and not context.index.read(joined_region_name):
        raise RegionRejectedError(
            f"region {local} has not joined the other regions. Run `rucket geo join` in that region"
        )
    if not is_handshake:
        with context.index.snapshot() as snapshot:
            _check_version(snapshot, local, sender)


def _check_version(snapshot: Snapshot, local: str, sender: str) -> None:
    """Checks the sender's recorded version. A peer that was never reached has none, and passes."""
    stream = REGION_STREAM_PREFIX + sender
    if version := PEER_VERSION.read(snapshot, stream):
        require_supported_region(sender, version)
    elif stream_position(snapshot, stream) is not None:
        # The last handshake took place under a release that recorded no versions.
        raise RegionRejectedError(
            f"region {local} has been upgraded, and accepts nothing from region {sender} until its "
            f"replication job has checked that region's cluster version. If this persists, run "
            f"`rucket geo status` in region {local}"
        )


class Accepted(NamedTuple):
    """The part of a batch that may be merged.

    Attributes:
        withheld: The indexes of the changes that were removed from the original batch.
    """

    batch: Batch
    withheld: frozenset[int] = frozenset()

    def complete(self, response: BatchResponse) -> BatchResponse:
        """Turns the response to `batch` into the response to the original batch."""
        if not self.withheld:
            return response
        merged, count = iter(response.results), len(response.results) + len(self.withheld)
        results = tuple(Result.GONE if i in self.withheld else next(merged) for i in range(count))
        return msgspec.structs.replace(response, results=results)


def accept_changes(
    snapshot: Snapshot, settings: ServiceSettings, batch: Batch, now_ms: int
) -> Accepted:
    """Removes from a batch everything that could undo a deletion from before the horizon."""
    horizon = HorizonCheck(snapshot, settings, batch.region)
    old = [
        (index, change)
        for index, change in enumerate(batch.changes)
        if isinstance(change, SentVersion) and horizon.is_old(change)
    ]

    def rehearse(rows: Snapshot, item: tuple[int, SentVersion]) -> None:
        state = batch.buckets[item[1].bucket]
        HorizonCheck(rows, settings, batch.region).may_have_deleted(state, item[1])

    withheld = frozenset(
        index
        for index, change in read_ahead(snapshot, old, rehearse)
        if horizon.may_have_deleted(batch.buckets[change.bucket], change)
        and not _is_kept(snapshot, batch.buckets[change.bucket].name, change, now_ms)
    )
    buckets = tuple(
        _before_revival(snapshot, each) if horizon.is_revival(each) else each
        for each in batch.buckets
    )
    changes = tuple(each for index, each in enumerate(batch.changes) if index not in withheld)
    return Accepted(msgspec.structs.replace(batch, buckets=buckets, changes=changes), withheld)


def _is_kept(snapshot: Snapshot, bucket_name: str, sent: SentVersion, now_ms: int) -> bool:
    """Returns whether an operator has decided to keep a version.

    Earlier releases do not mark such versions, so a decision that was made here counts too.
    """
    if sent.is_kept:
        return True
    decision = TRIGGER.read(snapshot).resolution
    if decision is None or not decision.keeps or now_ms >= decision.expires_ms:
        return False
    return resolution_for(gap_of(bucket_name, sent), [decision]) is not None


def _before_revival(snapshot: Snapshot, state: BucketState) -> BucketState:
    """Dates a restored bucket back to its deletion, so that only a live version restores it here.

    The settings that the sender carried over keep the bucket's timestamp, which identifies them
    (`rucket.state.buckets.last_access_settings`).
    """
    hlc = last_deleted_hlc(snapshot, state)
    changed = {name: hlc if each == state.hlc else each for name, each in state.changed.items()}
    return msgspec.structs.replace(state, hlc=hlc, changed=changed)
