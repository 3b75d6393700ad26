"""The routes of Rucket's own operations, by method and subresource."""

from __future__ import annotations

from typing import Final

from rucket.wire.s3.extensions.conflicts import get_conflict
from rucket.wire.s3.extensions.imports import operations as imports
from rucket.wire.s3.extensions.object_metadata import get_metadata, put_metadata, revert_object
from rucket.wire.s3.extensions.prefixes import empty_prefix, get_prefix_usage
from rucket.wire.s3.extensions.restores import restore_prefix
from rucket.wire.s3.extensions.share_links import (
    create_share_link,
    list_share_links,
    withdraw_share_link,
)
from rucket.wire.s3.extensions.transfers import preview_transfer, transfer_object
from rucket.wire.s3.protocol.operation import Route

SERVICE_EXTENSIONS: Final = {
    ("GET", "x-rucket-share"): Route("ListShareLinks", list_share_links),
    ("DELETE", "x-rucket-share"): Route("WithdrawShareLink", withdraw_share_link),
}
BUCKET_EXTENSIONS: Final = {
    ("GET", "x-rucket-import"): Route("GetImport", imports.get_import),
    ("POST", "x-rucket-import"): Route("ControlImport", imports.post_import),
    ("GET", "x-rucket-import-versions"): Route("ListImportVersions", imports.list_import_versions),
    ("POST", "x-rucket-import-changes"): Route("ImportChanges", imports.import_changes),
    ("GET", "x-rucket-usage"): Route("GetPrefixUsage", get_prefix_usage),
    ("GET", "x-rucket-restore"): Route("PreviewPrefixRestore", restore_prefix),
    ("POST", "x-rucket-restore"): Route("RestorePrefix", restore_prefix),
    ("POST", "x-rucket-empty"): Route("EmptyPrefix", empty_prefix),
}
OBJECT_EXTENSIONS: Final = {
    ("POST", "x-rucket-import-upload"): Route("CreateImportUpload", imports.create_import_upload),
    ("GET", "x-rucket-conflict"): Route("GetConflict", get_conflict),
    ("GET", "x-rucket-metadata"): Route("GetObjectMetadata", get_metadata),
    ("PUT", "x-rucket-metadata"): Route("PutObjectMetadata", put_metadata),
    ("GET", "x-rucket-clone"): Route("PreviewCloneObject", preview_transfer),
    ("GET", "x-rucket-move"): Route("PreviewMoveObject", preview_transfer),
    ("POST", "x-rucket-clone"): Route("CloneObject", transfer_object),
    ("POST", "x-rucket-move"): Route("MoveObject", transfer_object),
    ("POST", "x-rucket-revert"): Route("RevertObject", revert_object),
    ("POST", "x-rucket-share"): Route("CreateShareLink", create_share_link),
}
