"""Reads and extends the Object Lock retention of the files in a backup bucket."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import BackupTargetError, S3Error
from rucket.service.bucket_replication.targets import ReplicaRefusedError
from rucket.wire.s3_client.peer import RESPONSE_SIZE_BYTES_MAX
from rucket.wire.xml.reader import parse_document

if TYPE_CHECKING:
    from rucket.wire.s3_client.backup_bucket import BackupBucket

_QUERY: Final = {"retention": ""}
_MODES: Final = frozenset({"GOVERNANCE", "COMPLIANCE"})
_NO_RETENTION: Final = frozenset(
    {
        "InvalidRequest",  # The bucket does not have Object Lock.
        "MethodNotAllowed",
        "NoSuchObjectLockConfiguration",
        "NotImplemented",
        "ObjectLockConfigurationNotFoundError",
    }
)


class Retention(NamedTuple):
    """The retention of a file."""

    mode: str
    until: datetime


class RetentionUnknownError(BackupTargetError):
    """The target has refused to report a file's retention."""


def is_versioned(bucket: BackupBucket, name: str) -> bool:
    """Returns whether a file has a version ID, without which the file cannot have a retention."""
    response = bucket.request("GET", name, headers={"range": "bytes=0-0"})
    return response.headers.get("x-amz-version-id", "null") != "null"


def read_retention(bucket: BackupBucket, name: str) -> Retention | None:
    """Returns the retention of a file, or None if the file has no retention.

    Raises:
        RetentionUnknownError: the target refuses the request, or its response is invalid.
    """
    try:
        body = bucket.request("GET", name, _QUERY).body
        document = parse_document(body, "Retention", RESPONSE_SIZE_BYTES_MAX)
        mode, date = document.optional_text("Mode"), document.optional_text("RetainUntilDate")
        if mode not in _MODES or not date:
            return None
        until = datetime.fromisoformat(date)
        return Retention(str(mode), until.replace(tzinfo=until.tzinfo or UTC))
    except BackupTargetError as error:
        if not isinstance(cause := error.__cause__, ReplicaRefusedError):
            raise
        if cause.code in _NO_RETENTION:
            return None
        raise RetentionUnknownError(
            f"cannot read the retention of {name} ({cause}). If the bucket has Object Lock, grant "
            "s3:GetObjectRetention and s3:PutObjectRetention to the backup credentials. "
            "Otherwise, set backup.extend_retention = false"
        ) from error
    except (S3Error, ValueError) as error:
        raise RetentionUnknownError(
            f"the retention of {name} is not a valid GetObjectRetention response. If the bucket "
            "does not have Object Lock, set backup.extend_retention = false"
        ) from error


def extend_retention(bucket: BackupBucket, wanted: Retention, name: str) -> None:
    """Locks a file at least until the wanted date.

    A store refuses to shorten a retention, and may refuse to change its mode. Both can be
    requested after the bucket's default retention has changed.
    """
    if _put(bucket, name, wanted) is None:
        return
    found = read_retention(bucket, name) or Retention(wanted.mode, datetime.min.replace(tzinfo=UTC))
    if found.until >= wanted.until:
        return
    if (refusal := _put(bucket, name, wanted._replace(mode=found.mode))) is not None:
        raise bucket.error(
            f"the backup target refused to extend the retention of {name} ({refusal}). Grant "
            "s3:PutObjectRetention to the backup credentials, and run the backup again"
        )


def _put(bucket: BackupBucket, name: str, retention: Retention) -> ReplicaRefusedError | None:
    date = retention.until.astimezone(UTC).isoformat().replace("+00:00", "Z")
    body = (
        '<Retention xmlns="http://s3.amazonaws.com/doc/2006-03-01/">'
        f"<Mode>{retention.mode}</Mode><RetainUntilDate>{date}</RetainUntilDate></Retention>"
    )
    try:
        bucket.request("PUT", name, _QUERY, body=body.encode())
    except BackupTargetError as error:
        if isinstance(error.__cause__, ReplicaRefusedError):
            return error.__cause__
        raise
    return None
