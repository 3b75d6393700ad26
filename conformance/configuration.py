"""Defines the six accounts that the suite requires, and generates s3tests.conf for them.

Based on s3tests.conf.SAMPLE and s3tests/functional/__init__.py in s3-tests.
"""

from __future__ import annotations

import configparser
import io
from contextlib import closing, suppress
from dataclasses import replace
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from botocore.exceptions import BotoCoreError, ClientError

from conformance.recorder import WITHHELD_KEY
from rucket_platform.clients.s3 import s3_client
from rucket_platform.errors import TargetError
from rucket_platform.invocation import command
from rucket_platform.targets.local_server import UserSpec

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rucket_platform.targets.target import Account, Target

ROLES = ("main", "alt", "tenant", "iam", "iam-root", "iam-alt-root")
"""The roles of the accounts that the suite requires.

In a users file, each account is named after its role, such as `main`. If the file has several sets
of accounts, the names are numbered: `main-0`, `main-1` and so on.
"""

_SECTIONS = {
    "main": "s3 main",
    "alt": "s3 alt",
    "tenant": "s3 tenant",
    "iam": "iam",
    "iam-root": "iam root",
    "iam-alt-root": "iam alt root",
}
_EXTRA_STORAGE_CLASSES = "STANDARD_IA, GLACIER_IR"
_HTTP_PORT, _HTTPS_PORT = 80, 443


def required_users(set_count: int) -> tuple[UserSpec, ...]:
    """Return the users to create on a local server, six for each set of accounts."""
    return tuple(
        UserSpec(f"{role}-{number}", f"{role} {number}", f"{role}-{number}@example.com")
        for number in range(set_count)
        for role in ROLES
    )


KMS_KEY_IDS = ("testkey-1", "testkey-2")
"""The KMS key IDs that the server must provide."""


def account_sets(accounts: Iterable[Account]) -> tuple[Mapping[str, Account], ...]:
    """Group `accounts` into complete sets of six.

    Raises:
        TargetError: There is no complete set. The message lists the missing accounts.
    """
    by_name = {account.name: account for account in accounts}
    sets: list[Mapping[str, Account]] = []
    if all(role in by_name for role in ROLES):
        sets.append({role: by_name[role] for role in ROLES})
    number = 0
    while all(f"{role}-{number}" in by_name for role in ROLES):
        sets.append({role: by_name[f"{role}-{number}"] for role in ROLES})
        number += 1
    if not sets:
        missing = [role for role in ROLES if role not in by_name]
        raise TargetError(
            f"the suite needs six separate accounts ({', '.join(ROLES)}), but these accounts are "
            f"missing: {', '.join(missing)}. Add them to the --users file. For a deployed stack, "
            f"add them to the region's `users` and run `{command('up')}`. Alternatively, pass "
            "--single-account to run only the tests that need one account."
        )
    return tuple(sets)


def single_account_set(account: Account) -> tuple[Account, ...]:
    """Assign all roles to one account."""
    return tuple(replace(account, name=role) for role in ROLES)


def with_owner_details(target: Target) -> Target:
    """Fill in missing canonical IDs and display names, which ACL tests compare with responses."""
    accounts = list(target.accounts)
    for number, account in enumerate(accounts):
        if account.canonical_id and account.display_name:
            continue
        with (
            suppress(BotoCoreError, ClientError),
            closing(s3_client(target.connection(account))) as client,
        ):
            owner = client.list_buckets().get("Owner", {})
            accounts[number] = replace(
                account,
                canonical_id=account.canonical_id or owner.get("ID", ""),
                display_name=account.display_name or owner.get("DisplayName", ""),
            )
    return replace(target, accounts=tuple(accounts))


def configuration_text(
    target: Target,
    accounts: Mapping[str, Account],
    *,
    bucket_prefix: str,
    lifecycle_day_s: int,
    with_storage_classes: bool,
) -> str:
    """Generate s3tests.conf for a set of accounts.

    Args:
        target: The server under test.
        accounts: The account for each role.
        bucket_prefix: The prefix of all buckets in the run. Each worker fills in "{random}".
        lifecycle_day_s: The length of a day in the server's lifecycle rules.
        with_storage_classes: Whether to configure additional storage classes.
    """
    url = urlsplit(target.endpoint)
    is_secure = url.scheme == "https"
    parser = configparser.RawConfigParser()
    parser["DEFAULT"] = {
        "host": url.hostname or "",
        "port": str(url.port or (_HTTPS_PORT if is_secure else _HTTP_PORT)),
        "is_secure": str(is_secure),
        "ssl_verify": "False",
    }
    parser["fixtures"] = {
        "bucket prefix": bucket_prefix,
        "iam name prefix": "rkt{random}-",
        "iam path prefix": "/rkt{random}/",
    }
    for role in ROLES:
        account = accounts[role]
        parser[_SECTIONS[role]] = {
            "access_key": account.access_key_id,
            "secret_key": account.secret_access_key,
            "user_id": account.canonical_id or account.name,
            "display_name": account.display_name or account.name,
            "email": account.email or f"{account.name}@example.com",
        }
    if accounts["iam"].access_key_id == accounts["main"].access_key_id:
        # After every test, the suite deletes all roles and OIDC providers of this account.
        parser["iam"]["access_key"] = WITHHELD_KEY
        parser["iam"]["secret_key"] = WITHHELD_KEY
    parser["s3 tenant"]["tenant"] = "testx"
    parser["s3 main"].update(
        {
            "api_name": target.s3_region,
            # Use ARNs, because AWS returns the ARN regardless of how the request named the key.
            "kms_keyid": f"arn:aws:kms:{target.s3_region}:123456789012:key/{KMS_KEY_IDS[0]}",
            "kms_keyid2": f"arn:aws:kms:{target.s3_region}:123456789012:key/{KMS_KEY_IDS[1]}",
            "lc_debug_interval": str(lifecycle_day_s),
        }
    )
    if with_storage_classes:
        parser["s3 main"]["storage_classes"] = _EXTRA_STORAGE_CLASSES
    text = io.StringIO()
    parser.write(text)
    return text.getvalue()
