"""What Pulumi's options, and a missing consent, keep from the plan."""

import pytest

from rucket_platform.provider.plan.ledger import Kind
from tests.unit.platform.provider.plan.memory_world import MemoryWorld

_CONTENTS = {"buckets": [{"name": "photos", "force_destroy": True}], "users": [{"name": "ann"}]}


def _up(world, option=None, **contents):
    topology = {"replicate": False, "regions": [{"name": "eu", **contents}]}
    return world.run("up", topology, {}, option=option)


@pytest.fixture
def world(monkeypatch):
    world = MemoryWorld(monkeypatch)
    assert _up(world, **_CONTENTS).is_done
    world.put("eu", "photos", "cat.jpg", ())
    return world


@pytest.mark.parametrize(
    ("option", "refusal"),
    [
        ("exclude", "leaves out changes to the contents of region eu"),
        ("protect", "User ann in region eu is protected"),
        ("state_delete", "state has lost the contents of region eu"),
        ("skip_checkpoints", "Pulumi has not saved the state of this run"),
        ("no_consent", "would erase bucket photos in region eu"),
    ],
)
def test_a_refused_up_removes_nothing(world, option, refusal):
    (key,) = world.keys("eu", "ann")

    outcome = _up(world, option)

    assert not outcome.is_done
    assert refusal in outcome.text
    assert world.has("eu", "photos", "cat.jpg")
    assert world.accepts("eu", key)


def test_retained_things_stay_after_the_option_has_gone(world):
    (key,) = world.keys("eu", "ann")

    assert "User ann in region eu stays on the servers" in _up(world, "retainOnDelete").text
    assert _up(world).is_done

    assert world.has("eu", "photos", "cat.jpg")
    assert world.accepts("eu", key)


def test_protection_lets_keys_rotate(world):
    for count in (2, 1):
        users = [{"name": "ann", "access_keys": count}]
        assert _up(world, "protect", **_CONTENTS | {"users": users}).is_done


def test_a_key_that_the_stack_has_lost_to_an_account_of_the_same_name_keeps_working(world):
    iam_user = {"users": [{"name": "app", "iam": True}]}
    _up(world, **iam_user)
    (key,) = world.keys("eu", "app")
    topology = {"replicate": False, "regions": [{"name": "eu", "users": [{"name": "app"}]}]}
    world.run("up", topology, {}, option="skip_checkpoints")

    for _ in range(2):
        assert _up(world, **iam_user).is_done

    assert world.accepts("eu", key)


def test_an_empty_bucket_is_deleted_without_consent(world):
    world.delete("eu", (Kind.BUCKET, "photos"))
    _up(world, **_CONTENTS)

    assert "delete bucket photos in region eu (empty)" in _up(world, "no_consent").text


def test_an_unfinished_up_withdraws_the_permission_to_erase(world):
    topology = {"replicate": False, "regions": [{"name": "eu", "buckets": [{"name": "photos"}]}]}
    world.run("up", topology, {}, is_interrupted=True)

    assert "bucket photos is not empty" in _up(world).text
