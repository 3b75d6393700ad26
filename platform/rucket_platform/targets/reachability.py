"""Checks that a target is usable, both before and after a long run."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import ResourceRefused, ServerUnreachable, TargetError

if TYPE_CHECKING:
    from rucket_platform.targets.target import Target


def check_reachable(target: Target) -> None:
    """Verify that the target responds and accepts the credentials of every account.

    Raises:
        TargetError: The target is unreachable or rejects an account's credentials. The message says
            which account was rejected.
    """
    for account in target.accounts:
        try:
            with Buckets(target.connection(account)) as buckets:
                buckets.names()
        except ServerUnreachable as error:
            raise TargetError(
                f"cannot connect to a server at {target.endpoint}: {error.__cause__}"
            ) from error
        except ResourceRefused as error:
            raise TargetError(
                f"{target.endpoint} rejected the credentials of {account.name} "
                f"({account.access_key_id}): {error}"
            ) from error


def connection_problem(target: Target) -> str:
    """Return why the target is unusable after a run, or an empty string if it still works."""
    try:
        check_reachable(replace(target, accounts=target.accounts[:1]))
    except TargetError as error:
        return str(error)
    return ""
