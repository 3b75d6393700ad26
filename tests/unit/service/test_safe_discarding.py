"""Failed commits and requests from peers delete a blob only if no object can need it."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import (
    CommitUnknownError,
    DeviceUnavailableError,
    OverloadedError,
    StorageFullError,
)
from rucket.model.names import BlobId
from rucket.model.records import Content, Extent
from rucket.service.garbage.peer_deletions import permit_peer_deletion
from rucket.service.geo.requests.region_commits import RegionCommits
from rucket.service.s3.ingest import commit_new_blobs, discard, store_small_blob
from rucket.state.commands import DeleteObject, PutObject
from tests.unit.service.world import World
from tests.unit.state.applied_log import an_id, metadata

if TYPE_CHECKING:
    from collections.abc import Callable


def _written() -> tuple[World, PutObject]:
    world = World()
    blob_id = world.run(store_small_blob(world.gateway, "STANDARD", b"data"))
    content = Content(extents=(Extent(blob_id, 4),))
    return world, PutObject(an_id(1), world.bucket.bucket_id, "key", metadata(), content)


def _raising(error: BaseException) -> Callable[..., None]:
    def fail(*_: object) -> None:
        raise error

    return fail


def test_a_failure_to_reach_other_regions_keeps_the_committed_blob() -> None:
    """A device error after the local commit is reported as an unknown outcome."""
    world, put = _written()
    global_writes = SimpleNamespace(replicate=_raising(DeviceUnavailableError("cannot read")))
    gateway = replace(world.gateway, commits=RegionCommits(world.commits, "eu", global_writes))

    with pytest.raises(CommitUnknownError, match="committed in this region"):
        world.run(commit_new_blobs(gateway, put, put.content))

    assert world.blobs.finished


def test_a_referenced_blob_survives_a_wrong_refusal() -> None:
    """The index is checked even if the error says that nothing happened."""
    world, put = _written()
    world.commits.after = _raising(StorageFullError("full"))

    with pytest.raises(StorageFullError):
        world.run(commit_new_blobs(world.gateway, put, put.content))

    assert world.blobs.finished


def test_a_blob_cannot_be_discarded_after_an_unknown_outcome() -> None:
    """The command may still be committed, whatever cleanup the caller attempts."""
    world, put = _written()
    world.commits.before = _raising(CommitUnknownError("no response"))
    with pytest.raises(CommitUnknownError):
        world.run(commit_new_blobs(world.gateway, put, put.content))

    world.run(discard(world.gateway, put.content))

    assert world.blobs.finished


def test_the_blob_of_a_shed_commit_is_discarded() -> None:
    """An overloaded node has not accepted the command."""
    world, put = _written()
    world.commits.before = _raising(OverloadedError("busy"))

    with pytest.raises(OverloadedError):
        world.run(commit_new_blobs(world.gateway, put, put.content))

    assert not world.blobs.finished


@pytest.mark.parametrize(
    ("state", "is_deleted"), [("current", False), ("catches up", True), ("full", True)]
)
def test_a_peer_cannot_delete_a_blob_that_a_current_index_references(
    state: str, *, is_deleted: bool
) -> None:
    """A node that lags catches up first, and a node that cannot catch up trusts the peer."""
    world, put = _written()
    world.commits.apply(put)

    async def read_barrier() -> None:
        if state == "full":
            raise DeviceUnavailableError("no free space")
        if state == "catches up":
            world.commits.apply(DeleteObject(an_id(2), put.bucket_id, "key"))

    gateway = replace(world.gateway, cluster=SimpleNamespace(read_barrier=read_barrier))
    permit = world.run(permit_peer_deletion(gateway, [BlobId(put.content.extents[0].blob_id)]))

    assert bool(permit.blob_ids) == is_deleted
