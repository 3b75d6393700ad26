"""The rules for requests while a region does not confirm, and for its return."""

import pytest

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import PLACEMENT, Effect, Kind
from rucket_platform.histories.regions.schedule import Cut, Skew
from tests.unit.platform.histories.regions.script import Script

_UNAVAILABLE = {"status": 503, "message": "Region b is down. Run `rucket geo away b`."}
_MISSING = {"status": 404, "code": "NoSuchEntity"}


@pytest.fixture
def script():
    script = Script()
    script.add(Kind.CREATE_BUCKET, "a")
    script.put("a", "secret")
    script.store("a", "public")
    script.settle()
    return script


def withdraw(script, **response):
    script.store("a", "", effect=Effect.WITHDRAWAL, **response)


def slow_down(script):
    script.schedule.cuts.append(Cut("a", "b", script.now_s, is_total=False))


def shift_clock(script):
    script.schedule.skews.append(Skew(30.0, script.now_s))


def test_a_change_must_not_succeed_in_a_partition(script):
    script.cut()
    script.store("a", "private")
    assert script.broken_rules() == {Rule.UNCONFIRMED_SUCCESS}


@pytest.mark.parametrize(
    ("declarations", "rules"),
    [
        ([], {Rule.UNCONFIRMED_SUCCESS}),
        ([("b", "a")], {Rule.UNCONFIRMED_SUCCESS}),
        ([("a", "b")], set()),
    ],
)
def test_only_a_declaration_by_the_new_home_explains_an_unconfirmed_move(
    script, declarations, rules
):
    script.store("a", "a", item=PLACEMENT)
    script.settle()
    for region, declared_by in declarations:
        script.declare_away(region, declared_by)
    script.settle()
    script.cut()
    script.store("b", "b", item=PLACEMENT)
    assert script.broken_rules() == rules


def test_a_declaration_explains_no_move_once_the_home_has_moved_again(script):
    script.declare_away("a", "b")
    script.settle()
    script.store("a", "a", item=PLACEMENT)
    script.settle()
    script.cut()
    script.store("b", "b", item=PLACEMENT)
    assert script.broken_rules() == {Rule.UNCONFIRMED_SUCCESS}


@pytest.mark.parametrize("fault", [slow_down, shift_clock])
@pytest.mark.parametrize(
    ("responses", "rules"),
    [
        ([{}], {Rule.RESTRICTION_IGNORED}),
        ([_UNAVAILABLE], set()),
        ([_UNAVAILABLE, _UNAVAILABLE], set()),
        ([_UNAVAILABLE, {}], {Rule.RESTRICTION_IGNORED}),
        ([_UNAVAILABLE, _MISSING], {Rule.RESTRICTION_IGNORED}),
    ],
)
def test_only_a_503_excuses_a_region_that_ignores_a_withdrawal(script, fault, responses, rules):
    script.schedule.delay_s = 0.0
    fault(script)
    for response in responses:
        withdraw(script, **response)
    script.probe("b", "secret")
    assert script.broken_rules() == rules


@pytest.mark.parametrize(("found", "rules"), [("", set()), ("secret", {Rule.RESTRICTION_IGNORED})])
def test_an_unconfirmed_withdrawal_works_at_once_in_its_region(script, found, rules):
    script.cut()
    withdraw(script, **_UNAVAILABLE)
    script.probe("a", found)
    assert script.broken_rules() == rules


def test_an_unconfirmed_withdrawal_reaches_every_region_later(script):
    script.cut()
    withdraw(script, **_UNAVAILABLE)
    script.settle()
    script.probe("b", "secret")
    assert script.broken_rules() == {Rule.RESTRICTION_LOST}


@pytest.mark.parametrize(
    ("retry", "rules"),
    [
        (_UNAVAILABLE, set()),
        (_MISSING, {Rule.WITHDRAWAL_FORGOTTEN}),
        ({}, {Rule.UNCONFIRMED_SUCCESS}),
    ],
)
def test_the_retry_of_an_unconfirmed_withdrawal_gets_503(script, retry, rules):
    script.cut()
    withdraw(script, **_UNAVAILABLE)
    withdraw(script, **retry)
    assert script.broken_rules() == rules


@pytest.mark.parametrize(("pause_s", "rules"), [(1, set()), (11, {Rule.REFUSED_CHANGE_APPLIED})])
def test_a_refusal_during_a_known_outage_changes_nothing(script, pause_s, rules):
    script.cut()
    script.wait(pause_s)
    script.store("a", "private", **_UNAVAILABLE)
    script.settle()
    script.add(Kind.GET, "b", "policy", found="private")
    assert script.broken_rules() == rules


@pytest.mark.parametrize("message", ["Region b is down.", "Run `geo away`."])
def test_a_refusal_names_the_region_and_the_command(script, message):
    script.cut()
    script.wait(11)
    script.store("a", "private", status=503, message=message)
    assert script.broken_rules() == {Rule.REFUSAL_WITHOUT_ADVICE}


@pytest.mark.parametrize(
    ("response", "rules"), [({}, set()), (_UNAVAILABLE, {Rule.CHANGE_UNAVAILABLE})]
)
class TestRequestsThatSucceedDuringAnOutage:
    def test_a_creation(self, script, response, rules):
        script.cut()
        script.add(Kind.CREATE_BUCKET, "a", subject="new", **response)
        assert script.broken_rules() == rules

    def test_a_change_to_a_new_item(self, script, response, rules):
        script.cut()
        script.add(Kind.CREATE_BUCKET, "a", subject="new")
        script.store("a", "public", subject="new", **response)
        assert script.broken_rules() == rules

    def test_a_request_that_changes_nothing(self, script, response, rules):
        script.cut()
        script.store("a", "public", **response)
        assert script.broken_rules() == rules

    def test_the_start_of_a_session(self, script, response, rules):
        script.cut()
        script.add(Kind.ADMINISTER, "a", subject="", effect=Effect.LOCAL, **response)
        assert script.broken_rules() == rules

    def test_a_change_after_the_region_was_declared_away(self, script, response, rules):
        script.stop()
        script.declare_away("b", "a")
        script.store("a", "private", **response)
        assert script.broken_rules() == rules


def test_a_request_that_changes_nothing_may_wait_for_an_unconfirmed_change(script):
    script.cut()
    script.store("a", "full", "public-access-block", effect=Effect.WITHDRAWAL, **_UNAVAILABLE)
    script.store("a", "public", **_UNAVAILABLE)
    assert not script.broken_rules()


@pytest.mark.parametrize(("is_brief", "rules"), [(False, set()), (True, {Rule.CHANGE_UNAVAILABLE})])
def test_a_short_restart_fails_no_change(script, is_brief, rules):
    script.stop()
    script.schedule.cuts[-1].is_brief = is_brief
    script.store("a", "private", **_UNAVAILABLE)
    assert script.broken_rules() == rules


@pytest.mark.parametrize(("pause_s", "rules"), [(19, set()), (21, {Rule.CHANGE_UNAVAILABLE})])
def test_changes_succeed_twenty_seconds_after_a_link_has_healed(script, pause_s, rules):
    script.cut()
    script.heal()
    script.wait(pause_s)
    script.store("a", "private", **_UNAVAILABLE)
    assert script.broken_rules() == rules


def test_a_bucket_must_be_empty_in_a_region_that_is_cut_off():
    script = Script()
    script.history.contested_names.add("bucket")
    script.add(Kind.CREATE_BUCKET, "a")
    script.cut()
    script.put("a", "data")
    script.add(Kind.DELETE_BUCKET, "b")
    assert script.broken_rules() == {Rule.FULL_BUCKET_DELETED}


@pytest.mark.parametrize(
    ("response", "rules"),
    [
        ({"status": 503}, set()),
        ({"found": "new", "body": "new"}, set()),
        ({"found": "secret", "body": "secret"}, {Rule.STALE_READ}),
    ],
)
def test_a_region_that_returns_serves_nothing_stale(script, response, rules):
    script.stop()
    script.declare_away("b", "a")
    script.put("a", "new")
    script.heal()
    script.add(Kind.READ, "b", "key", **response)
    assert script.broken_rules() == rules


def test_a_wrong_clock_may_reorder_writes_only_while_it_lasts(script):
    shift_clock(script)
    for rules in (set(), {Rule.OUTDATED_OBJECT}):
        first = script.put("a", f"first at {script.now_s}")
        script.put("b", f"second at {script.now_s}")
        script.settle()
        script.get("a", first.value)
        assert script.broken_rules() == rules
