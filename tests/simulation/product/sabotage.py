"""Planted bugs, most of which restore a fault of an earlier release."""

from __future__ import annotations

import math
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, NamedTuple

from rucket.cluster.fragments.gathering import Gathering
from rucket.cluster.gc_watermark import _ReportedWatermark
from rucket.cluster.log import snapshot_install
from rucket.database.peers import Peers
from rucket.jobs.keys import key_rotation
from rucket.jobs.lifecycle import lifecycle_holds
from rucket.jobs.reclaiming.garbage import GarbageCollector
from rucket.jobs.regions import expiry
from rucket.jobs.regions.comparison import RegionComparison
from rucket.jobs.regions.queue import ChangeQueue
from rucket.jobs.regions.replication import RegionStream
from rucket.jobs.runner import StepResult
from rucket.model.messages.region_messages import BatchResponse, Result, SentVersion
from rucket.model.watermark import Watermark
from rucket.net.cluster import link_client
from rucket.service.admin import master_keys
from rucket.service.commits import committed, new_commit_id
from rucket.service.data.open_readers import OpenReaders
from rucket.service.data.upload_memory import TransferMemory
from rucket.service.geo.comparison import notes as comparison_notes
from rucket.service.geo.comparison.horizon import HorizonCheck
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.watermarks import replicated_from_region
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.geo.recovery import key_histories, old_state
from rucket.service.geo.recovery.catch_up import CatchUp, Confirmation
from rucket.service.geo.sending import outgoing, piece_sending, send_order
from rucket.service.identity import iam, user_administration, users
from rucket.state.commands import MergeBucket, PutUser
from rucket.state.grants import ordering
from rucket.state.keys.master_keys import KeyState
from rucket.state.rules import user_commands, version_merging
from rucket.state.versions import null_versions
from rucket.store.checkpoints import metadata_space, retention
from rucket.store.checkpoints.metadata_space import MetadataSpace
from rucket.store.reserve import Reserve
from rucket.store.space_budget import Purpose
from rucket.store.wal.reader import log_bytes_after
from rucket.wire.internode import link_server, region_server
from tests.simulation.cluster.claims import FalseClaimError
from tests.simulation.final_checks import RowsDisagreeError
from tests.simulation.product.conflicts import revocations
from tests.simulation.product.conflicts import run as conflicts
from tests.simulation.product.conflicts.agreement import RegionsDisagreeError, WriteLostError
from tests.simulation.product.conflicts.witness import PositionAheadError
from tests.simulation.product.features.access import RevocationUndoneError
from tests.simulation.product.features.emptying import StoreStaysFullError
from tests.simulation.product.features.idling import IdlenessError
from tests.simulation.product.features.liveness import ExpirationStalledError, SpaceNotReturnedError
from tests.simulation.product.features.model import (
    BucketRevivedError,
    ResurrectionError,
    VersionLostError,
)
from tests.simulation.product.features.rotation import LockedOutError
from tests.simulation.product.features.scenarios import run_scenario
from tests.simulation.product.features.slow_reads import SlowReadError
from tests.simulation.product.transfers import run as transfers
from tests.simulation.product.world.deployment import ProductFailedError, StuckError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence


class PlantedBug(NamedTuple):
    """A bug, and how the simulator must report it.

    Attributes:
        plant: takes `monkeypatch.setattr`.
        message: a part of the error's message.
        run: runs a seed of the workload or scenario that must find the bug.
        seeds: the seeds to try.
    """

    plant: Callable
    error: type[BaseException]
    message: str = ""
    run: Callable | None = None
    seeds: Sequence[int] = range(12)

    def is_found(self, seed):
        """Whether a seed reports this bug, which must have been planted."""
        try:
            self.run(seed)
        except ProductFailedError as failure:
            return isinstance(failure.error, self.error) and self.message in str(failure.error)
        return False


def _count_idle_time_against_reads(patch):
    raise_watermark, raised_s = OpenReaders.raise_watermark, {}

    def raise_early(readers, applied_hlc, now_s, stalled_s):
        epoch = readers._current
        watermark_hlc = raise_watermark(readers, applied_hlc, now_s, stalled_s)
        epoch.closed_s, raised_s[readers] = raised_s.get(readers, now_s), now_s
        return watermark_hlc

    patch(OpenReaders, "raise_watermark", raise_early)


def _hold_all_garbage_for_reads(patch):
    raise_watermark = OpenReaders.raise_watermark

    def raise_to_oldest(*arguments):
        return Watermark.at(raise_watermark(*arguments).oldest_hlc)

    patch(OpenReaders, "raise_watermark", raise_to_oldest)


def _ignore_the_pins_of_peers(patch):
    request = _ReportedWatermark.request
    patch(_ReportedWatermark, "request", lambda *each: request(*each)._replace(pinned=()))


def _trust_a_single_scan(patch):
    retired, state_of = set(), master_keys._state_on_this_node

    async def finish(_, previous):
        retired.update(previous)
        return StepResult(math.inf)

    def state(context, snapshot, key_id):
        return KeyState.UNUSED if key_id in retired else state_of(context, snapshot, key_id)

    patch(key_rotation._RotationPasses, "_start_next_pass", finish)
    patch(master_keys, "_state_on_this_node", state)


def _take_unreadable_for_deleted(patch):
    for module in (outgoing, piece_sending):
        patch(module, "current_content", lambda *_: None)


def _checkpoint_like_a_client(patch):
    """Checkpoints need two reserves, and a log that exceeds the largest size of the index."""
    index_bytes = 0

    def is_due(space, usage, _applied, log_bytes_min):
        nonlocal index_bytes
        index_bytes = max(index_bytes, usage.rows_bytes)
        position = usage.checkpoints[-1].position if usage.checkpoints else 0
        return log_bytes_after(space.disk, space.log, position) >= max(log_bytes_min, index_bytes)

    patch(MetadataSpace, "is_checkpoint_due", is_due)
    patch(MetadataSpace, "keeps_fallback", lambda *_: True)
    patch(metadata_space, "_checkpoint_bytes", lambda _: 0)
    patch(retention, "Purpose", SimpleNamespace(FREEING=Purpose.DATA))
    patch(Reserve, "is_used_up", lambda _: False)


def _discard_the_installed_checkpoint(patch):
    patch(snapshot_install, "checkpoint_path", lambda directory, _: f"{directory}/discarded")
    patch(MetadataSpace, "log_start", lambda *_: 1)


def _assume_complete_state(patch):
    async def confirm(*_):
        return Confirmation()

    patch(CatchUp, "confirm", confirm)


def _overlook_undecided_versions(patch):
    patch(old_state, "undecided_keys", lambda *_: set())
    patch(key_histories, "undecided_keys", lambda *_: set())
    patch(lifecycle_holds, "name_of", lambda _: "")  # The peer's current version is ignored too.


def _never_compare(patch):
    async def step(_):
        return StepResult(math.inf)

    patch(RegionComparison, "step", step)


def _revive_the_bucket_first(patch):
    apply_change = IncomingChanges._apply_change

    async def revive_and_apply(self, batch, change):
        if isinstance(change, SentVersion):
            state = batch.buckets[change.bucket]
            await self._commit(MergeBucket(self._new_id(), state, is_needed=True))
        return await apply_change(self, batch, change)

    patch(IncomingChanges, "_apply_change", revive_and_apply)
    patch(piece_sending, "_is_bucket_deleted", lambda *_: False)
    patch(send_order._Earlier, "add", lambda *_: None)  # The deletions overtake the transfer.


def _admit_every_sender(patch):
    patch(region_server, "accept_sender", lambda *_, **__: None)


def _ignore_the_horizon(patch):
    patch(HorizonCheck, "is_old", lambda *_: False)
    patch(HorizonCheck, "is_revival", lambda *_: False)


async def _do_nothing(*_):
    return 0


def _never_collect_garbage(patch):
    patch(GarbageCollector, "step", _do_nothing)


def _keep_deleted_keys(patch):
    patch(user_administration, "delete_access_key", _do_nothing)


def _keep_new_keys_pending(patch):
    patch(ordering, "FURTHER_KEYS_VERSION", math.inf)
    patch(users, "current_rows", lambda snapshot: snapshot)


def _never_confirm_after_an_outage(patch):
    def request_confirmations(peers):
        peers.unaware_of = lambda _: sorted(peers.nodes)

    patch(Peers, "request_confirmations", request_confirmations)


def forget_uploads(patch):
    """Large versions in transit count as arrived. Few seeds find this bug, so it has a story."""
    patch(ChangeQueue, "resume_mark", lambda _, position: position)


def ignore_tombstones(patch):
    """Merges versions that were deleted. Few seeds find this bug, so it has a story."""
    patch(version_merging, "find_tombstone", lambda *_: None)


def _skip_the_trimmed_log(patch):
    async def continue_from_here(stream, _reason):
        stream._connection.position = await stream._tasks.run_blocking(stream._applied)

    patch(RegionStream, "_start_full_sync", continue_from_here)


def _accept_changes_from_the_future(patch):
    class Yielding(IncomingChanges):
        async def apply(self, batch):
            results = (await super().apply(batch)).results
            return BatchResponse(
                tuple(Result.TAKEN if it is Result.AHEAD else it for it in results)
            )

    patch(region_server, "IncomingChanges", Yielding)


def _purge_early(patch):
    """Purges tombstones without waiting for incoming streams, a comparison or any guard."""

    def sent_from_here(snapshot, others):
        sent = replicated_from_region(snapshot, others)
        return min(sent.values()) if len(sent) == len(others) else 0

    patch(expiry, "replicated_by_all", sent_from_here)
    patch(comparison_notes, "confirmed_by_all", sent_from_here)
    patch(expiry, "_permitted", lambda _guard, rows, _holds: tuple(rows))


def _merge_whole_users(patch):
    """Stores and merges users by the rules of cluster version 3: the last whole record wins."""

    async def commit_whole_user(context, _before, after, *_):
        committed(await context.commits.commit(PutUser(new_commit_id(context), after)))
        return True

    patch(user_commands, "supports_entities", lambda _: False)
    for module in (iam, user_administration):
        patch(module, "commit_user_change", commit_whole_user)


def _trust_the_placement(patch):
    add = Gathering.add

    def add_by_position(gathering, name, number, data):
        add(gathering, name, gathering._nodes.positions.get(name, number), data)

    patch(Gathering, "add", add_by_position)


def _returning(name, *owners, value=None):
    """Replaces a function of each owner with a function that only returns a value."""
    return lambda patch: [patch(owner, name, lambda *_: value) for owner in owners]


def _in_conflicts(plant, error, likely_seed=0):
    return PlantedBug(plant, error, run=conflicts.run_seed, seeds=(likely_seed, *range(40)))


def _in_transfers(plant, message):
    return PlantedBug(plant, AssertionError, message, transfers.run_seed, range(100))


_SKIPPED_VERSION = PlantedBug(_take_unreadable_for_deleted, FalseClaimError, "no lag")
_EXPIRED_LIVE_VERSION = PlantedBug(_overlook_undecided_versions, VersionLostError, "recovered")
_REMOVED_MARKER = PlantedBug(_assume_complete_state, ResurrectionError, "brings back")

_BY_SCENARIO = {
    "idle_server": PlantedBug(_count_idle_time_against_reads, IdlenessError, "a blob was removed"),
    "slow_read_on_a_server": PlantedBug(_hold_all_garbage_for_reads, StuckError, "unrelated"),
    "slow_reads_in_a_cluster": PlantedBug(_ignore_the_pins_of_peers, SlowReadError, "removed"),
    "renames_during_key_rotation": PlantedBug(_trust_a_single_scan, FalseClaimError, "key unused"),
    "transition_during_backlog": _SKIPPED_VERSION,
    "unmounted_device_during_backlog": _SKIPPED_VERSION,
    "replacement_after_log_truncation": PlantedBug(
        _discard_the_installed_checkpoint, StuckError, "node replacement"
    ),
    "rule_removed_while_home_is_down": PlantedBug(
        _assume_complete_state, VersionLostError, "without a request or a rule"
    ),
    "overwrite_while_home_is_down": PlantedBug(_assume_complete_state, VersionLostError, "not due"),
    "marker_rule_during_backfill": _REMOVED_MARKER,
    "marker_rule_during_restore": _REMOVED_MARKER,
    "loss_of_a_partly_replicated_region": PlantedBug(_never_compare, RegionsDisagreeError, "has"),
    "bucket_deletion_during_transfer": PlantedBug(
        _revive_the_bucket_first, BucketRevivedError, "has returned"
    ),
    "removed_region_is_erased": PlantedBug(_admit_every_sender, VersionLostError, "without a"),
    "old_backup_returns": PlantedBug(_ignore_the_horizon, BucketRevivedError, "has returned"),
    "snapshot_from_before_a_recovery": _EXPIRED_LIVE_VERSION,
    "backup_from_before_a_recovery": _EXPIRED_LIVE_VERSION,
    "other_region_is_full": PlantedBug(_never_collect_garbage, SpaceNotReturnedError, "keeps"),
    "full_metadata_disk_is_emptied": PlantedBug(
        _checkpoint_like_a_client, StoreStaysFullError, "has no objects"
    ),
    "old_snapshot_returns": PlantedBug(_keep_deleted_keys, RevocationUndoneError, "delete-key"),
    "key_rotation_before_a_failover": PlantedBug(_keep_new_keys_pending, LockedOutError, "refuses"),
    "expiration_after_a_database_restart": PlantedBug(
        _never_confirm_after_an_outage, ExpirationStalledError, "does not expire"
    ),
}
"""The bug that each scenario of the workload `features` must find."""

PLANTED_BUGS = {
    **{name: bug._replace(run=partial(run_scenario, name)) for name, bug in _BY_SCENARIO.items()},
    "the trimmed log is skipped": _in_conflicts(_skip_the_trimmed_log, PositionAheadError),
    "a full sync compares nothing": _in_conflicts(
        _returning("next", FullSync, value=([], None)), PositionAheadError
    ),
    "changes from the future count as applied": _in_conflicts(
        _accept_changes_from_the_future, PositionAheadError, 15
    ),
    "tombstones are purged once they are sent": _in_conflicts(_purge_early, PositionAheadError, 26),
    "the last writer has always seen everything": _in_conflicts(
        _returning("had_seen", version_merging, null_versions, value=True), WriteLostError
    ),
    "merged versions have no references": _in_conflicts(
        _returning("acquire", version_merging), RowsDisagreeError, 1
    ),
    "a user is merged as one record": _in_conflicts(
        _merge_whole_users, revocations.RevocationUndoneError
    ),
    "a node's position is its fragment number": _in_transfers(_trust_the_placement, "wrong bytes"),
    "checksums are ignored": _in_transfers(
        _returning("crc32c", link_client, link_server, value=0), "wrong bytes"
    ),
    "buffers are not released": _in_transfers(
        _returning("release", TransferMemory), "not released"
    ),
}
