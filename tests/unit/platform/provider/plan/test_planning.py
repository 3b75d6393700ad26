"""The rules of the plan that the seeded edits do not reach."""

import json
from dataclasses import replace

import pytest

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.guards.region_layout import RegionLayout
from rucket_platform.provider.known_keys import surplus_keys
from rucket_platform.provider.plan import storage
from rucket_platform.provider.plan.conversion import first_ledger
from rucket_platform.provider.plan.ledger import (
    Entry,
    Kind,
    OnRemoval,
    RegionLedger,
    decode,
    encode,
    merged,
)
from rucket_platform.provider.plan.planning import make_plan
from rucket_platform.provider.plan.recording import finished, with_intent
from rucket_platform.provider.plan.situation import Contents, Found, Situation

PHOTOS = Entry(Kind.BUCKET, "photos", ("eu",), OnRemoval.ERASE)
APP = Entry(Kind.USER, "App", ("eu",), key_count=1, key_ids=("OLD",))
FULL = Found(2, 10, has_versions=True)


def situation(recorded, declared, found, declared_elsewhere=None, **more):
    if declared_elsewhere is not None:
        more["declared"] = {"eu": declared, "us": declared_elsewhere}
    contents = {"eu": Contents({entry.thing: each for entry, each in found})}
    ledger = {"eu": RegionLedger(1, tuple(recorded))}
    return replace(Situation(ledger, {"eu": declared}, replicates=False, contents=contents), **more)


def steps(found):
    plan = make_plan(found)
    assert not plan.refusals
    return [str(step) for step in plan.removals]


def refusal(found):
    (text,) = make_plan(found).refusals
    return text


def test_the_plan_names_the_size_of_a_bucket_and_the_keys_of_a_user():
    found = situation([PHOTOS, APP], [], [(PHOTOS, FULL), (APP, Found(key_ids=("OLD",)))])

    assert steps(found) == [
        "delete IAM user App in region eu (access key OLD)",
        "erase bucket photos in region eu (2 versions, 10 bytes)",
    ]


def test_a_bucket_that_new_nodes_never_had_is_not_reported_as_erased():
    assert steps(situation([PHOTOS], [], [])) == []


def test_a_key_that_a_restore_has_revived_is_deleted_again():
    removed = situation([APP], [], [(APP, Found(key_ids=("OLD",)))])

    restored = replace(removed, ledger=finished(removed, {}))

    assert steps(restored) == ["delete access key OLD of IAM user App in region eu"]


def test_an_account_that_owns_a_bucket_is_refused():
    alice = Entry(Kind.ACCOUNT, "alice", ("eu",))
    found = situation([alice], [], [(alice, Found(users=((Kind.BUCKET, "own"),)))])

    assert "it owns bucket own" in refusal(found)


def test_a_policy_is_refused_only_for_a_use_that_the_stack_does_not_end():
    policy, group = Entry(Kind.POLICY, "all", ("eu",)), Entry(Kind.GROUP, "ops", ("eu",))
    uses = Found(users=(group.thing, APP.thing))
    found = [(policy, uses), (group, Found()), (APP, Found(key_ids=("OLD",)))]

    assert "by IAM user app." in refusal(situation([policy, group, APP], [group, APP], found))
    attached = replace(APP, settings=("policies",))
    assert steps(situation([policy, group, attached], [group, APP], found)) == [
        "remove policies from IAM user App in region eu",
        "delete IAM policy all in region eu",
    ]


def test_a_new_copy_cannot_inherit_the_erasure_of_existing_objects():
    copy = replace(PHOTOS, inherits_erasure=True)

    assert "could erase them" in refusal(situation([], [copy], [(copy, FULL)]))
    assert steps(situation([], [copy], [(copy, Found())])) == []


def test_a_kept_copy_must_have_no_backlog_unless_its_source_is_given_up():
    key = Entry(Kind.COPY_KEY, "photos/us/eu")
    found = situation([PHOTOS, key], [PHOTOS], [(PHOTOS, FULL), (key, Found())])
    found = replace(found, declared={"eu": [PHOTOS], "us": []}, backlogs={key.name: "a is late"})

    assert "a is late" in refusal(found)
    assert len(steps(replace(found, lost=frozenset({"us"})))) == 1


def test_the_revert_of_a_failed_up_keeps_a_bucket_that_it_adopted():
    failed = situation([], [replace(PHOTOS, settings=("policy",))], [(PHOTOS, FULL)])

    assert steps(replace(failed, ledger=with_intent(failed, "eu"), declared={"eu": []})) == []


def test_a_region_that_returns_to_the_stack_erases_nothing():
    found = situation([PHOTOS], [], [(PHOTOS, FULL)])

    assert steps(replace(found, ledger={**found.ledger, "us": RegionLedger(2)})) == []


def test_a_copy_of_a_released_stack_is_kept_if_any_region_that_has_it_leaves():
    layouts = [RegionLayout(name, name, buckets={"photos": True}) for name in ("eu", "us")]
    found = situation([], [], [(PHOTOS, FULL)], ledger=first_ledger(layouts, ["eu"], {}))

    assert "only the removed region us declared it" in refusal(found)


def test_the_newest_generation_replaces_an_older_copy():
    old, new = {"eu": RegionLedger(1, (PHOTOS,))}, {"eu": RegionLedger(2, (APP,))}

    assert merged([new, old]) == merged([old, new]) == new


def test_a_ledger_survives_a_damaged_copy(tmp_path):
    layout = RegionLayout("eu", "eu", nodes=["a", "b"], directory=str(tmp_path))
    ledger = {"eu": RegionLedger(3, (PHOTOS, replace(APP, foreign_key_ids=())), (APP,))}
    for node in layout.nodes:
        (tmp_path / node).mkdir()
    storage.write_copies([layout], ledger)

    (tmp_path / "a" / "ledger.json").write_text('{"regions": {"eu": {"gen')

    assert merged(storage.read_copies([layout])) == ledger


def test_a_ledger_of_a_later_release_is_refused():
    document = json.loads(json.dumps(encode({}))) | {"format_version": 2}

    with pytest.raises(ResourceRefused, match="has format 2"):
        decode(document)


def test_a_removed_region_keeps_no_secret_keys(tmp_path):
    (tmp_path / "a").mkdir()
    (keys := tmp_path / "a" / "access-keys.json").write_text('{"users": {"app": "secret"}}')

    storage.erase_saved_keys([RegionLayout("eu", "eu", nodes=["a"], directory=str(tmp_path))])

    assert "secret" not in keys.read_text()


def test_the_revert_of_a_failed_rotation_does_not_delete_the_key_in_use():
    failed = situation([APP], [replace(APP, key_count=2)], [(APP, Found(key_ids=("OLD",)))])
    (pending,) = with_intent(failed, "eu")["eu"].entries

    both = [(APP, Found(key_ids=("OLD", "NEW")))]
    saved = replace(pending, key_ids=("OLD", "NEW"))
    old, new = ({"access_key_id": name} for name in saved.key_ids)

    assert refusal(situation([saved], [APP], both)).endswith("App --access-key-id NEW")
    assert steps(situation([pending], [APP], both)) == []
    assert surplus_keys([old, new], 1, lambda: [old]) == [new]
    assert surplus_keys([old, new], 1, lambda: [old, new]) == [old]
    assert surplus_keys([old, new], 1, list) == [old]
    assert steps(situation([pending], [APP], [(APP, Found(key_ids=("OLD",)))])) == []


def test_a_former_replica_of_an_identity_is_reported_until_its_region_declares_it():
    found = situation([replace(APP, is_shared=True)], [], [(APP, Found(key_ids=("OLD",)))])

    (note,) = make_plan(replace(found, declared={"eu": [], "us": [APP]})).notes

    assert note.startswith("Region eu still has replicas of IAM user App.")
    assert not make_plan(replace(found, declared={"eu": [APP], "us": [APP]})).notes


def test_a_grant_that_a_restore_has_revived_fails_the_up():
    role, public = Entry(Kind.ROLE, "ci", ("eu",)), replace(PHOTOS, settings=("policy", "tags"))
    found = [(role, Found()), (PHOTOS, Found(declaration={"policy": {}, "tags": {}}))]
    removed = situation([role, public], [PHOTOS], found)
    ledger = finished(removed, {})

    plan = make_plan(replace(removed, ledger=ledger))

    assert not plan.removals
    assert [note.partition(",")[0] for note in plan.revived] == [
        "IAM role ci in region eu exists",
        "Bucket photos in region eu has policy",
    ]
    assert not make_plan(replace(removed, ledger=ledger, declared={"eu": [role, public]})).revived
    assert not make_plan(replace(situation([], [PHOTOS], [(PHOTOS, FULL)]), ledger=ledger)).revived
    accepted = replace(removed, ledger=ledger, accepted=frozenset({"ci", "photos"}))
    assert not make_plan(accepted).revived
    assert not finished(accepted, {})["eu"].revoked


@pytest.mark.parametrize("on_removal", [OnRemoval.DELETE, OnRemoval.ERASE])
def test_a_moved_bucket_is_erased_only_if_its_new_declaration_has_force_destroy(on_removal):
    moved = replace(PHOTOS, origins=("us",), on_removal=on_removal)
    plan = make_plan(situation([PHOTOS], [], [(PHOTOS, FULL)], declared_elsewhere=[moved]))

    is_erased = on_removal is OnRemoval.ERASE
    assert (bool(plan.removals), bool(plan.refusals)) == (is_erased, not is_erased)


def test_force_destroy_in_one_region_does_not_erase_a_namesake():
    plain = replace(PHOTOS, on_removal=OnRemoval.DELETE)
    found = situation([plain], [], [(plain, FULL)], declared_elsewhere=[])
    ledger = {**found.ledger, "us": RegionLedger(1, (replace(PHOTOS, origins=("us",)),))}

    assert "In region eu, bucket photos is not empty" in refusal(replace(found, ledger=ledger))
