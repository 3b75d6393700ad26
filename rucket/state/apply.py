"""The state machine, which applies commands to the index according to S3's rules.

Applying a command is deterministic. The result depends only on the command, its position and
timestamp in the log, and the existing rows. It never depends on a clock, the configuration,
randomness or set ordering. Nodes that apply the same log have byte-identical rows, and a replay
after a crash produces the same outcomes.

Every command that can be decoded has an outcome. A client error or a concurrent change produces
`Rejected` or `Conflicted`, not an exception. An exception indicates a bug or a corrupt row, and
stops the node.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.ports.index import Table
from rucket.state import set_aside
from rucket.state.access.authorization_epoch import WATCHED_TABLES, advance_epoch
from rucket.state.batched_rows import BatchedRows
from rucket.state.commands import (
    AbandonBlobs,
    AbortMultipartUpload,
    Audited,
    BindGrants,
    ChangeClusterNode,
    ChangeImport,
    ChangeImportedVersion,
    ChangeObject,
    ClearLeftovers,
    Command,
    CompleteMultipartUpload,
    ConvertUsers,
    CountMasterKeyUsage,
    CreateBucket,
    CreateIamUser,
    CreateMultipartUpload,
    DeclareMasterKeys,
    DeclarePlacement,
    DeleteAccessKey,
    DeleteBucket,
    DeleteIamUser,
    DeleteObject,
    DeleteUser,
    EndStream,
    Envelope,
    ForgetCluster,
    ForgetGarbage,
    ForgetHistory,
    GiveBucket,
    JoinRegions,
    MergeAccessKey,
    MergeBucket,
    MergeEntities,
    MergeRemoval,
    MergeUser,
    MergeVersion,
    MoveContent,
    MoveExtent,
    NoteStream,
    PauseMoving,
    PutAccessKey,
    PutBucketConfiguration,
    PutBucketVersioning,
    PutEntities,
    PutObject,
    PutPart,
    PutUser,
    RaiseClusterVersion,
    RenameObject,
    ResealSecrets,
    RewrapConflict,
    RewrapDataKey,
    SetEventsAside,
    UpdateSetAsideEvents,
    decode_envelope,
    enclosed_command,
)
from rucket.state.delivery.audit_outbox import store_record
from rucket.state.delivery.notification_streams import activate_stored_rules, save_replaced_rules
from rucket.state.entity_kinds import KINDS
from rucket.state.grants.ordering import reports_progress, update_pending_grants
from rucket.state.keys.master_key_usage import count_changes, counted_tables
from rucket.state.outcomes import Committed, noop_row
from rucket.state.regions.removals import record_removal
from rucket.state.rows import put_applied_position
from rucket.state.rules import (
    bucket_merging,
    bucket_revival,
    bucket_rules,
    cluster_rules,
    encryption_rules,
    entity_rules,
    extent_rules,
    grant_binding,
    iam_user_commands,
    import_rules,
    multipart_rules,
    object_rules,
    resealing,
    stream_rules,
    user_commands,
    user_conversion,
    version_merging,
)
from rucket.state.rules.abandoned_blobs import abandon_blobs, late_commit_refusal
from rucket.state.versions import tombstones
from rucket.state.versions.blind_deletions import may_delete_blindly
from rucket.state.versions.deferred_deletions import REMOVAL_LIMITS, Removal
from rucket.state.versions.home_leases import lease_refusal

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.index import Transaction
    from rucket.ports.log import LogEntry
    from rucket.state.outcomes import Outcome, RecentOutcomes


def apply_entries(
    entries: Sequence[LogEntry], transaction: Transaction, recent: RecentOutcomes
) -> list[tuple[bytes, Outcome]]:
    """Applies committed entries in order and records the applied position.

    Returns:
        The commit ID and outcome of each entry.

    Raises:
        UnknownFormatError: A command was written by a newer version of Rucket.
        CorruptionError: A row is corrupt.
    """
    outcomes: list[tuple[bytes, Outcome]] = []
    rows = BatchedRows(transaction, WATCHED_TABLES)
    rows.counted = counted_tables(rows)
    for entry in entries:
        decoded = decode_envelope(entry.payload)
        command = enclosed_command(decoded) if isinstance(decoded, Envelope) else decoded
        outcome = recent.get(command.commit_id)
        is_noop = outcome is not None
        if outcome is None:
            removal = Removal(entry.hlc, rows, REMOVAL_LIMITS[entry.payload[0]])
            outcome = (
                late_commit_refusal(command, rows)
                or encryption_rules.key_refusal(command, rows)
                or lease_refusal(command, entry.hlc, rows)
            )
            if outcome is None:
                outcome = apply_command(command, entry.hlc, rows, removal)
            if rows.replaced_rows:
                count_changes(rows, rows.replaced_rows)
                rows.replaced_rows.clear()
            if isinstance(command, DeclareMasterKeys):
                rows.counted = counted_tables(rows)
            if rows.watched_writes or reports_progress(command):
                _update_derived_rows(command, entry, rows)
            recent.record(rows, entry.sequence_number, command.commit_id, outcome)
            is_noop = not took_effect(command, outcome)
            if not is_noop or (
                isinstance(outcome, Committed) and may_delete_blindly(rows, command)
            ):
                record_removal(command, entry.hlc, rows)
            if isinstance(decoded, Audited) and not is_noop:
                store_record(decoded, entry.hlc, rows)
            if isinstance(command, RaiseClusterVersion) and not is_noop:
                activate_stored_rules(rows, entry)
        if is_noop:
            rows.put(Table.OUTCOMES, *noop_row(entry.sequence_number))
        recent.advance(rows, entry.sequence_number)
        outcomes.append((command.commit_id, outcome))
    if entries:
        put_applied_position(rows, entries[-1].sequence_number, entries[-1].hlc)
    rows.flush()
    return outcomes


def _update_derived_rows(command: Command, entry: LogEntry, rows: BatchedRows) -> None:
    """Updates the rows that depend on what a command has written to the watched tables."""
    # These commands change only the form of a row, so they must not override its earlier state.
    if not isinstance(command, (ResealSecrets, BindGrants)):
        update_pending_grants(command, entry.hlc, dict(rows.replaced_watched), rows)
    advance_epoch(rows, rows.watched_writes, entry.hlc, KINDS)
    rows.watched_writes.clear()
    rows.replaced_watched.clear()
    if rows.replaced_buckets:
        save_replaced_rules(rows, rows.replaced_buckets, entry)
        rows.replaced_buckets.clear()


def took_effect(command: Command, outcome: Outcome) -> bool:
    """Returns whether a command created, changed or removed anything, judging by its result."""
    if not isinstance(outcome, Committed):
        return False
    match command:
        case CreateBucket() | ChangeImport():
            return not outcome.existed
        case DeleteObject():
            return outcome.existed
        case CompleteMultipartUpload():
            return outcome.version_id == command.commit_id
        case ClearLeftovers():
            return outcome.existed
        case MergeVersion() | MergeRemoval() | MergeBucket() | MergeUser() | MergeAccessKey():
            return not outcome.existed
        case RaiseClusterVersion() | MergeEntities() | ConvertUsers():
            return not outcome.existed
        case _:
            return True


def apply_command(
    command: Command, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Applies a command at the given timestamp.

    The `Removal` object releases the rows and blobs that the command deletes.
    """
    match command:
        case PutObject():
            return object_rules.put_object(command, hlc, transaction, removal)
        case DeleteObject():
            return object_rules.delete_object(command, hlc, transaction, removal)
        case PutPart():
            return multipart_rules.put_part(command, hlc, transaction, removal)
        case CreateMultipartUpload():
            return multipart_rules.create_upload(command, hlc, transaction)
        case CompleteMultipartUpload():
            return multipart_rules.complete_upload(command, hlc, transaction, removal)
        case AbortMultipartUpload():
            return multipart_rules.abort_upload(command, hlc, transaction, removal)
        case CreateBucket():
            return bucket_merging.create_bucket(command, hlc, transaction)
        case DeleteBucket():
            return bucket_merging.delete_bucket(command, hlc, transaction, removal)
        case PutBucketConfiguration():
            return bucket_merging.put_configuration(command, hlc, transaction)
        case GiveBucket():
            return bucket_rules.transfer_bucket(command, hlc, transaction)
        case PutBucketVersioning():
            return bucket_rules.put_versioning(command, hlc, transaction)
        case ChangeObject():
            return object_rules.change_object(command, hlc, transaction)
        case RenameObject():
            return object_rules.rename_object(command, hlc, transaction, removal)
        case MoveContent():
            return object_rules.move_content(command, hlc, transaction, removal)
        case MoveExtent():
            return extent_rules.move_extent(command, hlc, transaction, removal)
        case PutUser():
            return user_commands.put_user(command, hlc, transaction)
        case DeleteUser():
            return user_commands.delete_user(command, hlc, transaction)
        case CreateIamUser():
            return iam_user_commands.create_iam_user(command, hlc, transaction)
        case DeleteIamUser():
            return iam_user_commands.delete_iam_user(command, hlc, transaction)
        case PutAccessKey():
            return user_commands.put_access_key(command, hlc, transaction)
        case DeleteAccessKey():
            return user_commands.delete_access_key(command, hlc, transaction)
        case ForgetGarbage():
            return object_rules.forget_garbage(command, hlc, transaction)
        case AbandonBlobs():
            return abandon_blobs(command, hlc, transaction)
        case RewrapDataKey():
            return encryption_rules.rewrap_data_key(command, hlc, transaction)
        case RewrapConflict():
            return encryption_rules.rewrap_conflict(command, hlc, transaction)
        case ResealSecrets():
            return resealing.reseal_secrets(command, hlc, transaction)
        case DeclareMasterKeys():
            return encryption_rules.declare_master_keys(command, hlc, transaction)
        case CountMasterKeyUsage():
            return encryption_rules.count_key_usage(command, hlc, transaction)
        case ChangeClusterNode():
            return cluster_rules.change_node(command, hlc, transaction)
        case PauseMoving():
            return cluster_rules.pause_rebalancing(command, hlc, transaction)
        case RaiseClusterVersion():
            return user_conversion.raise_version_and_convert(command, hlc, transaction)
        case ConvertUsers():
            return user_conversion.convert_users(hlc, transaction)
        case BindGrants():
            return grant_binding.bind_grants(command, hlc, transaction)
        case PutEntities():
            return entity_rules.put_entities(command, hlc, transaction)
        case MergeEntities():
            return entity_rules.merge_entities(command, hlc, transaction)
        case DeclarePlacement():
            return cluster_rules.declare_placement(command, hlc, transaction)
        case ForgetCluster():
            return cluster_rules.forget_cluster(hlc, transaction)
        case ChangeImport():
            return import_rules.change_import(command, hlc, transaction)
        case ChangeImportedVersion():
            return import_rules.change_version(command, hlc, transaction, removal)
        case MergeVersion() if command.imported is not None:
            return import_rules.import_version(command, hlc, transaction, removal)
        case MergeVersion() if command.bucket is not None:
            return bucket_revival.merge_with_bucket(command, hlc, transaction, removal)
        case MergeVersion():
            return version_merging.merge_version(command, hlc, transaction, removal)
        case MergeRemoval():
            return version_merging.merge_removal(command, hlc, transaction, removal)
        case MergeBucket():
            return bucket_merging.merge_bucket(command, hlc, transaction, removal)
        case MergeUser():
            return user_commands.merge_user(command, hlc, transaction)
        case MergeAccessKey():
            return user_commands.merge_access_key(command, hlc, transaction)
        case JoinRegions():
            return bucket_merging.join_regions(command, hlc, transaction)
        case ForgetHistory():
            return tombstones.forget_history(command, hlc, transaction, removal)
        case NoteStream():
            return stream_rules.update_stream(command, hlc, transaction)
        case SetEventsAside():
            return set_aside.add_events(command, hlc, transaction)
        case UpdateSetAsideEvents():
            return set_aside.update_events(command, hlc, transaction)
        case EndStream():
            return stream_rules.end_stream(command, hlc, transaction)
        case ClearLeftovers():
            return Committed(hlc, existed=removal.process_deferred())
