"""The shared memory through which a machine's supervisor and its nodes inform each other.

Each value has a single writer. A reader retries if it sees half of a write, so no process holds a
lock that it could take into a hanging disk.
"""

from __future__ import annotations

import enum
import mmap
import struct
from typing import TYPE_CHECKING, Final, NamedTuple, override

import msgspec

from rucket.model.encoding.crc32c import crc32c
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.observe.log import process_name
from rucket.ports.machine import Machine, MachineView, NodeProgress, SharedDevice, StoreOffer
from rucket.runtime.thread_states import is_runnable

if TYPE_CHECKING:
    from collections.abc import Iterable


_HEADER: Final = struct.Struct("<II")
_VIEW_SIZE_BYTES: Final = 2 * 1024 * 1024
_DEVICES_SIZE_BYTES: Final = 512 * 1024
_SMALL_SIZE_BYTES: Final = 1024
_READ_ATTEMPTS_MAX: Final = 100


class Service(enum.IntEnum):
    """What a gateway can do for its clients."""

    NOTHING = 0
    READS = 1
    EVERYTHING = 2


class Readiness(NamedTuple):
    """A gateway's last check of its node.

    Attributes:
        checked_s: the end of the check on the monotonic clock, or 0 if the gateway is not running.
        pid: the gateway's process ID, or 0 if the gateway is not running.
    """

    service: Service = Service.NOTHING
    is_listening: bool = False
    checked_s: float = 0.0
    pid: int = 0


class _Devices(NamedTuple):
    shared: tuple[SharedDevice, ...] = ()


class _Offer(NamedTuple):
    store: StoreOffer | None = None


class SharedValue[T]:
    """A value that the processes forked after its creation share."""

    def __init__(self, default: T, size_bytes: int = _SMALL_SIZE_BYTES) -> None:
        self._memory = mmap.mmap(-1, size_bytes)
        self._default = default
        self._last = b"", default
        self.clear()

    def clear(self) -> None:
        """Restores the initial value."""
        self.write(self._default)

    def write(self, value: T) -> None:
        """Replaces the value."""
        data = msgspec.msgpack.encode(value)
        self._memory[: _HEADER.size + len(data)] = _HEADER.pack(len(data), crc32c(data)) + data

    def read(self) -> T:
        """Returns the value, or the previous value if the writer is stuck. Thread-safe."""
        for _ in range(_READ_ATTEMPTS_MAX):
            size_bytes, checksum = _HEADER.unpack_from(self._memory)
            data = self._memory[_HEADER.size : _HEADER.size + size_bytes]
            if data == self._last[0]:
                break
            if crc32c(data) == checksum:
                self._last = data, msgpack_decoder(type(self._default)).decode(data)
                break
        return self._last[1]


class AppliedPositions:
    """Shows without a majority that a node has every write that the machine has acknowledged.

    A write is acknowledged or read only after some node has applied it. Each node records its
    position here before it applies a command, and the position outlives the node. A read barrier
    covers the writes from before the machine's start.

    Each value is a single aligned word, so that a killed writer cannot leave half of it.
    """

    def __init__(self, nodes: Iterable[str]) -> None:
        self._places = {name: place for place, name in enumerate(nodes)}
        size_bytes = struct.calcsize("Q") * max(1, len(self._places))
        self._positions = memoryview(mmap.mmap(-1, size_bytes)).cast("Q")
        self._barriers = memoryview(mmap.mmap(-1, size_bytes)).cast("Q")

    def record(self, node: str, sequence_number: int) -> None:
        """Records that a node is about to apply the commands up to a position."""
        place = self._places[node]
        self._positions[place] = max(self._positions[place], sequence_number)

    def record_barrier(self, node: str) -> None:
        """Records that a node has passed a read barrier."""
        self._barriers[self._places[node]] = 1

    def required_of(self, node: str) -> int | None:
        """Returns the position at which a node is current, or None if that is unknown."""
        return (max(self._positions) or None) if self._barriers[self._places[node]] else None


class DirectWriters:
    """Records which gateways are writing to the devices of each node, in one byte per pair."""

    def __init__(self, nodes: Iterable[str], gateways: Iterable[tuple[str, str]]) -> None:
        self._places = {each: place for place, each in enumerate(gateways)}
        self._marks = {name: mmap.mmap(-1, max(1, len(self._places))) for name in nodes}

    def mark(self, gateway: tuple[str, str], owner: str, *, is_writing: bool) -> None:
        """Records whether a gateway is writing to a node's devices."""
        self._marks[owner][self._places[gateway]] = is_writing

    def forget(self, gateway: tuple[str, str]) -> None:
        """Removes the marks of a gateway that has stopped."""
        for owner in self._marks:
            self.mark(gateway, owner, is_writing=False)

    def are_writing_to(self, owner: str) -> bool:
        """Returns whether any gateway is writing to a node's devices."""
        return any(self._marks[owner][:])


class MachineBoard:
    """The values that a machine's processes share.

    Args:
        gateways: the node and the name of each gateway process, including the consoles.

    Attributes:
        view: written by the supervisor.
        progress, devices: written by the maintenance process of each node, by the node's name.
        readiness, writers: written by each gateway.
        positions: written by each node, and kept when a node stops.
    """

    def __init__(self, nodes: Iterable[str], gateways: Iterable[tuple[str, str]]) -> None:
        self.view = SharedValue(MachineView(), _VIEW_SIZE_BYTES)
        self.progress = {name: SharedValue(NodeProgress()) for name in nodes}
        self.devices = {
            name: SharedValue(_Devices(), _DEVICES_SIZE_BYTES) for name in self.progress
        }
        self.readiness = {each: SharedValue(Readiness()) for each in gateways}
        self.positions = AppliedPositions(self.progress)
        self.writers = DirectWriters(self.progress, self.readiness)
        self._offers = {name: SharedValue(_Offer(), _DEVICES_SIZE_BYTES) for name in self.progress}

    def offer_store(self, node: str, offer: StoreOffer) -> None:
        """Offers a node's store until the node stops. Only the node's supervisor may call this."""
        self._offers[node].write(_Offer(offer))

    def offer_of(self, node: str) -> StoreOffer | None:
        """See `Machine.offer_of`."""
        return self._offers[node].read().store if node in self._offers else None

    def rivals_of(self, gateway: tuple[str, str]) -> list[Readiness]:
        """Returns the readiness of the other nodes' gateways on the same port."""
        node, name = gateway
        return [
            value.read()
            for (other_node, other), value in self.readiness.items()
            if other_node != node and (other == "console") == (name == "console")
        ]

    def forget_node(self, node: str, *, keeps_devices: bool = False) -> None:
        """Discards what a node has reported, because the node has stopped.

        Args:
            keeps_devices: whether its devices stay on offer, since some of its disks may work.
        """
        self.progress[node].clear()
        self._offers[node].clear()
        if not keeps_devices:
            self.devices[node].clear()
        for gateway, value in self.readiness.items():
            if gateway[0] == node:
                value.clear()
                self.writers.forget(gateway)


def gateway_name() -> str:
    """Returns the name of this gateway process within its node."""
    return process_name().rpartition("/")[2]


class BoardLink(Machine):
    """Implements the `Machine` port for one node."""

    def __init__(self, board: MachineBoard, node: str) -> None:
        self._board = board
        self._node = node

    @override
    def view(self) -> MachineView:
        return self._board.view.read()

    @override
    def report(self, progress: NodeProgress) -> None:
        self._board.progress[self._node].write(progress)

    @override
    def share_devices(self, devices: tuple[SharedDevice, ...]) -> None:
        self._board.devices[self._node].write(_Devices(devices))

    @override
    def devices_of(self, node: str) -> tuple[SharedDevice, ...]:
        return self._board.devices[node].read().shared

    @override
    def offer_of(self, node: str) -> StoreOffer | None:
        return self._board.offer_of(node)

    @override
    def is_serving(self, node: str) -> bool:
        readiness = self._board.readiness
        return any(value.read().pid for (name, _), value in readiness.items() if name == node)

    @override
    def set_writing(self, node: str, *, is_writing: bool) -> None:
        self._board.writers.mark((self._node, gateway_name()), node, is_writing=is_writing)

    @override
    def record_position(self, sequence_number: int) -> None:
        self._board.positions.record(self._node, sequence_number)

    @override
    def required_position(self) -> int | None:
        return self._board.positions.required_of(self._node)

    @override
    def is_waiting_for_cpu(self, node: str) -> bool:
        gateways = (it for (name, _), it in self._board.readiness.items() if name == node)
        return any(is_runnable(pid) for each in gateways if (pid := each.read().pid))
