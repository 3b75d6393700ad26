"""What a node remembers of its cluster, and what members of different releases say of it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.cluster.consensus.messages import Handshake, decode_envelopes, encode_envelope
from rucket.cluster.log.consensus_state import ConsensusState
from rucket.disk.os_disk import OsDisk

if TYPE_CHECKING:
    from pathlib import Path


class EarlierGreeting(msgspec.Struct, frozen=True, array_like=True, tag=17):
    """As members said it before journals were compared."""

    name: str
    members: tuple[str, ...]
    sequence_number: int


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


def test_members_of_both_releases_understand_each_others_greetings() -> None:
    """While a cluster is upgraded node by node."""
    decode = msgspec.msgpack.Decoder(tuple[int, EarlierGreeting]).decode
    earlier = EarlierGreeting("a/1", ("a/1", "b/1"), 7)
    said = Handshake("a/1", ("a/1", "b/1"), 7, 9, (("b/1", 4),), had_data=True)

    assert decode(encode_envelope((3, said))) == (3, earlier)
    assert decode_envelopes([msgspec.msgpack.encode((3, earlier))]) == [
        (3, Handshake("a/1", ("a/1", "b/1"), 7))
    ]
