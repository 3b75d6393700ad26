"""An `up` erases only the buckets that its plan has announced."""

from rucket_platform.provider.guards.region_layout import RegionLayout
from rucket_platform.provider.plan import storage
from tests.unit.platform.provider.plan.memory_world import MemoryWorld


def _stack(*buckets):
    return {
        "replicate": False,
        "regions": [{"name": name, "buckets": [*buckets]} for name in ("eu", "us")],
    }


def test_an_announced_erasure_does_not_cover_a_namesake_in_another_region(monkeypatch):
    world = MemoryWorld(monkeypatch)
    world.run("up", _stack({"name": "photos", "force_destroy": True}), {})
    world.put("us", "photos", "kept", ["us"])
    world.lose_state()
    (complete,) = storage.read_copies([RegionLayout("us", "us")])
    # The only site that knows region us does not respond until the nodes have started.
    copies = iter([[{"eu": complete["eu"]}], [complete]])
    monkeypatch.setattr(storage, "read_copies", lambda _: next(copies))

    outcome = world.run("up", _stack(), {})

    assert "did not include this step: erase bucket photos in region us" in outcome.text
    assert world.has("us", "photos", "kept")
