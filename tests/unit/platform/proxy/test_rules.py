"""Tests rule validation, rule files and the selection of requests."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket_platform.errors import FaultError
from rucket_platform.proxy.operations import S3Call
from rucket_platform.proxy.rule_set import RULE_COUNT_MAX, RuleSet
from rucket_platform.proxy.rules import Fault, Rule, parse_rule, read_rules


def active(**fields):
    return RuleSet().add(parse_rule({"fault": "error", **fields}))


def firings(request_count, **fields):
    rule = active(**fields)
    return [number for number in range(1, request_count + 1) if rule.try_fire()]


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"fault": "explode"}, "must be one of: error, delay"),
        ({"times": 1}, "unknown field 'times'.*count"),
        ({"count": 0}, "field `count`"),
        ({"probability": 50}, "field `probability`"),
        ({"probability": float("nan")}, "field `probability`"),
        ({"operation": "put_object"}, "such as PutObject$"),
        ({"operation": []}, "field `operation`"),
        ({"code": "Slowdown"}, "Set `status`.*SlowDown"),
        ({"delay_s": 1}, "applies only to delay"),
        ({"fault": "delay"}, "needs `delay_s`"),
        ({"fault": "drop_write", "operation": "GetObject"}, "cannot be applied"),
    ],
)
def test_an_invalid_rule_is_explained(fields, message):
    with pytest.raises(FaultError, match=message):
        active(**fields)


@given(
    st.sampled_from(Fault),
    st.dictionaries(
        st.sampled_from(Rule.__struct_fields__),
        st.none() | st.integers() | st.floats() | st.text() | st.lists(st.text(), max_size=2),
        max_size=2,
    ),
)
def test_arbitrary_fields_are_rejected_or_give_a_usable_rule(fault, fields):
    with suppress(FaultError):
        rule = active(**{"fault": fault, **fields})
        rule.matches(S3Call("GetObject", "bucket", "key", {}))
        assert rule.try_fire() == rule.fired


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_rule_files_from_any_editor_are_read(tmp_path, encoding):
    path = tmp_path / "rules.toml"
    path.write_bytes('[[rule]]\r\nfault = "hang"\r\nkey = "é*"\r\n'.encode(encoding))

    assert read_rules(path) == [Rule(Fault.HANG, key="é*")]


@pytest.mark.parametrize(
    ("text", "message"),
    [("[[rules]]", "only rules"), ("", "only rules"), ("rule=[{fault='hang'}, {}]", "rule 2: ")],
)
def test_an_invalid_rule_file_is_explained(tmp_path, text, message):
    (tmp_path / "rules.toml").write_text(text)

    with pytest.raises(FaultError, match=f"rules.toml.*{message}"):
        read_rules(tmp_path / "rules.toml")


def test_operation_bucket_and_key_must_all_match():
    rule = active(operation=["GetObject", "HeadObject"], bucket="app-*", key="logs/*.gz")

    assert rule.matches(S3Call("HeadObject", "app-1", "logs/a/b\n.gz", {}))
    assert not rule.matches(S3Call("PutObject", "app-1", "logs/a.gz", {}))
    assert not rule.matches(S3Call("GetObject", "other", "logs/a.gz", {}))
    assert not rule.matches(S3Call("GetObject", "app-1", "LOGS/a.gz", {}))


def test_counters_select_requests():
    assert firings(5, count=2) == [1, 2]
    assert firings(5, after=2, count=1) == [3]
    assert firings(20, after=1, every=3, count=3) == [4, 7, 10]


def test_the_seed_determines_the_random_choice():
    first, same, other = (firings(1000, probability=0.2, seed=seed) for seed in (1, 1, 2))

    assert first == same != other
    assert 150 < len(first) < 250


def test_removing_a_rule_frees_its_slot():
    rules = RuleSet()
    added = [rules.add(Rule(Fault.HANG)) for _ in range(RULE_COUNT_MAX)]
    with pytest.raises(FaultError, match="Remove some"):
        rules.add(Rule(Fault.HANG))

    added[0].remove()

    assert rules.add(Rule(Fault.HANG)).id == RULE_COUNT_MAX + 1
