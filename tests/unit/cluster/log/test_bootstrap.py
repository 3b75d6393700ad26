"""Which node begins a cluster."""

from __future__ import annotations

import pytest

from rucket.cluster.consensus.messages import Handshake
from rucket.cluster.log.bootstrap import choose_bootstrap_node

EMPTY = Handshake("a/1", (), 0)
ANOTHER = Handshake("b/1", (), 0)
WITH_DATA = Handshake("c/1", (), 7)
ALSO_WITH_DATA = Handshake("d/1", (), 7)
LOST = Handshake("e/1", (), 1, had_data=True)
LOST_ITS_JOURNAL = Handshake("f/1", (), 7, had_data=True)


@pytest.mark.parametrize(
    ("greetings", "founder", "trouble"),
    [
        pytest.param([EMPTY, ANOTHER], "a/1", "", id="all are new"),
        pytest.param([EMPTY], "", "", id="one is awaited"),
        pytest.param([EMPTY, WITH_DATA], "c/1", "", id="one was a server on its own"),
        pytest.param([WITH_DATA, ALSO_WITH_DATA], "", "keep the old directories", id="two were"),
        pytest.param(
            [EMPTY, LOST],
            "",
            "has been lost on e",
            id="one has lost its cluster",
        ),
        pytest.param([LOST], "", "has been lost on e", id="nobody else is there"),
        pytest.param(
            [EMPTY, LOST_ITS_JOURNAL], "", "has been lost on f", id="one has lost its journal"
        ),
        pytest.param([LOST, WITH_DATA], "c/1", "", id="another one was recovered"),
    ],
)
def test_who_had_data_of_a_cluster_founds_none(
    greetings: list[Handshake], founder: str, trouble: str
) -> None:
    """It may have been the last one that had it, and the others look as if they were new."""
    chosen, why_not = choose_bootstrap_node(greetings, 2)

    assert chosen == founder
    assert trouble in why_not
    assert bool(trouble) == bool(why_not)
