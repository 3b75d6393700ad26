"""Joining a region to the others. A new region joins by itself; one that has data waits for its
operator, who is shown the conflicts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import InvalidRequest
from rucket.ports.index import Table
from rucket.service.commits import committed, new_commit_id
from rucket.state.commands import JoinRegions
from rucket.state.recount import all_rows
from rucket.state.registers import Kind, find_register
from rucket.state.rows import BUCKET, USER
from rucket.state.rules.bucket_merging import joined_as

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.gateway import Gateway


class Joining(msgspec.Struct, frozen=True):
    """The buckets and users that a region brings.

    Attributes:
        buckets: that it had before it knew of the others: each is shared from then on with those
            of the same name and owner elsewhere.
        is_planned: whether nothing was changed.
    """

    region: str
    buckets: tuple[str, ...]
    users: tuple[str, ...]
    is_planned: bool


async def join_if_new(gateway: Gateway) -> bool:
    """Joins if the region has no data from a time on its own. Returns whether it has joined."""
    with gateway.index.snapshot() as snapshot:
        if joined_as(snapshot):
            return True
        buckets, users = _from_before(snapshot)
        if buckets or users:
            return False
    await _join(gateway)
    return True


async def join(gateway: Gateway, *, is_planned: bool) -> Joining:
    """Joins with all data of the region.

    Raises:
        InvalidRequest: it knows of no others, or has joined already.
    """
    if not gateway.settings.other_regions:
        raise InvalidRequest("This server knows of no other regions; set [geo].")
    with gateway.index.snapshot() as snapshot:
        if joined_as(snapshot):
            raise InvalidRequest("This region has joined the others already.")
        buckets, users = _from_before(snapshot)
    if not is_planned:
        await _join(gateway)
    return Joining(gateway.settings.region, buckets, users, is_planned)


async def _join(gateway: Gateway) -> None:
    commit_id = new_commit_id(gateway)
    committed(await gateway.commits.commit(JoinRegions(commit_id, gateway.settings.region)))


def _from_before(snapshot: Snapshot) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """The buckets and users that were made without other regions."""
    buckets = tuple(
        name
        for name in _names(snapshot, Table.BUCKETS)
        if find_register(snapshot, Kind.BUCKET, name) is None
    )
    users = tuple(
        name
        for name in _names(snapshot, Table.USERS)
        if find_register(snapshot, Kind.USER, name) is None
    )
    return buckets, users


def _names(snapshot: Snapshot, table: Table) -> list[str]:
    codec = BUCKET if table is Table.BUCKETS else USER
    return [codec.decode(value).name for _, value in all_rows(snapshot, table)]
