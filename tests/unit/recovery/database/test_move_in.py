"""Choosing the node whose metadata is moved, and resuming a copy."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.errors import ConfigurationError
from rucket.recovery.database.contents import differences
from rucket.recovery.database.embedded_metadata import NodeReport
from rucket.recovery.database.move_in import next_nodes

CURRENT = NodeReport(term=2, last=10, has_backlog=True, committed=9, members=("a", "b", "c"))
_BYTES = st.sampled_from([b"", b"a", b"a\0", b"b", b"c"])
_TABLES = st.dictionaries(_BYTES, st.tuples(_BYTES, _BYTES))


def test_the_last_of_several_equal_nodes_copies_the_metadata():
    assert next_nodes("b", dict.fromkeys("ab", CURRENT)) == ["c"]
    assert next_nodes("c", dict.fromkeys("abc", CURRENT)) == []


@pytest.mark.parametrize("flaw", [{"last": 9}, {"term": 1, "last": 99}, {"has_backlog": False}])
def test_a_node_that_may_lack_writes_never_copies_the_metadata(flaw):
    reports = {"a": CURRENT, "b": CURRENT, "c": CURRENT._replace(**flaw)}

    assert next_nodes("c", reports) == ["a"]


def test_no_node_is_chosen_if_a_committed_command_would_be_lost():
    reports = {"a": CURRENT, "b": CURRENT, "c": CURRENT._replace(term=0, last=11, committed=11)}

    with pytest.raises(ConfigurationError, match="disagree"):
        next_nodes("a", reports)


@given(_TABLES, _TABLES)
def test_a_resumed_copy_writes_exactly_the_differences(wanted, present):
    rows = [iter(sorted((key, *row) for key, row in table.items())) for table in (wanted, present)]

    changed = {key for key in wanted | present if wanted.get(key) != present.get(key)}

    assert dict(differences(*rows)) == {key: wanted.get(key) for key in changed}
