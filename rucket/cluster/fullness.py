"""Whether a node is the wrong one for writes: its devices are full, and those of others aren't."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.observe.device_metrics import DeviceState
from rucket.store.reserve import reserve_bytes

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.cluster.members import Members
    from rucket.ports.copies import Member
    from rucket.ports.devices import DeviceView

FILL_MAX: Final = 0.85
"""Up to this a node has room. The reserves of a full one are an eighth of its devices at most."""


def is_full_alone(devices: Callable[[], Sequence[DeviceView]], members: Members) -> bool:
    """Whether this node is full while a majority of all has room; so that holds for a minority at
    most, and a cluster that is full as a whole goes on to serve reads and removals. Blocks.
    """
    serving = [device for device in devices() if device.state == DeviceState.OK]
    if not serving or not all(map(_is_full, serving)):
        return False
    others = members.others
    return 2 * sum(map(_has_room, others)) > len(others) + 1


def _is_full(device: DeviceView) -> bool:
    return device.free_bytes < 2 * reserve_bytes(device.used_bytes + device.free_bytes)


def _has_room(member: Member) -> bool:
    try:
        room = member.room()
    except OperatingError:
        return False
    return room.used_bytes < FILL_MAX * room.size_bytes
