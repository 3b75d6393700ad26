"""Deletes all object versions and unfinished uploads, so that a bucket can be deleted."""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import unquote_plus

from botocore.exceptions import ClientError

from rucket_platform.clients.listings import pages_of
from rucket_platform.clients.retries import Cause, cause_of, status_of
from rucket_platform.errors import ResourceRefused

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from mypy_boto3_s3.client import S3Client
    from mypy_boto3_s3.type_defs import (
        DeleteTypeDef,
        ErrorTypeDef,
        ObjectIdentifierTypeDef,
    )

# XML 1.0 cannot represent these characters, and DeleteObjects sends its keys as XML.
_INVALID_XML_CHARACTER = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


class _DeleteFailure(NamedTuple):
    """A version that could not be deleted, and the server's error."""

    version: Any
    reason: str


def empty_bucket(client: S3Client, bucket: str, prefix: str = "") -> None:
    """Delete a bucket's contents under `prefix`, bypassing governance retention if necessary.

    Raises:
        ResourceRefused: A version could not be deleted. The message names the key and says what
            protects it.
        ClientError: The server refused some other request, such as a listing.
    """
    failures = _delete_pages(client, bucket, prefix, _version_pages(client, bucket, prefix))
    try:
        _abort_uploads(client, bucket, _scope(prefix))
    except ClientError as error:
        if cause_of(error) is not Cause.NOT_SUPPORTED:
            raise
    _require_success(client, bucket, failures)


def delete_current_objects(client: S3Client, bucket: str, prefix: str = "") -> None:
    """Like `empty_bucket`, but without listing versions and uploads, which a key may not do."""
    pages = _object_pages(client, bucket, prefix)
    _require_success(client, bucket, _delete_pages(client, bucket, prefix, pages))


def remaining_object(client: S3Client, bucket: str, prefix: str) -> str | None:
    """Return the key of any current object under `prefix`, or None if there is no such object."""
    return _first_key(_object_pages(client, bucket, prefix), prefix)


def remaining_entry(client: S3Client, bucket: str, prefix: str) -> str | None:
    """Like `remaining_object`, for versions, delete markers and unfinished uploads."""
    if (key := _first_key(_version_pages(client, bucket, prefix), prefix)) is not None:
        return key
    try:
        return next((key for key, _ in _uploads(client, bucket, _scope(prefix))), None)
    except ClientError as error:
        if cause_of(error) is not Cause.NOT_SUPPORTED:
            raise
    return None


def _first_key(pages: Iterable[list[ObjectIdentifierTypeDef]], prefix: str) -> str | None:
    keys = (entry["Key"] for page in pages for entry in page)
    return next((key for key in keys if key.startswith(prefix)), None)


def _delete_pages(
    client: S3Client, bucket: str, prefix: str, pages: Iterable[list[ObjectIdentifierTypeDef]]
) -> list[_DeleteFailure]:
    failures: list[_DeleteFailure] = []
    for listed in pages:
        # A server that ignores the prefix must not cause the deletion of other objects.
        page = [entry for entry in listed if entry["Key"].startswith(prefix)]
        batch = [entry for entry in page if _INVALID_XML_CHARACTER.search(entry["Key"]) is None]
        try:
            failures += _delete_batch(client, bucket, batch) if batch else []
        except ClientError as error:
            # Some stores lack DeleteObjects, or reject the checksum that boto3 sends with it.
            if not _lacks_operation(error):
                raise
            batch = []
        for entry in page:
            if entry not in batch:
                failures += _delete_one(client, bucket, entry)
    return failures


def _require_success(client: S3Client, bucket: str, failures: list[_DeleteFailure]) -> None:
    if failures:
        count = f"{len(failures)} version{'s' if len(failures) > 1 else ''}"
        first = failures[0]
        protection = _describe_lock(client, bucket, first.version) or first.reason
        raise ResourceRefused(
            f"bucket {bucket}: cannot delete {count}. The first error was for key "
            f"{first.version['Key']!r}: {protection.rstrip('.')}. Any other versions were deleted."
        )


def _delete_batch(
    client: S3Client, bucket: str, entries: list[ObjectIdentifierTypeDef]
) -> list[_DeleteFailure]:
    delete: DeleteTypeDef = {"Objects": entries, "Quiet": True}
    errors: list[ErrorTypeDef] = client.delete_objects(Bucket=bucket, Delete=delete).get(
        "Errors", []
    )
    # MinIO reports a locked version as InvalidRequest.
    if any(error.get("Code") in ("AccessDenied", "InvalidRequest") for error in errors):
        # Request the bypass only when needed, because it fails for users without that permission.
        errors = client.delete_objects(
            Bucket=bucket, Delete=delete, BypassGovernanceRetention=True
        ).get("Errors", [])
    return [
        _DeleteFailure(error, f"{error.get('Code')}: {error.get('Message')}") for error in errors
    ]


def _delete_one(
    client: S3Client, bucket: str, entry: ObjectIdentifierTypeDef
) -> list[_DeleteFailure]:
    """Like `_delete_batch`, for a key that cannot be deleted in a batch."""
    parameters: Any = {"Bucket": bucket, **entry}
    try:
        try:
            client.delete_object(**parameters)
        except ClientError as error:
            # An error response that contains such a key is invalid XML, so rely on the status code.
            if error.response["ResponseMetadata"]["HTTPStatusCode"] != HTTPStatus.FORBIDDEN:
                raise
            client.delete_object(**parameters, BypassGovernanceRetention=True)
    except ClientError as error:
        detail = error.response.get("Error", {})
        return [_DeleteFailure(entry, f"{detail.get('Code')}: {detail.get('Message')}")]
    return []


def _describe_lock(client: S3Client, bucket: str, version: Any) -> str:
    """Describe the object lock on a version. Returns an empty string if there is no lock."""
    try:
        head = client.head_object(
            Bucket=bucket, Key=version["Key"], VersionId=version.get("VersionId") or "null"
        )
    except ClientError:
        return ""
    if head.get("ObjectLockLegalHoldStatus") == "ON":
        return "the object is under a legal hold, which you must remove first"
    until = head.get("ObjectLockRetainUntilDate")
    mode = head.get("ObjectLockMode", "").lower()
    return f"the object is locked in {mode} mode until {until:%Y-%m-%d}" if mode else ""


def _abort_uploads(client: S3Client, bucket: str, scope: dict[str, str]) -> None:
    for key, upload_id in _uploads(client, bucket, scope):
        client.abort_multipart_upload(Bucket=bucket, Key=key, UploadId=upload_id)


def _uploads(client: S3Client, bucket: str, scope: dict[str, str]) -> Iterator[tuple[str, str]]:
    # SDKs URL-encode and decode keys automatically only in object listings.
    for page in pages_of(
        client, "list_multipart_uploads", Bucket=bucket, EncodingType="url", **scope
    ):
        decode = unquote_plus if page.get("EncodingType") == "url" else str
        for upload in page.get("Uploads", []):
            key = decode(upload["Key"])
            if key.startswith(scope.get("Prefix", "")):
                yield key, upload["UploadId"]


def _version_pages(
    client: S3Client, bucket: str, prefix: str
) -> Iterator[list[ObjectIdentifierTypeDef]]:
    """Yield pages of versions and delete markers, or of objects if the server lacks versioning."""
    try:
        for page in pages_of(client, "list_object_versions", Bucket=bucket, **_scope(prefix)):
            yield [
                {"Key": entry["Key"], "VersionId": entry["VersionId"]}
                if entry.get("VersionId")
                else {"Key": entry["Key"]}
                for entry in (*page.get("Versions", []), *page.get("DeleteMarkers", []))
            ]
    except ClientError as error:
        if not _lacks_operation(error):
            raise
        yield from _object_pages(client, bucket, prefix)


def _object_pages(
    client: S3Client, bucket: str, prefix: str
) -> Iterator[list[ObjectIdentifierTypeDef]]:
    for page in pages_of(client, "list_objects_v2", Bucket=bucket, **_scope(prefix)):
        yield [{"Key": entry["Key"]} for entry in page.get("Contents", [])]


def _scope(prefix: str) -> dict[str, str]:
    return {"Prefix": prefix} if prefix else {}


def _lacks_operation(error: ClientError) -> bool:
    return cause_of(error) is Cause.NOT_SUPPORTED or status_of(error) == HTTPStatus.BAD_REQUEST
