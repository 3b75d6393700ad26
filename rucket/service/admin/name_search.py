"""Searches the names of buckets and users, one bounded page at a time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table
from rucket.state.rows import find_bucket, find_user, owner_prefix, prefix_end

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.records import BucketInfo, User
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


ROWS_PER_SLICE: Final = 200
SLICES_MAX: Final = 100
"""The maximum number of index scans per page. Each scan reads up to `ROWS_PER_SLICE` rows.

At this limit, the page is returned even if it is short or empty.
"""


async def search_buckets(
    context: ServiceContext,
    owner_id: str,
    page: tuple[str, str, int],
    is_visible: Callable[[BucketInfo], bool],
) -> tuple[list[BucketInfo], str]:
    """Returns a page of an account's buckets, and the marker of the next page or an empty string.

    Args:
        page: The lowercase text that names must contain, the marker, and the page size.
    """

    def load(snapshot: Snapshot, name: str) -> BucketInfo | None:
        bucket = find_bucket(snapshot, name)
        return bucket if bucket is not None and is_visible(bucket) else None

    return await _search(context, Table.BUCKETS_BY_OWNER, owner_prefix(owner_id), page, load)


async def search_iam_users(
    context: ServiceContext, account_id: str, page: tuple[str, str, int]
) -> tuple[list[User], str]:
    """Returns a page of an account's IAM users. See `search_buckets`."""

    def load(snapshot: Snapshot, name: str) -> User | None:
        return find_user(snapshot, f"{account_id}/{name}")

    return await _search(context, Table.USERS, f"{account_id}/".encode(), page, load)


async def search_account_names(
    context: ServiceContext, page: tuple[str, str, int]
) -> tuple[list[str], str]:
    """Returns a page of account names, both configured and stored. See `search_buckets`."""
    search, after, limit = page
    names: set[str] = set()
    start = after.encode() + b"\0" if after else b""
    while len(names) <= limit:
        with context.index.snapshot() as snapshot:
            rows = snapshot.scan(Table.USERS, start, None, ROWS_PER_SLICE)
        found = (key.decode() for key, _ in rows if b"/" not in key)
        names.update(name for name in found if search in name.lower())
        if len(rows) < ROWS_PER_SLICE:
            break
        # Skip the remaining IAM users of an account. "0" follows "/".
        account_id, slash, _ = rows[-1][0].partition(b"/")
        start = account_id + b"0" if slash else rows[-1][0] + b"\0"
        await context.tasks.sleep(0)
    configured = (user.name for user in context.settings.users)
    names.update(name for name in configured if name > after and search in name.lower())
    ordered = sorted(names)
    return ordered[:limit], ordered[limit - 1] if len(ordered) > limit else ""


async def _search[T](
    context: ServiceContext,
    table: Table,
    prefix: bytes,
    page: tuple[str, str, int],
    load: Callable[[Snapshot, str], T | None],
) -> tuple[list[T], str]:
    search, after, limit = page
    found: list[T] = []
    last_found = ""
    for _ in range(SLICES_MAX):
        start = prefix + after.encode() + b"\0" if after else prefix
        with context.index.snapshot() as snapshot:
            rows = snapshot.scan(table, start, prefix_end(prefix), ROWS_PER_SLICE)
            for key, _value in rows:
                after = key[len(prefix) :].decode()
                item = load(snapshot, after) if search in after.lower() else None
                if item is None:
                    continue
                if len(found) == limit:
                    return found, last_found
                found.append(item)
                last_found = after
        if len(rows) < ROWS_PER_SLICE:
            return found, ""
        await context.tasks.sleep(0)
    return found, after
