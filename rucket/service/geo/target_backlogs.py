"""Schedules the bucket replication of versions whose own region can no longer send them.

Each region replicates the writes in its own log to the targets. That log is gone if the region has
been removed, and lacks the latest writes if the region has been restored. The versions may have
reached other regions, so comparisons with the targets take over.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.identifiers.imported_ids import written_hlc
from rucket.model.messages.region_versions import OLDEST_REGION_VERSION
from rucket.service.bucket_replication.notes import (
    COMPARISONS,
    PendingComparison,
    new_comparison,
    scope,
    stream_name,
)
from rucket.service.bucket_replication.rules import rules_of
from rucket.service.commits import new_commit_id, store_notes
from rucket.service.geo.comparison.notes import pair_states
from rucket.service.geo.progress.stream_notes import STREAM_PREFIX, TAKEN_OVER
from rucket.service.geo.progress.watermarks import received_position, replicated_to_targets
from rucket.service.geo.requests.placement import is_home_region
from rucket.service.region_support import PEER_VERSION
from rucket.service.s3.buckets import iter_buckets
from rucket.state.commands import MergeVersion, decode_command
from rucket.state.regions.returned_versions import RETURNED
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.state.commands import StreamNote

_RETURNED_TOKEN: Final = b"returned"
"""A bucket has one comparison for its returned versions, however many of them arrive."""


async def take_over_backlogs(context: ServiceContext) -> None:
    """Continues the bucket replication of each removed region from its last reported progress.

    A bucket's home region takes over, because only that region could expire the versions first.
    """
    if context.settings.region_rank is None:
        return  # The `[geo]` settings are missing, and replication may resume.
    removed = context.index.read(lambda snapshot: _removed_regions(snapshot, context.settings))
    for region, received_hlc in removed.items():
        with context.index.snapshot() as snapshot:
            watermarks = replicated_to_targets(snapshot, region) or {}
            _, now_hlc = applied_position(snapshot)
        async for bucket in iter_buckets(context):
            rules = rules_of(bucket) if is_home_region(context.settings, bucket) else None
            for target in sorted(() if rules is None else rules.targets):
                pending = _comparison(bucket.name, watermarks.get(target, 0), now_hlc)
                note = new_comparison(bucket.bucket_id, pending, new_commit_id(context))
                await store_notes(context, stream_name(target), note)
        await store_notes(context, STREAM_PREFIX + region, TAKEN_OVER.update(received_hlc))


def may_add_comparisons(snapshot: Snapshot, settings: ServiceSettings, position_hlc: int) -> bool:
    """Returns whether this module may still schedule work for a stream at the given position."""
    if position_hlc < RETURNED.read(snapshot).merged_hlc:
        return True
    return settings.region_rank is not None and bool(_removed_regions(snapshot, settings))


def _removed_regions(snapshot: Snapshot, settings: ServiceSettings) -> dict[str, int]:
    """Returns the received position of each removed region that has not been taken over.

    A region that an earlier release has removed is left out. Its watermarks may be years old, and
    a comparison would resend everything that the targets have deleted since.
    """
    found = {}
    for name in pair_states(snapshot):
        stream, received = STREAM_PREFIX + name, received_position(snapshot, name)
        received_hlc = 0 if received is None else received.hlc
        if (
            name not in settings.other_regions
            and PEER_VERSION.read(snapshot, stream) >= OLDEST_REGION_VERSION
            and TAKEN_OVER.read(snapshot, stream) != received_hlc
        ):
            found[name] = received_hlc
    return found


def compare_returned_versions(
    context: ServiceContext, target: str, entries: Sequence[LogEntry], bucket_ids: Collection[int]
) -> list[StreamNote]:
    """Returns the notes that replicate the versions which this region had lost and has received.

    Args:
        entries: The log records that the target's stream is about to pass.
        bucket_ids: The buckets that have rules for the target.
    """
    returned, found = context.index.read(RETURNED.read), dict[int, PendingComparison]()
    for entry in entries:
        command = decode_command(entry.payload) if entry.hlc <= returned.merged_hlc else None
        if not isinstance(command, MergeVersion) or command.bucket_id not in bucket_ids:
            continue
        is_own = command.metadata.home_region in ("", context.settings.region)
        if not is_own or written_hlc(command.metadata) > returned.version_hlc:
            continue
        stored = COMPARISONS[scope(command.bucket_id) + _RETURNED_TOKEN]
        with context.index.snapshot() as snapshot:
            earlier = found.get(command.bucket_id) or stored.read(snapshot, stream_name(target))
        sent_hlc = max(0, command.metadata.hlc - 1)
        sent_hlc = sent_hlc if earlier is None else min(sent_hlc, earlier.sent_until_hlc)
        found[command.bucket_id] = _comparison(command.bucket_name, sent_hlc, entry.hlc)
    return [new_comparison(bucket_id, each, _RETURNED_TOKEN) for bucket_id, each in found.items()]


def _comparison(bucket_name: str, sent_hlc: int, now_hlc: int) -> PendingComparison:
    return PendingComparison(
        bucket_name, until_hlc=now_hlc, refreshes=True, since_hlc=sent_hlc, sent_until_hlc=sent_hlc
    )
