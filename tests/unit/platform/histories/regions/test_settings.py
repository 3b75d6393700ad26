"""The rules for the settings of buckets and identities: guarantees 5 to 7."""

import pytest

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import Kind
from tests.unit.platform.histories.regions.script import Script, conflict


def start_with(policy):
    script = Script()
    script.put("a", "secret")
    script.store("a", policy)
    script.settle()
    return script


@pytest.mark.parametrize(
    ("is_split", "rules"), [(False, {Rule.RESTRICTION_IGNORED}), (True, set())]
)
def test_a_restriction_is_in_force_in_every_region_that_is_not_away(is_split, rules):
    script = start_with("public")
    if is_split:
        script.split()
    script.store("a", "")
    script.probe("b", "secret")
    assert script.broken_rules() == rules


def test_a_reachable_region_must_know_what_a_request_deletes():
    script = start_with("")
    script.store("a", "public")
    script.store("b", "", status=404, code="NoSuchEntity")
    assert script.broken_rules() == {Rule.SETTING_OUTDATED}


def test_a_write_gets_a_version_as_soon_as_versioning_is_enabled():
    script = Script()
    script.store("a", "Enabled", "versioning")
    script.put("b", "data")
    assert script.broken_rules() == {Rule.SETTING_OUTDATED}


@pytest.mark.parametrize(("found", "rules"), [("", set()), ("secret", {Rule.RESTRICTION_LOST})])
def test_a_rollback_holds_although_it_changed_nothing_in_its_region(found, rules):
    script = start_with("private")
    script.split()
    script.store("a", "public")
    script.store("b", "private")
    script.settle(conflict("both-apply"))
    script.add(Kind.GET, "a", "policy", found="public")
    script.probe("a", found)
    assert script.broken_rules() == rules


@pytest.mark.parametrize(("found", "rules"), [("", set()), ("secret", {Rule.REVOCATION_UNDONE})])
def test_a_repeated_grant_does_not_undo_a_revocation(found, rules):
    script = start_with("public")
    script.split()
    script.store("a", "")
    script.store("b", "public")
    script.settle(conflict("both-apply"))
    script.probe("a", found)
    assert script.broken_rules() == rules


@pytest.mark.parametrize(
    ("conflicts", "found", "rules"),
    [
        ([conflict("overwritten")], "secret", set()),
        ([], "secret", {Rule.CONFLICT_UNLISTED}),
        ([conflict("overwritten")], "", {Rule.GRANT_IGNORED}),
    ],
)
def test_the_last_change_wins_and_the_other_is_listed(conflicts, found, rules):
    script = start_with("")
    script.split()
    script.store("a", "private")
    script.store("b", "public")
    script.settle(*conflicts)
    script.probe("a", found)
    assert script.broken_rules() == rules


def test_storing_a_setting_again_ends_its_conflict():
    script = start_with("")
    script.split()
    script.store("a", "private")
    script.store("b", "public")
    script.settle(conflict("overwritten"))
    script.store("a", "public")
    script.settle(conflict("overwritten"))
    assert script.broken_rules() == {Rule.CONFLICT_STAYS}


def test_a_grant_may_be_held_until_the_regions_have_caught_up():
    script = start_with("")
    script.store("a", "public")
    script.probe("a", "")
    assert not script.broken_rules()
    script.settle()
    script.probe("a", "")
    assert script.broken_rules() == {Rule.GRANT_IGNORED}


def test_regions_must_agree_on_concurrent_changes():
    script = start_with("")
    first, second = script.store("a", "private"), script.store("b", "public")
    second.started_s = first.started_s
    script.settle()
    script.add(Kind.GET, "a", "policy", found="private")
    script.add(Kind.GET, "b", "policy", found="public")
    assert script.broken_rules() == {Rule.SETTINGS_DIFFER}


@pytest.mark.parametrize(
    ("policy", "is_split", "rules"),
    [("", False, {Rule.DELETED_DATA_EXPOSED}), ("", True, set()), ("public", False, set())],
)
def test_a_new_grant_exposes_nothing_that_a_reachable_region_had_deleted(policy, is_split, rules):
    script = start_with(policy)
    if is_split:
        script.split()
    script.delete("a")
    script.store("b", "public")
    script.probe("b", "secret")
    assert script.broken_rules() == rules
