"""Adapts a set of accounts to the suite's IAM and STS tests.

These tests use the credentials of `[iam]` to attach policies to the `[s3 alt]` user, so `alt` must
be an IAM user of the `[iam]` account. They also expect the `user_id` of `[iam root]` to be an
account ID. The S3 tests need `alt` to be a separate account, so the two kinds of tests run in
separate passes.
"""

from __future__ import annotations

import secrets
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket_platform.clients.iam import IamClient
from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.targets.target import Account

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from rucket_platform.targets.target import Target
    from rucket_platform.tools.progress import Progress

_S3_FULL_ACCESS = "arn:aws:iam::aws:policy/AmazonS3FullAccess"


@contextmanager
def iam_accounts(
    target: Target, accounts: Mapping[str, Account], progress: Progress
) -> Iterator[Mapping[str, Account]]:
    """Yield the accounts, with the `alt` account replaced by a temporary IAM user.

    If the server cannot create the user, the accounts stay unchanged and the tests report why.
    """
    name = f"conformance-alt-{secrets.token_hex(4)}"
    with IamClient(target.connection(accounts["iam"])) as iam:
        try:
            with IamClient(target.connection(accounts["iam-root"])) as root:
                account_id = root.account_id
            iam.create_user(name, "/")
            iam.call("attach_user_policy", UserName=name, PolicyArn=_S3_FULL_ACCESS)
            key = iam.create_access_key(name)
        except (AdminApiError, ServerUnreachable) as error:
            progress.log(f"cannot create an IAM user for the IAM and STS tests: {error}")
            adapted = accounts
        else:
            adapted = {
                **accounts,
                "alt": Account(name, key.access_key_id, key.secret_access_key),
                "iam-root": replace(accounts["iam-root"], canonical_id=account_id),
            }
        try:
            yield adapted
        finally:
            try:
                iam.delete_user(name)
            except (AdminApiError, ServerUnreachable) as error:
                if adapted is not accounts:
                    progress.log(f"cannot delete the IAM user {name}: {error}")
