"""Bytes move to where another storage class keeps them."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.jobs.reclaiming.garbage import ORPHAN_AGE_MS_MIN
from rucket.model.errors import ConditionalRequestConflict, CorruptionError
from rucket.service.s3.content_moving import move_to_class
from rucket.state.commands import DeleteObject
from rucket.state.rows import reference_count
from rucket.state.versions.object_versions import name_of
from tests.unit.fakes import FakeClock
from tests.unit.service.actions import find, read
from tests.unit.service.payloads import content
from tests.unit.service.world import World

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

BODIES = [content(3 * 1024 * 1024), b"", b"rest"]
HALF_AN_HOUR_S = 30 * 60


def _move(world: World, gateway: ServiceContext | None = None) -> None:
    version = name_of(find(world, "a"))
    gateway = gateway or world.gateway
    world.run(move_to_class(gateway, world.bucket, "a", version, "STANDARD_IA"))


@pytest.fixture
def world() -> World:
    world = World()
    world.put_of_blobs("a", BODIES)
    return world


def test_all_blobs_move_at_once(world: World) -> None:
    """Empty ones as well; nothing is open afterwards."""
    before = set(world.blobs.finished)

    _move(world)

    assert find(world, "a").storage_class == "STANDARD_IA"
    moved = [data for blob_id, data in world.blobs.finished.items() if blob_id not in before]
    assert moved == BODIES
    assert not world.blobs.open_readers
    assert not world.blobs.open_writers


def test_copies_are_named_before_they_pass_for_orphans(world: World) -> None:
    """Of an object that takes longer to move than blobs may be without a row that names them."""
    bodies = [content(1000, salt=number) for number in range(6)]
    world.put_of_blobs("a", bodies)
    clock, finished_ms = FakeClock(), dict.fromkeys(world.blobs.finished, 0)

    def take_long(call: str) -> None:
        if call != "open":
            return
        clock.now_ms += HALF_AN_HOUR_S * 1000
        for blob_id in [*world.blobs.finished]:
            age_ms = clock.now_ms - finished_ms.setdefault(blob_id, clock.now_ms)
            with world.index.snapshot() as snapshot:
                if age_ms > ORPHAN_AGE_MS_MIN and not reference_count(snapshot, blob_id):
                    del world.blobs.finished[blob_id]

    world.blobs.before = take_long
    _move(world, replace(world.gateway, clock=clock))
    world.blobs.before = lambda _: None

    assert world.run(read(world, "a")) == b"".join(bodies)
    assert find(world, "a").storage_class == "STANDARD_IA"


@pytest.mark.parametrize("is_deleted", [True, False])
def test_a_blob_that_has_gone_meanwhile_was_deleted_or_lost(
    world: World, *, is_deleted: bool
) -> None:
    """Nobody takes the one for the other, and nothing is left of the copies."""
    last = max(world.blobs.finished)

    def lose(call: str) -> None:
        if call == "finish" and last in world.blobs.finished:
            del world.blobs.finished[last]
            if is_deleted:
                command = DeleteObject(world.random.token_bytes(16), world.bucket.bucket_id, "a")
                world.commits.apply(command)

    world.blobs.before = lose
    with pytest.raises(ConditionalRequestConflict if is_deleted else CorruptionError):
        _move(world)

    assert len(world.blobs.finished) == len(BODIES) - 1
    assert not world.blobs.open_readers
    assert not world.blobs.open_writers
