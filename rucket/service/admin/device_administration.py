"""Admin API operations that report the state of a node's devices and write off lost devices."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeviceUnavailableError, InvalidArgument, InvalidRequest
from rucket.ports.devices import DeviceView
from rucket.service.admin.device_suppliers import find_suppliers

if TYPE_CHECKING:
    from rucket.ports.devices import Devices, LostObjectPage
    from rucket.service.context import ServiceContext

UNRESPONSIVE: Final = "hangs"
LOST: Final = "lost"


def _devices(context: ServiceContext) -> Devices:
    assert context.devices is not None, "gateway processes have access to the devices"
    return context.devices


async def list_devices(context: ServiceContext) -> list[DeviceView]:
    """Returns all devices in numerical order. An unresponsive device is reported without
    details.
    """
    devices, tasks = _devices(context), context.tasks
    views = []
    for number, path in sorted((await tasks.run_blocking(devices.paths)).items()):
        try:
            pending_check = tasks.run_on_device(number, devices.check, number)
            views.append(await tasks.await_device(number, pending_check))
        except DeviceUnavailableError:
            views.append(DeviceView(number, path, UNRESPONSIVE))
    return views


async def find_losses(context: ServiceContext, number: int, after: str) -> LostObjectPage | None:
    """Returns the objects that were on a lost device, and the regions that can supply them.

    In a cluster, the result is None, because other nodes have replicas.

    Args:
        after: The marker from the previous page, or an empty string for the first page.

    Raises:
        InvalidArgument: The device does not exist, or `after` is invalid.
        InvalidRequest: The device is not lost.
    """
    await _require_lost(context, number)
    if context.cluster is not None:
        return None
    try:
        page = await context.tasks.run_blocking(_devices(context).lost_objects, number, after)
    except ValueError as error:
        raise InvalidArgument("The continuation marker is not valid.") from error
    if not context.settings.other_regions:
        return page
    return replace(page, objects=tuple(await find_suppliers(context, page)))


async def forget_device(context: ServiceContext, number: int) -> None:
    """Permanently writes off a lost device. Raises the same errors as `find_losses`."""
    await _require_lost(context, number)
    await context.tasks.run_blocking(_devices(context).forget, number)


async def replace_device(context: ServiceContext, number: int) -> None:
    """Puts the empty disk at the path of a lost device into use.

    Raises:
        InvalidArgument: The device does not exist.
        InvalidRequest: The device is not lost, or the path does not lead to an empty disk.
    """
    await _require_lost(context, number)
    pending = context.tasks.run_on_device(number, _devices(context).replace, number)
    await context.tasks.await_device(number, pending)


async def _require_lost(context: ServiceContext, number: int) -> None:
    if context.settings.is_one_machine:
        raise InvalidRequest(
            "A machine with parity replaces its disks without this command. Mount an empty disk "
            "at the old path, and follow the server's log."
        )
    views = {view.number: view for view in await list_devices(context)}
    if number not in views:
        raise InvalidArgument(f"There is no device {number}.")
    state = views[number].state
    if state != LOST:
        raise InvalidRequest(
            f"This operation applies only to lost devices, but the state of device {number} is "
            f"{state}. To retire this device, drain it by setting `draining = true` in "
            "storage.devices. When the drain has finished, remove the device from that setting "
            "and restart the server."
        )
