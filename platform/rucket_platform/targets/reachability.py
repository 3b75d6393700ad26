"""Checks that a target is usable, both before and after a long run."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, ClientError

from rucket_platform.clients.retries import Cause, Retries, cause_of, is_rate_limit, status_of
from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import ResourceRefused, ServerUnreachable, TargetError
from rucket_platform.targets.endpoint_check import EndpointUnchecked, check_endpoint

if TYPE_CHECKING:
    from rucket_platform.targets.target import Account, Target


class _RateLimited(TargetError):
    """The store is running, but it still limits the rate after all retries."""


def checked_target(
    target: Target, bucket: str | None = None, prefix: str = "", retries: Retries | None = None
) -> Target:
    """Run `check_endpoint` on the first endpoint, and return the target with its addressing style.

    Raises:
        TargetError: The endpoint is wrong, or it could not be checked.
    """
    try:
        connection = check_endpoint(target.connection(), bucket, prefix, retries=retries)
    except EndpointUnchecked as error:
        if error.is_rejection:
            raise _rejection(target, target.accounts[0], error) from error
        raise
    return replace(target, addressing_style=connection.addressing_style)


def check_reachable(
    target: Target, bucket: str | None = None, *, retry_count: int = 5, prefix: str = ""
) -> Target:
    """Verify that the target is an S3 service that accepts the credentials of every account.

    With `bucket`, the accounts need no permission to list buckets, but that bucket must exist.

    Returns:
        The target with its addressing style, which the caller must use from then on.

    Raises:
        TargetError: The endpoint is wrong or unreachable, or it rejects an account's credentials.
            The message says which account was rejected.
    """
    target = checked_target(target, bucket, prefix, Retries() if retry_count else None)
    for account in target.accounts:
        _check_account(target, account, bucket, prefix, retry_count)
    return target


def _check_account(
    target: Target, account: Account, bucket: str | None, prefix: str, retry_count: int
) -> None:
    connection, retries = target.connection(account), Retries() if retry_count else None
    try:
        with Buckets(connection, attempt_count_max=retry_count, retries=retries) as buckets:
            _check_access(buckets, bucket, prefix)
    except ServerUnreachable as error:
        raise TargetError(
            f"cannot connect to a server at {target.endpoint}: {error.__cause__}"
        ) from error
    except ResourceRefused as error:
        cause = error.__cause__
        if not isinstance(cause, ClientError) or cause_of(cause) is not Cause.THROTTLED:
            raise _rejection(target, account, error) from error
        # A load balancer also returns 503 if no server is left behind it.
        is_limit = is_rate_limit(status_of(cause), cause.response.get("Error", {}).get("Code", ""))
        message = f"{target.endpoint} was still busy after all retries ({error}). Try again later."
        raise (_RateLimited if is_limit else TargetError)(message) from error


def _rejection(target: Target, account: Account, error: Exception) -> TargetError:
    return TargetError(
        f"{target.endpoint} rejected the credentials of {account.name} "
        f"({account.access_key_id}): {str(error).removeprefix(f'{target.endpoint} returned ')}"
    )


def _check_access(buckets: Buckets, bucket: str | None, prefix: str) -> None:
    if bucket is not None:
        # A store with only virtual hosts may not serve the list of buckets at all.
        with suppress(BotoCoreError, ClientError):
            buckets.client.list_objects_v2(Bucket=bucket, Prefix=prefix, MaxKeys=1)
            return
    try:
        buckets.names()
    except ResourceRefused as error:
        if bucket is None or not str(error).startswith("AccessDenied"):
            raise
    # A key that is limited to a prefix may not call HeadBucket either.
    with suppress(ResourceRefused):
        if bucket is not None and not buckets.exists(bucket):
            raise TargetError(f"bucket {bucket} does not exist. Create it, or choose another.")


def connection_problem(target: Target, bucket: str | None = None, prefix: str = "") -> str:
    """Return why the target is unusable after a run, or an empty string if it still works."""
    try:
        with suppress(_RateLimited):
            _check_account(target, target.accounts[0], bucket, prefix, retry_count=5)
    except TargetError as error:
        return str(error)
    return ""
