"""What a node remembers of its cluster, and what members of different releases say of it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.log.consensus_state import ConsensusState
from rucket.disk.os_disk import OsDisk

if TYPE_CHECKING:
    from pathlib import Path


def test_the_highest_number_of_each_voter_outlives_the_process(tmp_path: Path) -> None:
    """Whoever says it, and in whatever order; those who vote no more are forgotten."""
    memory = ConsensusState(OsDisk(), str(tmp_path / "consensus"))
    for name, number in (("a/1", 7), ("b/1", 3), ("a/1", 5), ("c/1", 9)):
        memory.observe(name, number)
    assert memory.record_numbers([]) == (("a/1", 7), ("b/1", 3), ("c/1", 9))
    assert memory.record_numbers(["a/1", "b/1"]) == (("a/1", 7), ("b/1", 3))

    memory.save()
    later = ConsensusState(OsDisk(), str(tmp_path / "consensus"))
    later.load()

    assert later.record_numbers(["a/1", "b/1"]) == (("a/1", 7), ("b/1", 3))


def test_a_damaged_memory_still_says_that_there_was_data(tmp_path: Path) -> None:
    """The numbers are known to others; that this node isn't new isn't."""
    (tmp_path / "consensus.json").write_bytes(b"?")

    memory = ConsensusState(OsDisk(), str(tmp_path / "consensus"))
    memory.load()

    assert memory.had_data
    assert memory.record_numbers(["a/1"]) == ()
