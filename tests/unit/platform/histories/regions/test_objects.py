"""The rules for objects: guarantees 1 to 4 and 10."""

import pytest

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import Kind
from rucket_platform.histories.regions.checks.checker import find_breaches
from tests.unit.platform.histories.regions.script import Script, hidden


@pytest.fixture
def script():
    return Script()


def test_a_region_must_return_its_own_last_write(script):
    script.put("a", "old")
    script.put("a", "new")
    script.get("a", "old")
    assert script.broken_rules() == {Rule.STALE_READ}


def test_another_region_may_lag_but_not_go_back(script):
    script.put("a", "old")
    script.put("a", "new")
    script.wait()
    for found in ("", "old", "new"):
        script.get("b", found)
    assert not script.broken_rules()
    script.get("b", "old")
    assert script.broken_rules() == {Rule.STALE_READ}


def test_an_object_must_have_the_data_of_its_write(script):
    script.put("a", "one")
    script.get("a", "one", body="other")
    assert script.broken_rules() == {Rule.WRONG_DATA}


def test_a_breach_names_its_guarantee_and_only_its_requests(script):
    script.put("a", "unrelated", key="other")
    write, deletion = script.put("a", "data"), script.delete("b")
    script.settle()
    read = script.get("a", "data")
    script.get("b", "data")
    (breach,) = find_breaches(script.history, script.schedule)
    assert breach.calls == (write, deletion, read)
    assert str(breach).startswith("guarantee 2: ")


def test_requests_within_the_clock_error_may_take_effect_in_either_order():
    script = Script(clock_error_s=0.3)
    script.put("a", "data")
    script.delete("b")
    script.settle()
    script.get("a", "data")
    assert not script.broken_rules()


@pytest.mark.parametrize("found", ["", "data"])
def test_a_deletion_without_a_response_may_or_may_not_take_effect(script, found):
    script.put("a", "data")
    script.delete("b", status=0)
    script.settle()
    script.get("a", found)
    assert script.broken_rules() == {Rule.OBJECT_UNAVAILABLE}


def test_regions_must_agree_on_concurrent_writes():
    script = Script(clock_error_s=0.3)
    script.put("a", "one")
    script.put("b", "two")
    script.settle()
    script.get("a", "one")
    script.get("b", "two")
    assert script.broken_rules() == {Rule.OBJECTS_DIFFER}


def test_regions_must_catch_up(script):
    script.schedule.stalls.append((1.0, "a has pending grants"))
    assert script.broken_rules() == {Rule.NEVER_SETTLES}


@pytest.mark.parametrize(
    ("pause_s", "is_listed", "rules"),
    [(0, False, {Rule.DATA_LOST}), (0, True, set()), (1, False, set())],
)
def test_data_stays_recoverable_unless_its_deletion_may_have_seen_it(
    script, pause_s, is_listed, rules
):
    write = script.put("a", "data")
    script.wait(pause_s)
    script.delete("b")
    script.settle(*[hidden(write)] * is_listed)
    script.list_versions("a")
    assert script.broken_rules() == rules


@pytest.mark.parametrize(("is_isolated", "rules"), [(True, {Rule.DATA_LOST}), (False, set())])
def test_a_third_region_may_relay_a_write(is_isolated, rules):
    script = Script(("a", "b", "c"))
    script.cut("a", "b")
    if is_isolated:
        script.cut("a", "c")
    script.put("a", "data")
    script.wait()
    script.delete("b")
    script.settle()
    script.list_versions("a")
    assert script.broken_rules() == rules


def test_a_restored_conflict_must_have_the_listed_data(script):
    script.add(Kind.RESTORE, "a", "key", etag="lost")
    script.get("a", "other")
    assert script.broken_rules() == {Rule.NOT_RESTORED}


@pytest.mark.parametrize(
    ("is_deleted", "is_listed", "rules"),
    [
        (False, True, set()),
        (True, False, set()),
        (False, False, {Rule.VERSION_LOST}),
        (True, True, {Rule.DELETED_VERSION_STAYS}),
    ],
)
def test_a_version_stays_until_a_request_names_it(script, is_deleted, is_listed, rules):
    write = script.put("a", "data", version="v1")
    if is_deleted:
        script.add(Kind.DELETE_VERSION, "b", "key", version="v1")
    script.settle()
    script.list_versions("a", *[write] * is_listed)
    assert script.broken_rules() == rules


@pytest.mark.parametrize(("is_kept", "rules"), [(True, set()), (False, {Rule.ORIGINAL_DESTROYED})])
def test_an_original_survives_versioning_that_another_region_missed(script, is_kept, rules):
    original = script.put("a", "original")
    script.settle()
    script.split()
    script.store("a", "Enabled", "versioning")
    overwrite = script.put("b", "garbage")
    script.settle()
    script.list_versions("a", overwrite, *[original] * is_kept)
    assert script.broken_rules() == rules


@pytest.mark.parametrize(
    ("is_cut", "found", "rules"),
    [(False, "red", set()), (False, "", {Rule.ATTRIBUTE_MISSED}), (True, "", set())],
)
def test_tags_reach_the_newest_version_in_a_reachable_region(script, is_cut, found, rules):
    script.put("a", "old")
    script.settle()
    if is_cut:
        script.cut()
    script.put("a", "new")
    script.add(Kind.SET_ATTRIBUTE, "b", "key", attribute="tags", value="red")
    script.settle()
    script.get("a", "new")
    script.add(Kind.READ_ATTRIBUTE, "a", "key", attribute="tags", found=found)
    assert script.broken_rules() == rules


@pytest.mark.parametrize(("body", "rules"), [("new", set()), ("old", {Rule.NEWEST_IGNORED})])
def test_a_copy_onto_its_own_key_has_the_newest_data(script, body, rules):
    script.put("a", "old")
    script.settle()
    script.put("a", "new")
    script.add(Kind.COPY, "b", "key", value="copy")
    script.get("b", "copy", body)
    assert script.broken_rules() == rules


def test_a_change_to_tags_may_wait_only_for_a_version_in_transit(script):
    script.put("a", "data")
    script.add(Kind.SET_ATTRIBUTE, "b", "key", attribute="tags", status=503)
    assert not script.broken_rules()
    script.settle()
    script.add(Kind.SET_ATTRIBUTE, "b", "key", attribute="tags", status=503)
    assert script.broken_rules() == {Rule.OBJECT_UNAVAILABLE}


def test_a_copy_may_wait_for_the_deletion_of_the_newest_version(script):
    script.put("a", "data", version="v1")
    script.settle()
    script.add(Kind.DELETE_VERSION, "a", "key", version="v1")
    script.wait()
    script.add(Kind.COPY, "b", "key", value="copy", status=503)
    assert not script.broken_rules()


@pytest.mark.parametrize(
    ("is_global", "rules"), [(True, set()), (False, {Rule.OBJECT_UNAVAILABLE})]
)
def test_only_a_global_bucket_may_refuse_writes_in_a_partition(script, is_global, rules):
    if is_global:
        script.store("a", "a", "placement")
    script.cut()
    script.put("b", "data", status=503)
    assert script.broken_rules() == rules


@pytest.mark.parametrize(("is_kept", "rules"), [(True, set()), (False, {Rule.LOCK_DEFEATED})])
def test_no_deletion_defeats_a_lock(script, is_kept, rules):
    write = script.put("a", "data", version="v1")
    script.settle()
    script.cut()
    script.add(Kind.SET_ATTRIBUTE, "a", "key", attribute="hold", value="on")
    script.add(Kind.DELETE_VERSION, "b", "key", version="v1")
    script.settle()
    script.list_versions("a", *[write] * is_kept)
    assert script.broken_rules() == rules


@pytest.mark.parametrize(
    ("statuses", "rules"),
    [((200, 412), set()), ((200, 200), {Rule.TWO_WINNERS}), ((412, 412), {Rule.NO_WINNER})],
)
def test_conditional_writes_have_one_winner(script, statuses, rules):
    for region, status in zip("ab", statuses, strict=True):
        script.put(region, region, expected="", status=status, code="PreconditionFailed")
    assert script.broken_rules() == rules


def test_a_failed_conditional_write_must_not_beat_the_winner(script):
    script.cut()
    script.put("a", "failed", expected="", status=503)
    script.put("b", "winner", expected="")
    script.settle()
    script.get("a", "failed")
    assert script.broken_rules() == {Rule.TWO_WINNERS}


@pytest.mark.parametrize(("is_released", "rules"), [(True, set()), (False, {Rule.TWO_WINNERS})])
def test_a_lock_has_a_second_winner_only_after_its_release(script, is_released, rules):
    script.put("a", "first", expected="")
    if is_released:
        script.delete("a")
    script.put("b", "second", expected="")
    assert script.broken_rules() == rules


def test_a_condition_sees_a_plain_deletion_in_another_region(script):
    script.put("a", "first", expected="")
    script.delete("b")
    script.put("a", "second", expected="", status=412, code="PreconditionFailed")
    assert script.broken_rules() == {Rule.NO_WINNER}


def test_a_condition_sees_a_plain_write_in_another_region(script):
    script.put("b", "plain")
    script.put("a", "conditional", expected="")
    assert script.broken_rules() == {Rule.CONDITION_IGNORED}


@pytest.mark.parametrize(("has_clients", "rules"), [(True, set()), (False, {Rule.TWO_WINNERS})])
def test_a_new_home_repeats_no_commit_unless_the_old_one_has_clients(script, has_clients, rules):
    script.cut()
    script.declare_away("a", "b", has_clients=has_clients)
    script.put("a", "first", expected="")
    script.put("b", "second", expected="")
    assert script.broken_rules() == rules


@pytest.mark.parametrize(("region", "rules"), [("a", {Rule.OBJECT_UNAVAILABLE}), ("b", set())])
def test_a_conditional_write_fails_only_without_its_home(script, region, rules):
    script.add(Kind.CREATE_BUCKET, "a")
    script.cut()
    script.put(region, "data", expected="", status=503)
    assert script.broken_rules() == rules


@pytest.mark.parametrize(("body", "rules"), [("new", set()), ("old", {Rule.NEWEST_IGNORED})])
def test_a_copy_to_another_key_has_the_newest_data(script, body, rules):
    script.put("a", "old", key="source")
    script.settle()
    script.put("a", "new", key="source")
    script.add(Kind.COPY, "b", "key", value="copy", source="source")
    script.get("b", "copy", body)
    assert script.broken_rules() == rules


@pytest.mark.parametrize(
    ("had_source", "found", "rules"),
    [(True, "", {Rule.COPY_OVERTAKEN}), (True, "copy", set()), (False, "", set())],
)
def test_a_deletion_does_not_overtake_a_copy(script, had_source, found, rules):
    script.put("a", "data", key="source")
    if had_source:
        script.settle()
    script.add(Kind.COPY, "a", "key", value="copy", source="source")
    script.delete("a", "source")
    script.wait()
    script.add(Kind.READ, "b", "source", status=404, code="NoSuchKey")
    script.get("b", found, "data")
    assert script.broken_rules() == rules


@pytest.mark.parametrize(
    ("is_listed", "found", "rules"),
    [(False, "", {Rule.OVERTAKING_DATA_LOST}), (True, "", set()), (False, "upload", set())],
)
def test_a_deletion_that_overtakes_a_write_keeps_its_data(script, is_listed, found, rules):
    original = script.put("a", "data", key="source")
    script.settle()
    script.put("a", "upload")
    script.delete("a", "source")
    script.wait()
    script.add(Kind.READ, "b", "source", status=404, code="NoSuchKey")
    script.add(Kind.LIST_CONFLICTS, "b", subject="", entries=(hidden(original),) * is_listed)
    script.get("b", found)
    assert script.broken_rules() == rules
