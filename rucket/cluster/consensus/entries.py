"""Encodes the entries of the Raft log. No I/O.

The first byte is the entry type. pysyncobj defines types 1 and 2.

|    1   no-op, with which a new leader begins its term
|    2   membership change: "add NAME" or "rem NAME"
|    16  batch: hlc u64, command count u32, then each command with a u32 size prefix
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError

if TYPE_CHECKING:
    from collections.abc import Sequence

NO_OP: Final = b"\x01"
MEMBERSHIP_CHANGE: Final = b"\x02"
BATCH: Final = b"\x10"

_BATCH_HEADER = struct.Struct("<cQI")
_SIZE = struct.Struct("<I")


def encode_batch(hlc: int, payloads: Sequence[bytes]) -> bytes:
    """Encodes a batch of commands with the HLC timestamp at which the leader accepted them."""
    parts = [_BATCH_HEADER.pack(BATCH, hlc, len(payloads))]
    for payload in payloads:
        parts += (_SIZE.pack(len(payload)), payload)
    return b"".join(parts)


def command_count(command: bytes) -> int:
    """Returns how many commands an entry adds to the WAL."""
    return _BATCH_HEADER.unpack_from(command)[2] if command[:1] == BATCH else 0


def decode_batch(command: bytes) -> tuple[int, list[bytes]]:
    """Returns the timestamp and the commands of a batch. Other entries have no commands.

    Raises:
        CorruptionError: The batch is truncated or malformed.
    """
    if command[:1] != BATCH:
        return 0, []
    _, hlc, count = _BATCH_HEADER.unpack_from(command)
    payloads: list[bytes] = []
    offset = _BATCH_HEADER.size
    for _ in range(count):
        if offset + _SIZE.size > len(command):
            break
        end = offset + _SIZE.size + _SIZE.unpack_from(command, offset)[0]
        payloads.append(command[offset + _SIZE.size : end])
        offset = end
    if len(payloads) != count or offset != len(command):
        raise CorruptionError("an entry of the Raft log", "the batch of commands cannot be parsed")
    return hlc, payloads


def encode_change(operation: str, member: str) -> bytes:
    """Encodes a membership change. `operation` is "add" or "rem"."""
    return MEMBERSHIP_CHANGE + f"{operation} {member}".encode()


def members_after(members: frozenset[str], command: bytes) -> frozenset[str]:
    """Returns the voters after a membership change."""
    operation, member = command[1:].decode().split(" ")
    return members | {member} if operation == "add" else members - {member}
