"""Applies `RewrapDataKey`, which changes only how a data key is wrapped.

The object's version ID and Last-Modified stay the same, so the change is invisible to clients.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import VersionName
from rucket.ports.index import Table
from rucket.state.object_versions import find_version, replace_metadata
from rucket.state.outcomes import Committed, Conflicted, Outcome
from rucket.state.rows import UPLOAD, find_upload, upload_row_key

if TYPE_CHECKING:
    from rucket.ports.index import Transaction
    from rucket.state.commands import RewrapDataKey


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
    if upload is None or upload.template.encryption != command.expected:
        return Conflicted()
    template = msgspec.structs.replace(upload.template, encryption=command.record)
    row_key = upload_row_key(command.bucket_id, command.key, command.upload_id)
    transaction.put(
        Table.UPLOADS, row_key, UPLOAD.encode(msgspec.structs.replace(upload, template=template))
    )
    return Committed(hlc)
