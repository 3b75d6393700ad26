"""Identifies the tests that would fail because of a server's set-up, not its behaviour."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from conformance.selection import ListedTest

_SETTINGS = frozenset({"kms", "lc", "storage-classes"})
_OTHER_ACCOUNTS = frozenset({"alt", "tenant", "iam-root"})
_ENCRYPTION = re.compile(r"encrypt|_sse_|_enc\b|_enc_|_noenc|_kms")
_FIXED_BUCKET_NAME = re.compile(
    r"naming_dns_(underscore|dash_at_end|dot_dot|dot_dash|dash_dot)|naming_bad|to_nonexist_bucket"
)


def needs_test_server(test: ListedTest) -> bool:
    """Return whether a test needs settings that only a test server has, or a fixed bucket name."""
    return bool(
        test.needs & _SETTINGS
        or _ENCRYPTION.search(test.node_id)
        or _FIXED_BUCKET_NAME.search(test.node_id)
    )


def needs_dedicated_accounts(test: ListedTest) -> bool:
    """Return whether a test needs a second account, or an account that has no other use."""
    return bool(test.needs & _OTHER_ACCOUNTS) or test.needs_exclusive_accounts


def needs_permanent_key(test: ListedTest) -> bool:
    """Return whether a test signs its own POST form, which then lacks the session token."""
    return "post-sigv2" in test.needs
