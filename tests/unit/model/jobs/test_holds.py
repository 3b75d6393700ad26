"""Holds use bounded memory, and each reason is documented with a command that exists."""

import pytest

from rucket.model.jobs.holds import HOLDS_PER_JOB_MAX, Hold, HoldReason, Holds
from tests.support.paths import REPOSITORY

DOCS = REPOSITORY / "docs"


def test_many_holds_are_counted_in_a_bounded_number_of_entries():
    holds = Holds()
    for number in range(1000):
        holds.add(Hold(HoldReason.REGION_BEHIND, "", f"bucket-{number // 2}", f"key-{number}"))
    holds.add(Hold(HoldReason.FAILING, "", "last"))

    found = list(holds)
    assert len(found) == HOLDS_PER_JOB_MAX + 1
    assert sum(each.count for each in found) == 1001
    assert [found[1].scope, found[-1].scope] == ["bucket-1/key-2 and 1 more", "last"]


@pytest.mark.parametrize("reason", HoldReason)
def test_a_reason_is_in_the_manual_and_names_a_real_command(reason):
    assert f"| `{reason}`" in (DOCS / "reference" / "jobs.md").read_text()
    command = reason.command("rebalance").removesuffix(" rebalance").removesuffix(" --help")
    assert f"# {command}\n" in (DOCS / "reference" / "cli.md").read_text()
