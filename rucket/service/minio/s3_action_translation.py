"""Determines which of Rucket's S3 actions a MinIO policy statement covers.

MinIO has fewer actions than AWS and Rucket. For example, its ``s3:DeleteObject`` also covers the
deletion of a version. ``tests/minio/test_policy_equivalence.py`` compares these tables with the
decisions of a real MinIO server.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Final

from rucket.policy.actions import ACTIONS
from rucket.policy.wildcards import Pattern

if TYPE_CHECKING:
    from collections.abc import Iterable

_CACHED_MAX: Final = 256
"""Policies differ in their resources, but repeat a few lists of actions."""


def _table(**rows: str) -> dict[str, frozenset[str]]:
    return {
        f"s3:{action}": frozenset(f"s3:{name}" for name in names.split())
        for action, names in rows.items()
    }


_GRANTED_BY: Final = _table(
    DeleteObjectVersion="DeleteObject",
    DeleteObjectVersionTagging="DeleteObjectTagging",
    GetObject="GetObject GetObjectVersion",
    GetObjectVersion="GetObject GetObjectVersion",
    GetObjectVersionTagging="GetObjectTagging",
    ListBucketVersions="ListBucket ListBucketVersions",
    PutObjectVersionTagging="PutObjectTagging",
)
"""Maps each Rucket action to the MinIO actions that permit it.

Any one of them is sufficient. By default, an action permits only itself.
"""

_GUARDED_BY: Final = _table(
    DeleteBucketWebsite="PutBucketPolicy",
    GetAccelerateConfiguration="GetBucketPolicy",
    GetBucketAcl="GetBucketPolicy",
    GetBucketLogging="GetBucketPolicy",
    GetBucketRequestPayment="GetBucketPolicy",
    GetBucketWebsite="GetBucketPolicy",
    GetObjectAcl="GetBucketPolicy",
    GetObjectVersionAcl="GetBucketPolicy",
    ListTagsForResource="GetBucketTagging",
    PutBucketAbac="PutBucketPolicy PutBucketTagging",
    PutBucketAcl="PutBucketPolicy",
    PutBucketLogging="PutBucketPolicy",
    PutBucketOwnershipControls="PutBucketPolicy",
    PutBucketPublicAccessBlock="PutBucketPolicy",
    PutBucketWebsite="PutBucketPolicy",
    PutObjectAcl="PutBucketPolicy",
    PutObjectVersionAcl="PutBucketPolicy",
    TagResource="PutBucketTagging",
    UntagResource="PutBucketTagging",
)
"""Maps each action that MinIO lacks to a MinIO action with a comparable effect. A wildcard grants
such an action only if it also grants the comparable action.
"""

_GUARDED_NAMES: Final = {action.lower(): action for action in _GUARDED_BY}

_ALSO_DENIED_BY: Final = (
    _GRANTED_BY
    | _GUARDED_BY
    | _table(
        GetObjectAttributes="GetObject GetObjectVersion",
        GetObjectVersionAttributes="GetObject GetObjectVersion GetObjectAttributes",
        ListBucketVersions="",
    )
)

OBJECT_ACL_WRITES: Final = frozenset({"s3:PutObjectAcl", "s3:PutObjectVersionAcl"})
OBJECT_ACL_READS: Final = frozenset({"s3:GetObjectAcl", "s3:GetObjectVersionAcl"})
OBJECT_ACL_ACTIONS: Final = OBJECT_ACL_WRITES | OBJECT_ACL_READS


def matched_by(texts: Iterable[str]) -> frozenset[str]:
    """Returns the bucket and object actions that match any of the patterns."""
    return frozenset[str]().union(*map(_matched_by, texts))


@lru_cache(maxsize=_CACHED_MAX)
def _matched_by(text: str) -> frozenset[str]:
    return frozenset(filter(Pattern(text, has_variables=False, ignores_case=True).matches, ACTIONS))


def granted_by(texts: Iterable[str], *, covers_buckets: bool) -> frozenset[str]:
    """Returns the actions that the Action element of an Allow statement grants on MinIO.

    Args:
        covers_buckets: Whether the statement applies to whole buckets. In MinIO, only such a
            statement can let a user make objects public. In any other statement, a wildcard
            therefore does not grant the actions on object ACLs.
    """
    texts = list(texts)
    named = frozenset(
        _GUARDED_NAMES[name] for each in texts if (name := each.lower()) in _GUARDED_NAMES
    )
    return _granted_by(matched_by(texts), named, covers_buckets=covers_buckets)


@lru_cache(maxsize=_CACHED_MAX)
def _granted_by(
    matched: frozenset[str], named: frozenset[str], *, covers_buckets: bool
) -> frozenset[str]:

    def is_granted(action: str) -> bool:
        if action not in _GUARDED_BY:
            return not matched.isdisjoint(_GRANTED_BY.get(action, (action,)))
        if action in named:
            return True
        is_in_scope = covers_buckets or action not in OBJECT_ACL_ACTIONS
        return is_in_scope and action in matched and _GUARDED_BY[action] <= matched

    return frozenset(filter(is_granted, ACTIONS))


def restricted_by(texts: Iterable[str]) -> frozenset[str]:
    """Returns the actions that patterns match when they take permissions away.

    MinIO has a separate action for deleting CORS rules, which ``s3:PutBucketCORS`` covers in S3.
    """
    texts = list(texts)
    patterns = (Pattern(text, has_variables=False, ignores_case=True) for text in texts)
    is_matched = any(pattern.matches("s3:DeleteBucketCors") for pattern in patterns)
    return matched_by(texts) | ({"s3:PutBucketCORS"} if is_matched else set())


def denied_with(actions: frozenset[str]) -> frozenset[str]:
    """Returns the given actions, plus those that MinIO implicitly denies along with them."""
    return actions | {each for each, causes in _ALSO_DENIED_BY.items() if causes & actions}
