"""Edits that follow a failed `up` or an outage, or that apply to only a part of the stack."""

import pytest

from rucket_platform.provider.plan import planner
from rucket_platform.provider.plan.ledger import Kind
from tests.unit.platform.provider.plan.memory_world import MemoryWorld

_OBJECTS = "arn:aws:s3:::photos/*"
_GRANT = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": _OBJECTS}
_POLICY = {"policy": {"Version": "2012-10-17", "Statement": [_GRANT]}}
_PHOTOS = {"name": "photos", "force_destroy": True}
_COPIED = _PHOTOS | {"copies": {"regions": ["us"]}}


@pytest.fixture
def world(monkeypatch):
    return MemoryWorld(monkeypatch)


def up(world, eu=(), us=(), **options):
    regions = [{"name": "eu", "buckets": list(eu)}, {"name": "us", "buckets": list(us)}]
    return world.run("up", {"replicate": False, "regions": regions}, {}, **options)


def test_the_revert_of_a_failed_up_resets_the_settings_that_it_added(world):
    up(world, [_PHOTOS])
    up(world, [_PHOTOS | _POLICY], is_interrupted=True)

    assert "remove policy from bucket photos" in up(world, [_PHOTOS]).text
    assert not world.is_public("eu", "photos")


def test_the_revert_of_a_failed_up_resets_the_settings_of_a_bucket_that_it_keeps(world):
    up(world)
    up(world, [_PHOTOS | _POLICY], is_interrupted=True)
    world.put("eu", "photos", "cat.jpg", ())

    assert up(world).is_done
    assert world.has("eu", "photos", "cat.jpg")
    assert not world.is_public("eu", "photos")


def test_the_revert_of_a_failed_up_keeps_a_setting_that_the_bucket_already_had(world):
    up(world, [_PHOTOS])
    world.set_policy("eu", "photos")
    up(world, [_PHOTOS | _POLICY], is_interrupted=True)

    assert up(world, [_PHOTOS]).is_done
    assert world.is_public("eu", "photos")


@pytest.mark.parametrize("region", ["eu", "us"])
def test_a_source_is_not_erased_if_the_backlog_of_its_copy_is_unknown(world, region):
    up(world, [_COPIED])
    world.put("eu", "photos", "late.jpg", ())
    world.stop(region)

    refused = up(world, us=[_PHOTOS])

    assert not refused.is_done
    assert "cannot check whether its copy in region us is complete" in refused.text
    assert up(world, [_COPIED]).is_done
    assert world.has("eu", "photos", "late.jpg")
    assert "erase bucket photos in region eu" in up(world, us=[_PHOTOS]).text


def test_a_source_is_not_erased_if_its_copy_has_lost_its_key_and_has_a_backlog(world, monkeypatch):
    up(world, [_COPIED])
    world.delete("us", (Kind.COPY_KEY, "photos/eu/us"))
    monkeypatch.setattr(planner, "copy_backlog", lambda *_: "late.jpg has not arrived")

    assert "has not finished copying" in up(world, us=[_PHOTOS]).text


def test_stopping_a_copy_with_an_unknown_backlog_is_reported(world):
    up(world, [_COPIED])
    world.stop("us")

    stopped = up(world, [_PHOTOS], [_PHOTOS])

    assert stopped.is_done
    assert "may lack objects" in stopped.text
