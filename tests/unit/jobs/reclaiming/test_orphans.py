"""Orphan removal never leaves a committed object without its bytes.

Every blob of the fake store looks hours old, as after a clock step or a long pause.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.jobs.reclaiming.garbage import remove_orphans
from rucket.model.errors import DeviceUnavailableError
from rucket.model.names import BlobId
from rucket.model.records import Content, Extent, Part
from rucket.ports.index import Table
from rucket.service.commits import new_commit_id
from rucket.service.s3.ingest import commit_new_blobs, committing, store_small_blob
from rucket.state.commands import (
    AbandonBlobs,
    MergeVersion,
    MoveContent,
    MoveExtent,
    PutObject,
    PutPart,
)
from rucket.state.inspection.recount import all_rows
from rucket.state.outcomes import Committed
from rucket.state.rules import abandoned_blobs
from rucket.state.rules.abandoned_blobs import UPLOAD_EXPIRED
from rucket.state.versions.object_versions import name_of
from tests.unit.service.world import World
from tests.unit.state.applied_log import metadata

if TYPE_CHECKING:
    from rucket.model.records import Record


@pytest.fixture
def world() -> World:
    return World()


def _write(world: World) -> Content:
    blob_id = world.run(store_small_blob(world.gateway, "STANDARD", b"data"))
    return Content(extents=(Extent(blob_id, 4),))


def _put(world: World, content: Content) -> PutObject:
    bucket_id = world.bucket.bucket_id
    return PutObject(new_commit_id(world.gateway), bucket_id, "key", metadata(), content)


def _commit(world: World, content: Content) -> Record:
    return world.run(commit_new_blobs(world.gateway, _put(world, content), content))


def _abandon_another(world: World) -> None:
    world.commits.apply(AbandonBlobs(new_commit_id(world.gateway), (b"x" * 16,)))


def test_a_commit_after_the_removal_of_its_blob_fails(world: World) -> None:
    """The client gets a transient error instead of an object without bytes."""
    content = _write(world)
    assert world.run(remove_orphans(world.gateway)) == 1

    with pytest.raises(DeviceUnavailableError, match="removed as an orphan"):
        _commit(world, content)

    with world.index.snapshot() as snapshot:
        assert not list(all_rows(snapshot, Table.OBJECTS))


def test_every_command_that_introduces_blobs_is_rejected_when_late(world: World) -> None:
    """Parts, transitions, re-encoding and versions from other regions are covered too."""
    content = _write(world)
    (extent,) = content.extents
    with committing(world.gateway, _put(world, content), content) as put:
        begun = {"blobs_begun_hlc": put.blobs_begun_hlc}
    world.run(remove_orphans(world.gateway))
    ids = [new_commit_id(world.gateway) for _ in range(4)]
    commands = [
        put,
        PutPart(ids[0], 1, "key", b"upload", 1, Part(0, 4, ""), content, **begun),
        MoveContent(ids[1], 1, "key", name_of(metadata()), Content(), content, "", **begun),
        MoveExtent(ids[2], Table.OBJECTS, b"row", extent, extent, **begun),
        MergeVersion(ids[3], 1, "bucket", "key", metadata(), content, **begun),
    ]

    assert [world.commits.apply(command) for command in commands] == [UPLOAD_EXPIRED] * len(
        commands
    )


def test_a_blob_that_is_committed_during_the_search_is_kept(world: World) -> None:
    """The commit enters the log after the last check and just before `AbandonBlobs`."""
    content = _write(world)
    world.commits.before = lambda _: world.commits.apply(_put(world, content))

    assert world.run(remove_orphans(world.gateway)) == 0
    assert list(world.blobs.finished) == [content.extents[0].blob_id]


def test_removing_other_orphans_does_not_fail_a_slow_write(world: World) -> None:
    """Only the listed blobs are barred."""
    content = _write(world)
    _abandon_another(world)

    assert isinstance(_commit(world, content), Committed)


def test_a_write_that_is_older_than_an_expired_list_fails(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Lists do not accumulate, and their expiry does not let a late commit through."""
    monkeypatch.setattr(abandoned_blobs, "RETENTION_MS", 0)
    late = _write(world)
    world.run(remove_orphans(world.gateway))
    _abandon_another(world)

    with world.index.snapshot() as snapshot:
        assert len(list(all_rows(snapshot, Table.META, b"abandoned/"))) == 1
    with pytest.raises(DeviceUnavailableError):
        _commit(world, late)
    assert isinstance(_commit(world, _write(world)), Committed)


def test_a_node_removes_only_its_own_bytes_of_an_orphan(world: World) -> None:
    """`delete` would reach all nodes."""
    removed: list[BlobId] = []

    class ClusterBlobs:
        list_ids = world.blobs.list_ids
        delete_local = removed.append

    content = _write(world)
    world.run(remove_orphans(replace(world.gateway, blobs=ClusterBlobs())))

    assert removed == [BlobId(content.extents[0].blob_id)]
