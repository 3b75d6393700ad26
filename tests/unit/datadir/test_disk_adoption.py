"""One rule decides whether an empty directory is on a new disk."""

from itertools import product

from rucket.datadir.disk_adoption import Adoption, judge_empty_directory

_NAMES = "is_mounted_as_before", "is_mount_point", "lacks_mount", "is_confirmed"


def _facts_with(verdict):
    cases = (dict(zip(_NAMES, each, strict=True)) for each in product((False, True), repeat=4))
    return [each for each in cases if judge_empty_directory(**each) is verdict]


def test_no_confirmation_makes_up_for_a_missing_mount():
    for facts in _facts_with(Adoption.ADOPT):
        assert not facts["lacks_mount"]
        assert facts["is_mounted_as_before"] or (facts["is_mount_point"] and facts["is_confirmed"])


def test_a_confirmation_is_requested_only_where_it_helps():
    (facts,) = _facts_with(Adoption.UNCONFIRMED)

    assert judge_empty_directory(**facts | {"is_confirmed": True}) is Adoption.ADOPT
