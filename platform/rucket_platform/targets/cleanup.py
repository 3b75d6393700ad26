"""Deletes the buckets and prefixes that a run created, and reports whatever may remain."""

from __future__ import annotations

import time
from contextlib import closing, contextmanager, suppress
from datetime import UTC
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, NamedTuple

from botocore.exceptions import BotoCoreError, ClientError
from botocore.parsers import ResponseParserError

from rucket_platform.clients.emptying import (
    delete_current_objects,
    empty_bucket,
    remaining_entry,
    remaining_object,
)
from rucket_platform.clients.listings import pages_of
from rucket_platform.clients.retries import Retries
from rucket_platform.clients.s3 import Buckets, s3_client
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import PlatformError, ResourceRefused, ServerUnreachable

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from mypy_boto3_s3.client import S3Client

    from rucket_platform.clients.connection import Connection
    from rucket_platform.tools.progress import Progress

_ATTEMPTS_MAX = 2
"""The attempt limit is low, so that cleanup does not wait for a server that is down."""
_LOCK_POLL_INTERVAL_S = 2
_CONFIRMATION_PAUSES_S = (0, 0.2, 0.5, 1, 2)
"""Some stores still list an object or a bucket for a moment after its deletion."""


class StillLocked(ResourceRefused):
    """A test bucket cannot be deleted until a retention or a legal hold has ended."""


class Remainder(NamedTuple):
    """The test data that may remain under a prefix, and why.

    Attributes:
        has_versions: Whether a listing still shows a version or an unfinished upload.
    """

    text: str
    has_objects: bool
    has_versions: bool = False


@contextmanager
def creating_bucket(connection: Connection, bucket: str, progress: Progress) -> Iterator[None]:
    """Wrap CreateBucket, and delete the bucket if a failed request may have created it."""
    try:
        yield
    except ClientError as error:
        response = error.response["ResponseMetadata"]
        is_refused = response["HTTPStatusCode"] < HTTPStatus.INTERNAL_SERVER_ERROR
        if not is_refused or response.get("RetryAttempts"):
            remove_bucket(connection, bucket, progress)
        raise
    except BotoCoreError, KeyboardInterrupt:
        remove_bucket(connection, bucket, progress)
        raise


def remove_bucket(connection: Connection, bucket: str, progress: Progress) -> None:
    """Delete a run's bucket and its contents. A failure is reported to `progress`."""
    try_remove_bucket(connection, bucket, progress)


def try_remove_bucket(connection: Connection, bucket: str, progress: Progress) -> str:
    """Like `remove_bucket`, but also return the failure, or an empty string on success."""
    if not (reason := _try_delete(connection, bucket)):
        return ""
    named = reason if bucket in reason else f"bucket {bucket}: {reason}"
    progress.log(text := f"a test bucket was left behind on {connection.endpoint}: {named}")
    return text


def unprotect(client: S3Client, bucket: str) -> bool:
    """Make one of the run's own buckets private, and delete its legal holds and contents.

    Returns whether the store has confirmed the deletion of all contents.

    Raises:
        StillLocked: A retention or a legal hold protects a version. The message says until when.
    """
    # The deletion of the bucket follows, and reports any other obstacle.
    with suppress(BotoCoreError, ClientError, ResponseParserError):
        with suppress(ClientError):
            client.delete_bucket_policy(Bucket=bucket)
        with suppress(ClientError):  # A bucket that is left behind must not accept uploads.
            client.put_bucket_acl(Bucket=bucket, ACL="private")
        with suppress(ResourceRefused):
            empty_bucket(client, bucket)
            return True
        dates, holds = [], []
        for page in pages_of(client, "list_object_versions", Bucket=bucket):
            for one in page.get("Versions", ()):
                version: Any = {"Bucket": bucket, "Key": one["Key"], "VersionId": one["VersionId"]}
                with suppress(ClientError):
                    client.put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
                try:
                    client.delete_object(**version, BypassGovernanceRetention=True)
                except ClientError:
                    with suppress(ClientError, KeyError):
                        holds.append(client.get_object_legal_hold(**version)["LegalHold"]["Status"])
                    with suppress(ClientError, KeyError):
                        retention = client.get_object_retention(**version)["Retention"]
                        dates.append(retention["RetainUntilDate"].astimezone(UTC))
        ends = [f"{max(dates):%F %T} UTC"] if dates else []
        ends += ["their legal holds are removed"] if "ON" in holds else []
        if ends:
            raise StillLocked(f"it has versions that are locked until {' and until '.join(ends)}")
    return False


def remove_protected_bucket(
    connection: Connection, bucket: str, progress: Progress, timeout_s: float
) -> None:
    """Like `remove_bucket`, but first remove the protections and wait for brief retentions."""
    deadline_s = time.monotonic() + timeout_s
    while True:
        try:
            with closing(s3_client(connection, attempt_count_max=_ATTEMPTS_MAX)) as client:
                Retries().attach(client)
                unprotect(client, bucket)
            break
        except StillLocked as error:
            if time.monotonic() >= deadline_s:
                progress.log(f"test bucket {bucket} was left behind, because {error}")
                return
            time.sleep(_LOCK_POLL_INTERVAL_S)
    remove_bucket(connection, bucket, progress)


def remove_prefix(
    connection: Connection, bucket: str, prefix: str, on_response: Callable[[], None] = lambda: None
) -> Remainder | None:
    """Delete a run's prefix from a bucket that belongs to the user.

    Returns None only if listings have confirmed that nothing remains.
    """
    assert prefix, "an empty prefix would select the user's own objects"
    place, remainder = f"s3://{bucket}/{prefix}", None
    with (
        interrupts_deferred(),
        closing(s3_client(connection, attempt_count_max=_ATTEMPTS_MAX)) as client,
    ):
        Retries().attach(client)
        client.meta.events.register("after-call.s3", lambda **_: on_response())
        try:
            _delete_until_gone(empty_bucket, remaining_entry, client, bucket, prefix)
        except (BotoCoreError, ClientError, PlatformError) as error:
            # A restricted key may delete objects, but not list or delete versions and uploads.
            text = f"old versions or unfinished uploads may remain in {place}: {error}"
            remainder = Remainder(text, has_objects=False)
        try:
            _delete_until_gone(delete_current_objects, remaining_object, client, bucket, prefix)
        except (BotoCoreError, ClientError, PlatformError) as error:
            return Remainder(f"test data may remain in {place}: {error}", has_objects=True)
        if remainder is not None:
            with suppress(BotoCoreError, ClientError, PlatformError):
                is_listed = remaining_entry(client, bucket, prefix) is not None
                return remainder._replace(has_versions=is_listed)
    return remainder


def _delete_until_gone(
    delete: Callable[[S3Client, str, str], None],
    find: Callable[[S3Client, str, str], str | None],
    *place: *tuple[S3Client, str, str],
) -> None:
    key = None
    for pause_s in _CONFIRMATION_PAUSES_S:
        time.sleep(pause_s)
        delete(*place)
        if (key := find(*place)) is None:
            return
    raise ResourceRefused(f"the store has accepted the deletion of {key!r}, but still lists it")


def remove_buckets(
    connections: Iterable[Connection], prefix: str | tuple[str, ...], progress: Progress
) -> None:
    """In each of the given accounts, delete all buckets whose names start with `prefix`."""
    reasons: dict[str, str] = {}
    for connection in connections:
        with (
            interrupts_deferred(),
            Buckets(connection, attempt_count_max=_ATTEMPTS_MAX, retries=Retries()) as buckets,
        ):
            try:
                names = [name for name in buckets.names() if name.startswith(prefix)]
            except ServerUnreachable as error:
                progress.log(f"cannot check whether test data was left behind: {error}")
                break
            except PlatformError as error:
                progress.log(
                    f"cannot check whether test data was left behind on {connection.endpoint}: "
                    f"{error}"
                )
                continue
        # Accounts may see each other's buckets. Report each bucket at most once.
        for name in names:
            reasons[name] = _try_delete(connection, name)
    for reason in filter(None, reasons.values()):
        progress.log(f"a test bucket was left behind: {reason}")


def _try_delete(connection: Connection, bucket: str) -> str:
    """Delete a bucket. Returns the reason for a failure, or an empty string on success."""
    with (
        interrupts_deferred(),
        Buckets(connection, attempt_count_max=_ATTEMPTS_MAX, retries=Retries()) as buckets,
    ):
        try:
            buckets.delete(bucket, force=True)
            for pause_s in _CONFIRMATION_PAUSES_S:
                time.sleep(pause_s)
                if not buckets.exists(bucket):
                    return ""
        except PlatformError as error:
            return str(error)
        except (LookupError, TypeError, ResponseParserError) as error:
            # A malformed response must not destroy the result of the run.
            return f"a response is malformed: {error!r}"
    return f"the store has accepted the deletion of bucket {bucket}, but the bucket still exists"
