"""The names that running nodes give replace the names that their addresses suggest."""

from rucket.net.cluster.host_members import HostMemberFinder
from rucket.net.cluster.named_members import NamedMemberFinder

_A, _B, _C = (("127.0.0.1", port) for port in (10, 20, 30))


def _finder(running):
    guesses = HostMemberFinder({"a": _A, "b": _B, "c": _C})
    return NamedMemberFinder(guesses, "c", lambda address: running.get(address, ""))


def test_a_guess_holds_until_a_node_answers_and_never_returns():
    finder = _finder(running := {})
    assert finder.find().members == {"a": _A, "b": _B, "c": _C}

    running[_A] = "b"
    assert finder.find().members == {"b": _A, "c": _C}

    running.clear()
    running[_B] = "a"
    assert finder.find().members == {"a": _B, "b": _A, "c": _C}


def test_a_copy_of_this_node_is_reported_and_does_not_take_its_entry():
    finder = _finder({_A: "c"})

    assert finder.find().members["c"] == _C
    assert finder.twin == _A


def test_nodes_that_have_answered_may_swap_their_addresses():
    finder = _finder(running := {_A: "a", _B: "b"})
    finder.find()

    running |= {_A: "b", _B: ""}

    assert finder.find().members == {"b": _A, "c": _C}
