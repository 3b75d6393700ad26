"""Admin operations on rate limits and on the quotas of accounts. The caller authorizes them."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

import msgspec

from rucket.model.buckets.declared_items import declared_removal_message
from rucket.model.buckets.quotas import QUOTA_SETTING, BucketQuota
from rucket.model.buckets.rate_limits import RATE_LIMITS_SETTING, RateLimits, rate_limits_of
from rucket.model.entities import EntityWrite
from rucket.model.errors import InvalidArgument, InvalidRequest, NoSuchUser
from rucket.ports.index import Table
from rucket.service.admin.quotas import count_account_uploads
from rucket.service.admin.settings import change_setting, changed_document
from rucket.service.identity.iam_commits import commit_writes
from rucket.service.identity.users import account_id_of, derived_account_id, user_name_of
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.setting_rules import retry_if_overtaken
from rucket.state.iam.user_facts import ACCOUNT_QUOTA, ACCOUNT_RATE_LIMITS, USER_RATE_LIMITS
from rucket.state.quotas import account_usage
from rucket.state.regions.entities import ENTITY, entity_row_key, kind_prefix, stored_value
from rucket.state.rows import (
    BUCKET,
    find_user,
    find_user_name,
    prefix_end,
    qualified_user_name,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.state.regions.entities import EntityKind


Scope = Literal["bucket", "user", "account"]

ROWS_PER_PAGE: Final = 1000
"""How many rows a listing examines per page. The page is empty if none of them has a limit."""

_KINDS: Final = {"user": USER_RATE_LIMITS, "account": ACCOUNT_RATE_LIMITS}


class Holder(NamedTuple):
    """A user, or the root user of an account. An IAM user is named ``ACCOUNT_ID/name``."""

    canonical_id: str
    name: str


class RateLimitsView(msgspec.Struct, frozen=True):
    """The rate limits of a bucket, a user or an account. None means that there is no limit."""

    scope: Scope
    name: str
    read_requests_per_s: int | None
    write_requests_per_s: int | None
    read_bytes_per_s: int | None
    write_bytes_per_s: int | None


class AccountQuotaView(msgspec.Struct, frozen=True):
    """The quota of an account, and the usage of all its buckets. See `QuotaView`."""

    account: str
    max_bytes: int | None
    max_objects: int | None
    used_bytes: int
    used_objects: int


def find_account(settings: ServiceSettings, snapshot: Snapshot, name: str) -> Holder:
    """Finds an account by the name of its root user, or by its 12-digit ID.

    Raises:
        NoSuchUser: The account does not exist.
    """
    for each in settings.users:
        if each.name == name:
            return Holder(each.canonical_id, each.name)
    user = find_user(snapshot, name)
    if user is None:
        for each in settings.users:
            if derived_account_id(each.canonical_id) == name:
                return Holder(each.canonical_id, each.name)
        root_name = find_user_name(snapshot, "account_id", name)
        user = None if root_name is None else find_user(snapshot, root_name)
    if user is None or user.iam is not None:
        raise NoSuchUser(
            f"There is no account named {name}. Run `rucket admin user list` to see the accounts. "
            "The name of an IAM user has the form ACCOUNT/NAME."
        )
    return Holder(user.canonical_id, user.name)


def find_holder(settings: ServiceSettings, snapshot: Snapshot, scope: Scope, name: str) -> Holder:
    """Finds an account or a user. An IAM user is ``ACCOUNT/NAME``, with any name of the account.

    Raises:
        NoSuchUser: The user or the account does not exist.
    """
    account_name, slash, iam_name = name.partition("/") if scope == "user" else (name, "", "")
    account = find_account(settings, snapshot, account_name)
    if not slash:
        return account
    account_id = account_id_of(settings, snapshot, account.canonical_id)
    user = find_user(snapshot, qualified_user_name(account_id, iam_name))
    if user is None:
        raise NoSuchUser(f"The account {account.name} has no IAM user named {iam_name}.")
    return Holder(user.canonical_id, user.name)


# --- Rate limits
def get_rate_limits(context: ServiceContext, scope: Scope, name: str) -> RateLimitsView:
    """Returns the rate limits of a bucket, a user or an account.

    Raises:
        NoSuchBucket, NoSuchUser: The bucket, user or account does not exist.
    """
    with context.index.snapshot() as snapshot:
        if scope == "bucket":
            return _view(scope, name, rate_limits_of(existing_bucket(snapshot, name)))
        holder = find_holder(context.settings, snapshot, scope, name)
        return _view(scope, holder.name, _KINDS[scope].get(snapshot, holder.canonical_id))


async def change_rate_limits(
    context: ServiceContext, scope: Scope, name: str, changes: Mapping[str, int | None]
) -> RateLimitsView:
    """Changes the given rates, and keeps the other rates. None removes a limit.

    Raises:
        NoSuchBucket, NoSuchUser: The bucket, user or account does not exist.
        InvalidArgument: A rate is out of range.
        InvalidRequest: Declared limits would be removed.
        InvalidBucketState: The declared limits of a bucket would be removed.
    """
    if scope == "bucket":
        await change_setting(context, RATE_LIMITS_SETTING, name, changes)
    else:
        changed = partial(changed_document, RATE_LIMITS_SETTING, changes=changes)
        await _change_attribute(context, _KINDS[scope], scope, name, changed)
    return get_rate_limits(context, scope, name)


def list_rate_limits(context: ServiceContext, after: str = "") -> tuple[list[RateLimitsView], str]:
    """Returns a page of rate limits, and the marker of the next page or an empty string.

    Raises:
        InvalidArgument: The marker is invalid.
    """
    scope, _, last = (after or "account:").partition(":")
    with context.index.snapshot() as snapshot:
        if scope == "bucket":
            start = last.encode() + b"\0" if last else b""
            rows = snapshot.scan(Table.BUCKETS, start, None, ROWS_PER_PAGE)
            buckets = BUCKET.decode_all([value for _, value in rows])
            found = ((each.name, rate_limits_of(each)) for each in buckets)
            views = [_view("bucket", name, limits) for name, limits in found if limits]
            return views, f"bucket:{buckets[-1].name}" if len(rows) == ROWS_PER_PAGE else ""
        if scope not in _KINDS:
            raise InvalidArgument(
                "The parameter `after` is invalid. Use the `next` value from the previous response."
            )
        values, last = _page(context.settings, snapshot, _KINDS[scope], last)
    listed: Scope = "user" if scope == "user" else "account"
    following = "bucket:" if scope == "user" else "user:"
    views = [_view(listed, holder.name, limits) for holder, limits in values]
    return views, f"{scope}:{last}" if last else following


def _view(scope: Scope, name: str, limits: RateLimits | None) -> RateLimitsView:
    return RateLimitsView(scope, name, *msgspec.structs.astuple(limits or RateLimits()))


# --- Quotas of accounts
def get_account_quota(context: ServiceContext, name: str) -> AccountQuotaView:
    """Returns the quota and the usage of an account.

    Raises:
        NoSuchUser: The account does not exist.
    """
    with context.index.snapshot() as snapshot:
        account = find_account(context.settings, snapshot, name)
        quota = ACCOUNT_QUOTA.get(snapshot, account.canonical_id)
        return _quota_view(snapshot, account, quota or BucketQuota())


async def change_account_quota(
    context: ServiceContext, name: str, changes: Mapping[str, int | None]
) -> AccountQuotaView:
    """Changes the given limits of an account's quota. None removes a limit.

    Raises:
        NoSuchUser: The account does not exist.
        InvalidArgument: A limit is negative or too large.
        InvalidRequest: A declared quota would be removed.
    """
    changed = partial(changed_document, QUOTA_SETTING, changes=changes)
    await _change_attribute(context, ACCOUNT_QUOTA, "account", name, changed)
    account = context.index.read(lambda snapshot: find_account(context.settings, snapshot, name))
    await count_account_uploads(context, account.canonical_id)
    return get_account_quota(context, name)


def list_account_quotas(
    context: ServiceContext, after: str = ""
) -> tuple[list[AccountQuotaView], str]:
    """Returns a page of quotas, and the marker of the next page or an empty string."""
    with context.index.snapshot() as snapshot:
        values, last = _page(context.settings, snapshot, ACCOUNT_QUOTA, after)
        return [_quota_view(snapshot, account, quota) for account, quota in values], last


def _quota_view(snapshot: Snapshot, account: Holder, quota: BucketQuota) -> AccountQuotaView:
    size_bytes, count = account_usage(snapshot, account.canonical_id)
    return AccountQuotaView(account.name, quota.max_bytes, quota.max_objects, size_bytes, count)


# --- Storage
async def put_attribute[T](
    context: ServiceContext,
    kind: EntityKind[T],
    user_id: str,
    value: T | None,
    replaced: bytes | None = None,
) -> None:
    """Stores or removes one of the `LIMIT_KINDS`.

    Raises:
        OperationAborted: The stored value differs from `replaced`, which is None for no value.
    """
    seen = EntityWrite(kind.key(user_id), replaced)
    await commit_writes(context, kind.write(user_id, value), seen=(seen,))


async def _change_attribute[T](
    context: ServiceContext,
    kind: EntityKind[T],
    scope: Scope,
    name: str,
    changed: Callable[[T | None], T | None],
) -> None:
    async def attempt() -> None:
        with context.index.snapshot() as snapshot:
            holder = find_holder(context.settings, snapshot, scope, name)
            stored = stored_value(snapshot, kind.key(holder.canonical_id))
        value = changed(None if stored is None else kind.codec.decode(stored))
        if value is None:
            _check_removal(context.settings, kind, holder)
        await put_attribute(context, kind, holder.canonical_id, value, stored)

    await retry_if_overtaken(attempt)


def _check_removal(settings: ServiceSettings, kind: EntityKind[Any], holder: Holder) -> None:
    root_account_id = derived_account_id(settings.users[0].canonical_id)
    name = holder.name.replace(f"{root_account_id}/", "/")
    if (kind.number, name) in settings.declared.limits:
        refusal = declared_removal_message(f"The setting {kind.name} of {holder.name}")
        raise InvalidRequest(f"{refusal} You can change the limits without a restart.")


def _page[T](
    settings: ServiceSettings, snapshot: Snapshot, kind: EntityKind[T], after: str
) -> tuple[list[tuple[Holder, T]], str]:
    """Returns the values after a canonical ID, and the last ID if more values may follow."""
    prefix = kind_prefix(kind.number)
    start = entity_row_key(kind.key(after)) + b"\0" if after else prefix
    rows = snapshot.scan(Table.ENTITIES, start, prefix_end(prefix), ROWS_PER_PAGE)
    entities = ENTITY.decode_all([value for _, value in rows])
    values = [
        (Holder(each.key.owner, name), kind.codec.decode(each.value))
        for each in entities
        if each.value is not None and (name := user_name_of(settings, snapshot, each.key.owner))
    ]
    return values, entities[-1].key.owner if len(rows) == ROWS_PER_PAGE else ""
