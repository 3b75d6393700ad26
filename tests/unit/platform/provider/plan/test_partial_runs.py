"""`pulumi up --target` and `--exclude` leave out the resources that record and remove contents."""

import pytest
from pulumi.provider.experimental.provider import CheckRequest, DeleteRequest

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.engine import operation
from rucket_platform.provider.properties import to_engine
from rucket_platform.provider.rucket_provider import RucketProvider
from tests.unit.platform.provider.fake_nodes import FakeSubstrate
from tests.unit.platform.provider.plan.memory_world import MemoryWorld

_URN = (
    "urn:pulumi:test::rucket::rucket:platform:Deployment$rucket:platform:Region$"
    "rucket:platform:Bucket::eu-photos"
)
_KEPT = {"bucket": "photos", "force_destroy": False}
_FORCED = {"bucket": "photos", "force_destroy": True}


@pytest.fixture
def engine(monkeypatch):
    return lambda *words: monkeypatch.setattr(operation, "_engine_arguments", lambda: list(words))


def check(old, new):
    request = CheckRequest(_URN, to_engine(old, frozenset()), to_engine(new, frozenset()), b"")
    return RucketProvider(FakeSubstrate()).check(request)


def delete():
    request = DeleteRequest(_URN, "photos", to_engine(_KEPT, frozenset()), 0)
    return RucketProvider(FakeSubstrate()).delete(request)


@pytest.mark.parametrize("words", [("--exclude", _URN), (f"--exclude={_URN}",), ("-t", "other")])
def test_a_partial_up_deletes_nothing(monkeypatch, engine, words):
    world = MemoryWorld(monkeypatch)

    def up(*buckets):
        regions = [{"name": "eu", "buckets": list(buckets)}]
        return world.run("up", {"replicate": False, "regions": regions}, {})

    engine("up", *words)
    assert up({"name": "photos", "force_destroy": True}).is_done
    world.put("eu", "photos", "cat.jpg", ())

    assert "without `--target` or `--exclude`" in up().text
    assert world.has("eu", "photos", "cat.jpg")


@pytest.mark.parametrize("old", [{}, _FORCED])
async def test_a_targeted_up_refuses_a_change_that_the_ledger_must_record(engine, old):
    engine("up", "--target", _URN)

    with pytest.raises(ResourceRefused, match="without `--target`"):
        await check(old, _KEPT)


async def test_a_targeted_up_can_change_a_setting(engine):
    engine("up", "--target", _URN)

    assert not (await check(_KEPT, _KEPT | {"tags": {"team": "web"}})).failures


async def test_a_targeted_up_does_not_report_a_deletion_that_it_leaves_out(engine):
    engine("up", "--target", _URN)
    with pytest.raises(ResourceRefused, match="without `--target`"):
        await delete()

    engine("destroy", "--target", _URN)
    await delete()
