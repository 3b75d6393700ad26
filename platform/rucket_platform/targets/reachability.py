"""Checks that a target is usable, both before and after a long run."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import ResourceRefused, ServerUnreachable, TargetError

if TYPE_CHECKING:
    from rucket_platform.targets.target import Target


def check_reachable(target: Target, bucket: str | None = None, *, retry_count: int = 5) -> None:
    """Verify that the target responds and accepts the credentials of every account.

    With `bucket`, the accounts need no permission to list buckets, but that bucket must exist.

    Raises:
        TargetError: The target is unreachable or rejects an account's credentials. The message says
            which account was rejected.
    """
    for account in target.accounts:
        try:
            with Buckets(target.connection(account), attempt_count_max=retry_count) as buckets:
                _check_access(buckets, bucket)
        except ServerUnreachable as error:
            raise TargetError(
                f"cannot connect to a server at {target.endpoint}: {error.__cause__}"
            ) from error
        except ResourceRefused as error:
            raise TargetError(
                f"{target.endpoint} rejected the credentials of {account.name} "
                f"({account.access_key_id}): {error}"
            ) from error


def _check_access(buckets: Buckets, bucket: str | None) -> None:
    try:
        buckets.names()
    except ResourceRefused as error:
        if bucket is None or not str(error).startswith("AccessDenied"):
            raise
    # A key that is limited to a prefix may not call HeadBucket either.
    with suppress(ResourceRefused):
        if bucket is not None and not buckets.exists(bucket):
            raise TargetError(f"bucket {bucket} does not exist. Create it, or choose another.")


def connection_problem(target: Target, bucket: str | None = None) -> str:
    """Return why the target is unusable after a run, or an empty string if it still works."""
    try:
        check_reachable(replace(target, accounts=target.accounts[:1]), bucket)
    except TargetError as error:
        return str(error)
    return ""
