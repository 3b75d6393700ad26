"""The state of earlier releases, in which each bucket and identity was a resource."""

import pytest

from rucket_platform.provider.plan import planner
from rucket_platform.provider.plan.conversion import Conversion, convert, release_protected
from rucket_platform.provider.plan.items import CONTENTS, ROUTING
from rucket_platform.provider.plan.ledger import Entry, Kind, RegionLedger
from rucket_platform.provider.plan.protection import UNPROTECT
from tests.unit.platform.provider.plan.memory_world import MemoryWorld

_REGION = {"urn": "urn::rucket:platform:Region::eu", "type": "rucket:platform:Region"}


def _resource(kind, fields, **options):
    return {
        "urn": f"urn::{kind}::{'-'.join(map(str, fields.values()))}",
        "type": f"rucket:platform:{kind}",
        "parent": _REGION["urn"],
        "inputs": dict(fields),
        "outputs": dict(fields),
        **options,
    }


def test_each_bucket_keeps_its_own_option_and_its_node_stays_protected():
    node = _resource("Node", {"node": "eu-1"})
    protected = _resource("Bucket", {"bucket": "a"}, protect=True, dependencies=[node["urn"]])
    retained = _resource("Bucket", {"bucket": "b"}, retainOnDelete=True)
    resources = [_REGION, node, protected, retained, _resource("Bucket", {"bucket": "c"})]

    assert release_protected(resources)

    assert [each for each in resources if each.get("protect")] == [node]
    guards = {"bucket a": "protect", "bucket b": "retainOnDelete"}
    assert convert(resources).guards == {"eu": guards}
    assert convert(resources, ignores_retention=True).guards == {"eu": {"bucket a": "protect"}}


def test_an_inherited_option_stays_with_the_parent():
    for option in ("protect", "retainOnDelete"):
        bucket = _resource("Bucket", {"bucket": "a"}, **{option: True})
        resources = [_REGION | {option: True}, bucket]
        release_protected(resources)

        assert convert(resources).guards == {}


def test_keys_with_resources_of_their_own_keep_their_order():
    keys = [{"access_key_id": name, "secret_access_key": "s"} for name in ("old", "new")]
    records = [_resource("AccessKey", {"user": "ann", "number": n + 1, **keys[n]}) for n in (1, 0)]

    items = convert([_REGION, *records]).state_of(CONTENTS, "eu")["items"]

    assert items["access keys of ann"]["access_keys"] == keys


def test_the_first_ledger_learns_the_settings_and_the_keys_of_copies():
    conversion = convert(
        [
            _REGION,
            _resource("Bucket", {"bucket": "a", "policy": "p", "versioning": "Enabled"}),
            _resource("BucketRouting", {"bucket": "a", "consistency": "Global"}),
            _resource("CopyKey", {"bucket": "a", "source": "us", "destination": "eu"}),
        ]
    )

    ledger = conversion.completed({"eu": RegionLedger(1, (Entry(Kind.BUCKET, "a"),))})

    assert ledger["eu"].entries == (
        Entry(Kind.BUCKET, "a", settings=("consistency", "policy")),
        Entry(Kind.COPY_KEY, "a/us/eu"),
    )
    assert list(conversion.state_of(ROUTING, "eu")["items"]) == ["replication and routing of a"]


def test_the_first_ledger_learns_the_identities_of_a_region_that_does_not_replicate():
    conversion = convert(
        [
            _REGION,
            _resource("User", {"user": "ann"}),
            _resource("UserKeys", {"user": "ann", "access_keys": [{"access_key_id": "A"}]}),
            _resource("IamUser", {"user": "app", "access_keys": [{"access_key_id": "B"}]}),
            _resource("IamRole", {"role": "ci"}),
        ]
    )

    assert conversion.completed({"eu": RegionLedger(1)})["eu"].entries == (
        Entry(Kind.ACCOUNT, "ann", ("eu",), key_ids=("A",)),
        Entry(Kind.USER, "app", ("eu",), key_ids=("B",)),
        Entry(Kind.ROLE, "ci", ("eu",)),
    )


def _stack(*names):
    buckets = [{"name": name, "force_destroy": True} for name in names]
    return {"replicate": False, "regions": [{"name": "eu", "buckets": buckets}]}


def _converted_world(monkeypatch, option):
    """Return a stack whose bucket `photos` had the option as a resource of its own."""
    world = MemoryWorld(monkeypatch)
    with monkeypatch.context() as patch:
        found = Conversion(guards={"eu": {"bucket photos": option}})
        patch.setattr(planner, "read_conversion", lambda *_, **__: found)
        assert world.run("up", _stack("photos"), {}).is_done
    world.put("eu", "photos", "a", ["eu"])
    return world


@pytest.mark.parametrize("option", ["protect", "retainOnDelete"])
@pytest.mark.parametrize("is_interrupted", [False, True])
def test_an_option_of_an_earlier_release_outlives_the_state(monkeypatch, option, is_interrupted):
    world = _converted_world(monkeypatch, option)
    world.lose_state()
    world.run("up", _stack("photos", "reports"), {}, is_interrupted=is_interrupted)
    world.lose_state()
    assert world.run("up", _stack("photos"), {}).is_done

    # A retained bucket that returns to the stack is retained again.
    for names in ([], ["photos"], []):
        is_refused = option == "protect" and not names
        assert world.run("up", _stack(*names), {}).is_done != is_refused
        assert world.has("eu", "photos", "a")


@pytest.mark.parametrize("option", ["protect", "retainOnDelete"])
def test_a_finished_up_drops_the_option_for_good(monkeypatch, option):
    world = _converted_world(monkeypatch, option)
    world.save_state()
    with monkeypatch.context() as patch:
        patch.setenv(UNPROTECT, "photos")
        assert not world.run("preview", _stack("photos"), {}).is_unchanged
        assert world.run("up", _stack("photos"), {}).is_done
    world.restore_state()

    assert world.run("up", _stack(), {}).is_done
    assert not world.has("eu", "photos", "a")
