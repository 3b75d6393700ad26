"""Decides whether a requester may listen to a bucket, and to which of its keys.

MinIO's two actions for listening are granted by identity policies, within the requester's account.
Wildcards such as ``s3:List*`` also match these actions, although their authors may not know them.
A wildcard therefore reveals only what the requester could learn through other requests. A policy
that names the action reveals everything that is not explicitly denied.

The listener's filter decides only whether the stream opens. Each key is then authorized both as a
resource and as the value of ``s3:prefix``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.policy.actions import LISTEN_TO_ACCOUNT, LISTEN_TO_BUCKET
from rucket.policy.bucket_policy import Effect
from rucket.policy.identity_policy import ActionPatterns, read_identity_policy
from rucket.policy.policy_conditions import lookup
from rucket.service.authorization.decision import Decision, Reason, decide, states_of_access
from rucket.service.authorization.key_spellings import restricted_spellings
from rucket.service.authorization.prefix_samples import relevant_statements
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.records import BucketInfo
    from rucket.policy.bucket_policy import Statement
    from rucket.policy.requester import NamedPolicy, Requester
    from rucket.service.authorization.decision import Access
    from rucket.wire.s3.protocol.operation import S3Request

_LIST: Final = "s3:ListBucket"
_ANY_NAME: Final = "\udfff"
"""A character that no key contains. A policy can match it only with a wildcard."""

_REFUSED: Final = Decision(is_allowed=False, reason=Reason.NO_IDENTITY_POLICY)
_GRANTED: Final = Decision(is_allowed=True, reason=Reason.USER_POLICY_ALLOWS)


class ListenerPermission:
    """A requester's permission to listen to one state of a bucket.

    Attributes:
        decision: Whether the requester may listen with the request's filter.
        is_named: Whether the policies allow that by name, and not only through a wildcard.
    """

    def __init__(self, request: S3Request, bucket: BucketInfo) -> None:
        self._request, self._bucket = request, bucket
        self._arn = BUCKET_ARN_PREFIX + bucket.name
        self._action = LISTEN_TO_ACCOUNT if request.bucket is None else LISTEN_TO_BUCKET
        self._filter = prefix = request.query.get("prefix", "")
        sample = prefix + _ANY_NAME + request.query.get("suffix", "")
        self.is_named = self._is_granted(sample, prefix, by_name=True)
        self.decision = self._decide(sample, prefix, prefix)
        actions = self._action, LISTEN_TO_BUCKET, _LIST
        access = access_of(request, self._action)
        rules = [
            (base, statement)
            for base, statement in relevant_statements(access, self._arn, bucket)
            if any(map(statement.applies_to, actions))
        ]
        self._is_uniform = not any(_may_depend_on_key(*rule) for rule in rules)
        self._denials = [
            condition
            for _, statement in rules
            for condition in statement.conditions
            if statement.effect is Effect.DENY
            and condition.key.lower() == "s3:prefix"
            and not condition.is_negated
        ]
        self._denied_prefixes = {
            value
            for condition in self._denials
            for value in condition.policy_values
            if len(value) > len(prefix)
        }
        # A policy that allows exactly this prefix, as with StringEquals, covers the keys below it.
        is_limited, longer = bool(prefix) and not self._is_uniform, prefix + _ANY_NAME
        self._listens_exactly = is_limited and not self._decide(sample, longer, prefix).is_allowed
        self._lists_exactly = (
            is_limited and self._listing(prefix).is_allowed and not self._listing(longer).is_allowed
        )

    def covers(self, key: str) -> bool:
        """Returns whether the requester may learn of a change to a key that matches the filter."""
        if self._is_uniform or not key or not self.decision.is_allowed:
            return self.decision.is_allowed
        listened = self._filter if self._listens_exactly else key
        if not self._decide(key, listened, self.listing_prefix(key)).is_allowed:
            return False
        prefixes = list(filter(key.startswith, self._denied_prefixes))
        if self._listens_exactly or self._lists_exactly:
            # The filter has replaced the key as the prefix, so no denied pattern has seen the key.
            access = self._access(_LIST, key)
            spellings = (
                access,
                *(each.access for each in restricted_spellings(access, self._bucket)),
            )
            if any(denial.holds(each.known) for denial in self._denials for each in spellings):
                prefixes.append(key)
        return not any(
            decide(self._access(action, prefix), self._bucket).is_explicit_deny
            for prefix in prefixes
            for action in (self._action, LISTEN_TO_BUCKET, _LIST)
        )

    def is_named_for(self, key: str) -> bool:
        """Like `is_named`, for one key."""
        if self._is_uniform or not key:
            return self.is_named
        return self._is_granted(key, self._filter if self._listens_exactly else key, by_name=True)

    def listing_prefix(self, key: str) -> str:
        """Returns the value of ``s3:prefix`` with which a listing of this key is authorized."""
        return self._filter if self._lists_exactly or not key else key

    def _decide(self, key: str, listened_prefix: str, listed_prefix: str) -> Decision:
        requester, bucket = self._request.requester, self._bucket
        if requester.is_anonymous or requester.canonical_id != bucket.owner_id:
            return Decision(is_allowed=False, reason=Reason.NOTHING)
        decisions = [
            decide(self._access(action, listened_prefix, resource), bucket)
            for action in dict.fromkeys((self._action, LISTEN_TO_BUCKET))
            for resource in (None, key)
        ]
        listing = self._listing(listed_prefix)
        for decision in (*decisions, listing):
            if decision.is_explicit_deny:
                return decision
        if not self._is_granted(key, listened_prefix, by_name=not listing.is_allowed):
            return _REFUSED
        return next((each for each in decisions if each.is_allowed), _GRANTED)

    def _listing(self, prefix: str) -> Decision:
        return decide(self._access(_LIST, prefix), self._bucket)

    def _access(self, action: str, prefix: str, key: str | None = None) -> Access:
        values = {"s3:prefix": prefix, "s3:delimiter": None, "s3:max-keys": None}
        return access_of(self._request, action, key=key).with_values(values)

    def _is_granted(self, key: str, prefix: str, *, by_name: bool) -> bool:
        access = self._access(self._action, prefix, key)
        others = restricted_spellings(access, self._bucket)
        keys = key, *(each.access.key or "" for each in others if each.needs_allow)
        return all(is_granted(access, self._arn, each, by_name=by_name) for each in keys)


def is_granted(access: Access, bucket_arn: str, key: str, *, by_name: bool) -> bool:
    """Returns whether every layer of the requester's own policies allows listening to a key.

    A statement can name the key or its bucket. Bucket policies do not count, because their
    NotAction matches these actions by accident.
    """

    def allows(statement: Statement, state: Access) -> bool:
        assert isinstance(statement.actions, ActionPatterns)
        is_named = state.action.lower() in map(str.lower, statement.actions.texts)
        if statement.effect is Effect.DENY or (by_name and not is_named):
            return False
        find = lookup(state.known)
        return statement.covers(f"{bucket_arn}/{key}", state.known, find) or (
            not statement.excludes_resources and statement.covers(bucket_arn, state.known, find)
        )

    return all(
        any(
            allows(statement, state)
            for policy in layer
            for statement in read_identity_policy(policy.document).statements_for(state.action)
        )
        for state in states_of_access(access)
        for layer in _layers_of(state.requester)
    )


def _layers_of(requester: Requester) -> Iterator[tuple[NamedPolicy, ...]]:
    yield from requester.limits
    if (identity := requester.identity) is not None:
        yield identity.policies
        if identity.boundary is not None:
            yield (identity.boundary,)


def _may_depend_on_key(base: str, statement: Statement) -> bool:
    """Returns whether a statement could match only some of the resources that start with `base`."""
    return bool(statement.conditions) or any(
        each.prefix.startswith(base) and each.prefix != base
        if each.is_prefix or not base.startswith(each.prefix)
        else not each.is_literal
        for each in statement.resources
    )
