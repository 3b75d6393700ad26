"""The rules for bucket names that clients create and delete in several regions."""

import pytest

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import Entry, Kind
from tests.unit.platform.histories.regions.script import BUCKET, Script, conflict


@pytest.fixture
def script():
    script = Script()
    script.history.contested_names.add(BUCKET)
    return script


def create(script, region, **fields):
    script.add(Kind.CREATE_BUCKET, region, **fields)


def test_a_new_bucket_exists_in_every_reachable_region(script):
    create(script, "a")
    script.put("b", "data", status=404, code="NoSuchBucket")
    assert script.broken_rules() == {Rule.BUCKET_OUTDATED}


@pytest.mark.parametrize(
    ("is_split", "rules"), [(False, {Rule.FULL_BUCKET_DELETED}), (True, set())]
)
def test_a_bucket_must_be_empty_in_every_region_that_is_not_away(script, is_split, rules):
    create(script, "a")
    if is_split:
        script.split()
    script.put("a", "data")
    script.add(Kind.DELETE_BUCKET, "b")
    assert script.broken_rules() == rules


@pytest.mark.parametrize("is_recreated", [False, True])
def test_an_object_does_not_come_under_the_grant_of_a_namesake(script, is_recreated):
    if not is_recreated:
        script.split()
    create(script, "a")
    if is_recreated:
        script.split()
        script.add(Kind.DELETE_BUCKET, "b")
    script.put("a", "secret")
    create(script, "b")
    script.store("b", "public")
    script.settle()
    script.probe("a", "secret")
    assert script.broken_rules() == {Rule.FOREIGN_GRANT}


def test_a_grant_covers_a_merged_bucket_once_it_is_stored_again(script):
    script.split()
    create(script, "a")
    script.put("a", "secret")
    create(script, "b")
    script.store("b", "public")
    script.settle()
    script.store("b", "public")
    script.probe("a", "secret")
    assert not script.broken_rules()


@pytest.mark.parametrize(("deletes_rule", "rules"), [(True, {Rule.OBJECT_ERASED}), (False, set())])
def test_a_deleted_rule_erases_nothing_when_its_bucket_returns(script, deletes_rule, rules):
    create(script, "a")
    script.store("a", "expiring", "lifecycle")
    script.split()
    if deletes_rule:
        script.store("a", "", "lifecycle")
    script.add(Kind.DELETE_BUCKET, "a")
    write = script.put("b", "data")
    for listed in ([write], []):
        script.settle()
        script.add(Kind.LIST_BUCKETS, "a")
        script.list_versions("a", *listed)
    assert script.broken_rules() == rules


def test_a_deleted_setting_stays_deleted(script):
    create(script, "a")
    script.store("a", "expiring", "lifecycle")
    script.split()
    script.store("a", "", "lifecycle")
    script.settle()
    script.add(Kind.GET, "b", "lifecycle", found="expiring")
    assert script.broken_rules() == {Rule.SETTING_RETURNS}


def test_a_deny_applies_under_the_new_name(script):
    script.split()
    create(script, "a", actor="other")
    create(script, "b")
    script.store("b", "denying")
    script.put("b", "secret", attributes={"acl": "public"})
    script.settle()
    script.probe("a", "secret", subject=f"{BUCKET}-b")
    assert script.broken_rules() == {Rule.DENY_LOST}


def test_an_object_stays_with_its_owner(script):
    script.split()
    create(script, "a", actor="other")
    create(script, "b")
    write = script.put("b", "secret")
    script.settle()
    script.list_versions("a", write, actor="other")
    assert not script.broken_rules()
    script.add(Kind.LIST_BUCKETS, "a", actor="other", entries=(Entry(BUCKET),))
    assert script.broken_rules() == {Rule.FOREIGN_OWNER}


def test_a_namesake_does_not_lift_a_public_access_block(script):
    script.split()
    create(script, "a")
    script.store("a", "ignoring", "public-access-block")
    script.put("a", "secret", attributes={"acl": "public"})
    create(script, "b")
    script.store("b", "", "public-access-block")
    script.settle()
    script.probe("a", "secret")
    assert script.broken_rules() == {Rule.DENY_LOST}


@pytest.mark.parametrize(
    ("conflicts", "rules"), [([conflict("suspended")], set()), ([], {Rule.GRANT_IGNORED})]
)
def test_a_suspended_grant_is_listed(script, conflicts, rules):
    script.split()
    create(script, "a")
    script.put("a", "secret", key="private/key")
    create(script, "b")
    script.store("b", "public")
    script.settle(*conflicts)
    script.add(Kind.GET, "a", "policy", found="public")
    script.probe("a", "", key="private/key")
    assert script.broken_rules() == rules
