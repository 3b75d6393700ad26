"""Groups a node's devices by their physical disks, for its status."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.devices.node_devices import device_disks
from rucket.ports.devices import DiskView

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.config.settings import Settings
    from rucket.ports.devices import DeviceView

_MOUNTED_STATES: Final = frozenset({"ok", "failed", "draining", "drained"})


def disk_views(settings: Settings, devices: Sequence[DeviceView]) -> tuple[DiskView, ...]:
    """Returns the disks of the devices that are mounted and respond. This call blocks."""
    storage, data_dir = settings.storage, str(settings.storage.data_dir)
    root = next(filter(storage.data_dir.is_relative_to, settings.machine.disks), data_dir)
    mounted = [each for each in devices if each.state in _MOUNTED_STATES]
    keys = device_disks([data_dir, *(each.path for each in mounted)], storage)
    numbers: dict[str, list[int]] = {}
    for device in mounted:
        # The keys do not show this if `storage.assume_separate_disks` is set.
        is_inside = storage.assume_separate_disks and Path(device.path).is_relative_to(root)
        numbers.setdefault(keys[data_dir if is_inside else device.path], []).append(device.number)
    return tuple(
        DiskView(tuple(found), has_metadata=key == keys[data_dir]) for key, found in numbers.items()
    )
