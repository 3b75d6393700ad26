"""Finds the parts of a bucket in which a requester can work.

The policies only suggest candidates. The ordinary authorization decision confirms each candidate,
so Deny statements, boundaries and session policies all apply. The results guide a user interface
and grant nothing.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

from msgspec.structs import replace

from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.policy.actions import OBJECT_ACTIONS
from rucket.policy.bucket_policy import Effect
from rucket.policy.condition_keys import LISTING_ACTIONS
from rucket.policy.policy_conditions import lookup
from rucket.policy.wildcards import Pattern
from rucket.service.authorization.decision import decide
from rucket.service.authorization.prefix_samples import relevant_statements

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.records import BucketInfo
    from rucket.service.authorization.decision import Access

SAMPLES_MAX: Final = 50
"""The number of distinct patterns that are examined for each bucket."""

_WILDCARD: Final = "\udfff"
"""Stands for a wildcard in a sample key. No real key contains this character."""


class UsablePrefix(NamedTuple):
    """A prefix that the requester may list or upload to. An empty prefix is the whole bucket."""

    prefix: str
    can_list: bool
    can_upload: bool


class BucketReach:
    """What a requester can do in one bucket. The action and the key of `access` are ignored."""

    def __init__(self, access: Access, bucket: BucketInfo) -> None:
        self._access = access
        self._bucket = bucket
        self._folder_samples: dict[str, list[str]] = {}
        keys = dict.fromkeys(self._find_samples())
        self._samples = list(islice((key for key in keys if _WILDCARD in key), SAMPLES_MAX))
        self._exact_keys = list(islice((key for key in keys if _WILDCARD not in key), SAMPLES_MAX))

    def allows_somewhere(self, action: str) -> bool:
        """Returns whether an action is allowed on the bucket, or on some part of the bucket."""
        if action in OBJECT_ACTIONS:
            keys = self._samples + self._exact_keys
            return any(self._allows_on_key(action, key) for key in keys)
        if action in LISTING_ACTIONS:
            return any(self._allows_listing(_prefix_of(key), action) for key in self._samples)
        return decide(replace(self._access, action=action, key=None), self._bucket).is_allowed

    def allows_in_folder(self, action: str, folder: str) -> bool:
        """Like `allows_somewhere`, but an object action must be allowed below `folder`.

        An upload must be allowed in the folder itself, and not only in a subfolder.
        """
        if action not in OBJECT_ACTIONS:
            return self.allows_somewhere(action)
        if folder not in self._folder_samples:
            keys = dict.fromkeys(
                key for key in self._find_samples(folder) if key.startswith(folder)
            )
            self._folder_samples[folder] = list(islice(keys, 2 * SAMPLES_MAX))
        return any(
            self._allows_on_key(action, key)
            for key in self._folder_samples[folder]
            if action != "s3:PutObject" or "/" not in key.removeprefix(folder)
        )

    def prefixes(self) -> list[UsablePrefix]:
        """Returns the outermost prefixes in which the requester can work, in order."""
        writable, readable = (
            {_prefix_of(key) for key in self._samples if self._allows_on_key(action, key)}
            for action in ("s3:PutObject", "s3:GetObject")
        )
        listable = set(filter(self._allows_listing, set(map(_prefix_of, self._samples))))
        working = (writable | (readable & listable)) or {
            prefix for prefix in listable if self._allows_listing(prefix + _WILDCARD)
        }
        candidates = sorted(listable | writable)
        found: list[UsablePrefix] = []
        for prefix in candidates:
            # Policies often allow listing the parents of a home folder, only to lead the way there.
            is_parent = any(each != prefix and each.startswith(prefix) for each in candidates)
            is_covered = any(
                prefix.startswith(each.prefix) and (each.can_list or prefix not in listable)
                for each in found
            )
            if not is_covered and (prefix in working or not is_parent):
                found.append(UsablePrefix(prefix, prefix in listable, prefix in writable))
        return found

    def _allows_on_key(self, action: str, key: str) -> bool:
        access = replace(self._access, action=action, key=key)
        if action == "s3:PutObject":  # A policy may allow only uploads that replace nothing.
            access = access.with_values({"s3:if-none-match": "*"})
        return decide(access, self._bucket).is_allowed

    def _allows_listing(self, prefix: str, action: str = "s3:ListBucket") -> bool:
        values = {"s3:prefix": prefix, "s3:delimiter": "/", "s3:max-keys": "100"}
        access = replace(self._access, action=action, key=None).with_values(values)
        return decide(access, self._bucket).is_allowed

    def _find_samples(self, folder: str = "") -> Iterator[str]:
        """Yields a key for each pattern that allows access, or that is exempt from a denial."""
        yield folder + _WILDCARD
        access, find = self._access, lookup(self._access.known)
        arn, requester = BUCKET_ARN_PREFIX + self._bucket.name, access.requester
        for base, statement in relevant_statements(access, arn, self._bucket):
            is_named = statement.principals.include(requester.principal_names) or bool(
                statement.principals.reach_by_id(requester)
            )
            if is_named == statement.excludes_principals:
                continue
            is_deny = statement.effect is Effect.DENY
            resources = [
                each
                for each in statement.resources
                if base.startswith(each.prefix) or each.prefix.startswith(base)
            ]
            for resource in resources if is_deny == statement.excludes_resources else ():
                example = resource.example(base + folder, _WILDCARD, find)
                if example is not None and example != base:
                    yield example.removeprefix(base)
            for condition in statement.conditions if resources else ():
                if condition.key.lower() == "s3:prefix" and is_deny == condition.is_negated:
                    for value in condition.policy_values:
                        example = Pattern(value).example("", _WILDCARD, find)
                        if example is not None:
                            yield _prefix_of(example) + _WILDCARD


def named_buckets(access: Access) -> list[str]:
    """Returns the buckets that the requester's own policies name, possibly in other accounts."""
    return sorted(
        {
            resource.prefix.removeprefix(BUCKET_ARN_PREFIX).partition("/")[0]
            for _, statement in relevant_statements(access, "", None)
            for resource in statement.resources
            if resource.prefix.startswith(BUCKET_ARN_PREFIX)
        }
        - {""}
    )


def _prefix_of(sample: str) -> str:
    return sample.partition(_WILDCARD)[0]
