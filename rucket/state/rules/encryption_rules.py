"""Applies the commands that manage master keys, and rejects rows under a key that is not accepted.

Rewrapping changes neither an object's version ID nor its Last-Modified, so clients do not see it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import ServiceUnavailable
from rucket.model.feature_versions import SHARED_SETTINGS_VERSION
from rucket.model.records import VersionName
from rucket.ports.index import Table
from rucket.state.access.authorization_epoch import SHARED_SETTINGS
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import (
    CompleteMultipartUpload,
    CreateMultipartUpload,
    MergeVersion,
    PutObject,
    RewrapConflict,
    RewrapDataKey,
)
from rucket.state.keys.master_key_usage import (
    KeyUsage,
    count_next_rows,
    counted_tables,
    key_usage,
    master_key_of,
    put_key_usage,
)
from rucket.state.keys.master_keys import DECLARED_KEYS, MASTER_KEYS, accepts_key, after_declaration
from rucket.state.keys.shared_settings import STORED_SETTINGS, settings_after, shared_settings
from rucket.state.outcomes import Committed, Conflicted, Outcome, Rejected
from rucket.state.replay_versions import MASTER_KEYS_VERSION
from rucket.state.rows import CONFLICT, UPLOAD, find_upload, upload_row_key
from rucket.state.rules.version_merging import MergeNeed, merge_need_of
from rucket.state.versions.object_versions import find_version, replace_metadata

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import Command, CountMasterKeyUsage, DeclareMasterKeys

INACTIVE_KEY: Final = Rejected(
    ServiceUnavailable.code, "The master key is not active on all nodes. Please try again."
)


def encryption_record_of(command: Command) -> bytes | None:
    """Returns the encryption record that a command would store, if any."""
    match command:
        case PutObject() | CompleteMultipartUpload() | MergeVersion():
            return command.metadata.encryption
        case CreateMultipartUpload():
            return command.upload.template.encryption
        case RewrapDataKey() | RewrapConflict():
            return command.record
        case _:
            return None


def key_refusal(command: Command, snapshot: Snapshot) -> Rejected | None:
    """Returns `INACTIVE_KEY` if a command would use a key that is retired or not yet active."""
    key_id = master_key_of(encryption_record_of(command))
    if key_id is None or accepts_key(snapshot, key_id):
        return None
    if isinstance(command, MergeVersion) and command.imported is None:
        location = command.bucket_id, command.bucket_name, command.key
        if merge_need_of(snapshot, location, command.metadata) is not MergeNeed.ALL:
            return None  # The command's encryption record will not be stored.
    return INACTIVE_KEY


def declare_master_keys(command: DeclareMasterKeys, hlc: int, transaction: Transaction) -> Outcome:
    """Records a node's keys and settings, and activates those on which the nodes agree."""
    if cluster_version(transaction) < MASTER_KEYS_VERSION:
        return Conflicted()
    keys = after_declaration(transaction, command)
    transaction.put(Table.META, MASTER_KEYS, DECLARED_KEYS.encode(keys))
    if command.key_ids and not counted_tables(transaction):
        put_key_usage(transaction, KeyUsage())
    if cluster_version(transaction) >= SHARED_SETTINGS_VERSION:
        settings = settings_after(transaction, command, hlc)
        if settings != shared_settings(transaction):  # A write advances the authorization epoch.
            transaction.put(Table.META, SHARED_SETTINGS, STORED_SETTINGS.encode(settings))
    return Committed(hlc)


def count_key_usage(command: CountMasterKeyUsage, hlc: int, transaction: Transaction) -> Outcome:
    """Counts the next batch of rows, or discards a finished count."""
    usage = key_usage(transaction)
    if not counted_tables(transaction) or usage.uncounted_from != command.position:
        return Conflicted()
    if command.position is None:
        put_key_usage(transaction, KeyUsage())
    else:
        put_key_usage(transaction, count_next_rows(transaction, usage, command.row_count))
    return Committed(hlc)


def rewrap_conflict(command: RewrapConflict, hlc: int, transaction: Transaction) -> Outcome:
    """Replaces the encryption record of a conflict if it still has the expected value."""
    value = transaction.get(Table.CONFLICTS, command.row_key)
    conflict = None if value is None else CONFLICT.decode(value)
    if conflict is None or conflict.metadata.encryption != command.expected:
        return Conflicted()
    metadata = msgspec.structs.replace(conflict.metadata, encryption=command.record)
    rewrapped = msgspec.structs.replace(conflict, metadata=metadata)
    transaction.put(Table.CONFLICTS, command.row_key, CONFLICT.encode(rewrapped))
    return Committed(hlc)


def rewrap_data_key(command: RewrapDataKey, hlc: int, transaction: Transaction) -> Outcome:
    """Replaces the encryption record of a version or upload if it still has the expected value."""
    if command.upload_id:
        return _rewrap_upload(command, hlc, transaction)
    wanted = VersionName(command.hlc, command.version_id) if command.hlc else None
    found = find_version(transaction, command.bucket_id, command.key, wanted)
    if (
        found is None
        or found[0].version_id != command.version_id
        or found[0].encryption != command.expected
    ):
        return Conflicted()
    metadata, content = found
    rewrapped = msgspec.structs.replace(metadata, encryption=command.record)
    replace_metadata(transaction, command.bucket_id, command.key, rewrapped, content)
    return Committed(hlc, version_id=metadata.version_id, etag=metadata.etag)


def _rewrap_upload(command: RewrapDataKey, hlc: int, transaction: Transaction) -> Outcome:
    upload = find_upload(transaction, command.bucket_id, command.key, command.upload_id)
    if upload is None or (upload.template.encryption or b"") != command.expected:
        return Conflicted()
    template = msgspec.structs.replace(upload.template, encryption=command.record)
    row_key = upload_row_key(command.bucket_id, command.key, command.upload_id)
    transaction.put(
        Table.UPLOADS, row_key, UPLOAD.encode(msgspec.structs.replace(upload, template=template))
    )
    return Committed(hlc)
