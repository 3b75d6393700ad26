"""Which nodes decide."""

from __future__ import annotations

import dataclasses
from collections import Counter

import pytest

from rucket.cluster.log.links import node_of
from rucket.cluster.log.voters import VoterView, majority_lost_error, next_change
from rucket.model.records import ClusterNode, NodeState


def _settle(seen: VoterView) -> list[str]:
    """The nodes that vote when nothing is left to do."""
    voters = set(seen.voters)
    for _ in range(20):
        there = {*seen.ready, *seen.reachable}
        change = next_change(
            dataclasses.replace(seen, voters=voters, ready=there - voters, reachable=there & voters)
        )
        if change is None:
            return sorted(voters)
        what, name = change
        assert what in ("add", "rem")
        (voters.add if what == "add" else voters.remove)(name)
        assert 2 * len(voters & there) > len(voters), "a majority is in reach all the time"
    raise AssertionError("it never ends")


def _seen(
    voters: str,
    ready: str = "",
    silent: str = "",
    away: str = "",
    gone: str = "",
    leaving: str = "",
) -> VoterView:
    names = {node_of(name): name for name in (*voters.split(), *ready.split())}
    states = dict.fromkeys(gone.split(), NodeState.GONE) | dict.fromkeys(
        leaving.split(), NodeState.LEAVING
    )
    nodes = {
        name: ClusterNode(name, "", state=states.get(name, NodeState.MEMBER)) for name in names
    }
    in_reach = set(voters.split()) - {*silent.split(), *away.split()}
    return VoterView("a/1", voters.split(), ready.split(), in_reach, silent.split(), names, nodes)


@pytest.mark.parametrize(
    ("seen", "voters"),
    [
        (_seen("a/1 b/1 c/1"), "a/1 b/1 c/1"),
        (_seen("a/1 b/1 c/1", "d/1"), "a/1 b/1 c/1"),
        (_seen("a/1 b/1 c/1", "d/1 e/1"), "a/1 b/1 c/1 d/1 e/1"),
        (_seen("a/1 b/1 c/1 d/1"), "a/1 b/1 c/1"),
        (_seen("a/1 b/1 c/1", "c/2", silent="c/1"), "a/1 b/1 c/2"),
        (_seen("a/1 b/1 c/1", "d/1", silent="b/1"), "a/1 c/1 d/1"),
        (_seen("a/1 b/1 c/1", silent="b/1"), "a/1 b/1 c/1"),
        (_seen("a/1 b/1 c/1", "d/1", gone="b"), "a/1 c/1 d/1"),
        (_seen("a/1 b/1 c/1 d/1 e/1", leaving="b"), "a/1 c/1 d/1"),
        (_seen("a/1 b/1 c/1", leaving="b"), "a/1 b/1 c/1"),
        (_seen("a/1 b/1 c/1", "d/1", away="b/1", leaving="c"), "a/1 b/1 d/1"),
        (_seen("a/1 b/1 c/1 d/1 e/1", away="d/1 e/1", leaving="b"), "a/1 c/1 d/1"),
        (_seen("a/1 b/1 c/1 d/1 e/1", "c/2", away="c/1"), "a/1 b/1 c/2 d/1 e/1"),
    ],
    ids=[
        "three of three",
        "a fourth follows",
        "five of five",
        "one too many",
        "who lost its disk",
        "who is silent is replaced",
        "unless there is nobody",
        "who is gone is replaced",
        "four are left of five",
        "who leaves stays until somebody can take its place",
        "a node leaves while another one is away",
        "a node leaves while two others are away",
        "one of five lost its disk",
    ],
)
def test_those_vote_that_should(seen: VoterView, voters: str) -> None:
    """One change after the other, and then none."""
    assert _settle(seen) == voters.split()


def test_a_new_voter_is_added_before_the_one_that_it_replaces_is_removed() -> None:
    """Another one may go away at that time."""
    seen = _seen("a/1 b/1 c/1", "d/1", leaving="b")
    assert next_change(seen) == ("add", "d/1")


@pytest.mark.parametrize(
    "seen",
    [
        _seen("a/1 b/1 c/1", "c/2", away="c/1"),
        _seen("a/1 b/1 c/1", "d/1", silent="c/1"),
        _seen("a/1 b/1 c/1", "d/1", away="c/1", gone="c"),
    ],
    ids=["lost its disk", "unresponsive for long", "removed by force"],
)
def test_a_lost_voter_is_removed_before_its_replacement_is_added(seen: VoterView) -> None:
    """Otherwise the quorum would be three, with three voters alive."""
    assert next_change(seen) == ("rem", "c/1")


def test_a_single_voter_is_never_left() -> None:
    """One disk must not hold the only replica of a committed entry."""
    assert next_change(_seen("a/1 b/1", "d/1", silent="b/1")) == ("add", "d/1")


def test_a_replacement_that_already_votes_is_not_blamed() -> None:
    """An earlier release adds the replacement first, and its leader may die at that point."""
    voters = {"a/1", "b/1", "c/1", "c/2"}

    error = majority_lost_error("b/1", ["c/2"], voters, {"a", "b", "c"}, "", is_bootstrapped=True)

    assert "2 of 4 voters can be reached, 3 needed. Start a with its data" in str(error)


def test_a_voter_in_reach_stays_while_its_vote_is_needed() -> None:
    """Removed first, it would leave two of four in reach, and the cluster would stop."""
    seen = _seen("a/1 b/1 c/1 d/1 e/1", away="d/1 e/1", leaving="b")
    assert next_change(seen) == ("rem", "e/1")


def test_a_new_voter_stays_while_it_gets_what_it_lacks() -> None:
    """It is needed once the one that leaves is removed."""
    seen = _seen("a/1 b/1 c/1 d/1", away="c/1 d/1", leaving="b")
    assert next_change(seen) is None


def test_nodes_that_have_never_been_started_change_nothing() -> None:
    """With four voters, no more may be lost than with three."""
    seen = _seen("a/1 b/1 c/1", "d/1")
    nodes = {**seen.nodes, "e": ClusterNode("e", "")}
    assert next_change(dataclasses.replace(seen, nodes=nodes)) is None


def test_who_leads_and_leaves_hands_over() -> None:
    """Nobody takes itself out."""
    seen = _seen("a/1 b/1 c/1 d/1", leaving="a")
    assert next_change(seen) == ("hand over", "a/1")


@pytest.mark.parametrize(
    ("voters", "ready"),
    [
        ("a/1 b/1 c/1 d/1 e/1 f/1 g/1 h/1 i/1", ""),
        ("a/1 b/1 c/1 d/1 e/1", "f/1 g/1 h/1 i/1"),
        ("a/1 b/1 c/1", "d/1 e/1 f/1 g/1 h/1 i/1"),
    ],
    ids=["all vote at first", "others wait", "the cluster has grown"],
)
def test_no_zone_has_a_majority_of_the_voters(voters: str, ready: str) -> None:
    """Though nodes are named by their zones, of which there are three."""
    seen = _seen(voters, ready)
    zones = {name: "abcdefghi".index(name) // 3 for name in seen.nodes}
    nodes = {name: ClusterNode(name, "", f"zone={zone}") for name, zone in zones.items()}

    settled = _settle(dataclasses.replace(seen, nodes=nodes))

    counts = Counter(zones[node_of(name)] for name in settled)
    assert sorted(counts.values()) == [1, 2, 2]
