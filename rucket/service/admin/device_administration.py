"""The devices of a node, for the admin API: how they are, and taking a dead one off the books."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeviceUnavailableError, InvalidArgument, InvalidRequest
from rucket.ports.devices import DeviceView

if TYPE_CHECKING:
    from rucket.ports.devices import Devices, Losses
    from rucket.service.gateway import Gateway

HANGS: Final = "hangs"
LOST: Final = "lost"


def _devices(gateway: Gateway) -> Devices:
    assert gateway.devices is not None, "gateway processes have them"
    return gateway.devices


async def list_devices(gateway: Gateway) -> list[DeviceView]:
    """All devices, by number. Of a device that doesn't answer, only that is known."""
    devices, tasks = _devices(gateway), gateway.tasks
    views = []
    for number, path in sorted((await tasks.run_blocking(devices.paths)).items()):
        try:
            looking = tasks.run_on_device(number, devices.look, number)
            views.append(await tasks.answer_of(number, looking))
        except DeviceUnavailableError:
            views.append(DeviceView(number, path, HANGS))
    return views


async def find_losses(gateway: Gateway, number: int, after: str) -> Losses | None:
    """The objects that are lost with a device; None where other nodes have copies.

    Args:
        after: where to go on; empty to begin.

    Raises:
        InvalidArgument: there is no such device, or `after` is none that was given.
        InvalidRequest: the device isn't lost.
    """
    await _require_lost(gateway, number)
    if gateway.cluster is not None:
        return None
    try:
        return await gateway.tasks.run_blocking(_devices(gateway).losses, number, after)
    except ValueError as error:
        raise InvalidArgument("The place to go on from isn't one that was given.") from error


async def forget_device(gateway: Gateway, number: int) -> None:
    """Takes a lost device off the books. Raises as `find_losses`."""
    await _require_lost(gateway, number)
    await gateway.tasks.run_blocking(_devices(gateway).forget, number)


async def _require_lost(gateway: Gateway, number: int) -> None:
    views = {view.number: view for view in await list_devices(gateway)}
    if number not in views:
        raise InvalidArgument(f"There is no device {number}.")
    state = views[number].state
    if state != LOST:
        raise InvalidRequest(
            f"Device {number} is {state}, not lost. Have it drained (draining = true in "
            "storage.devices), so that others get what can still be read; then take it away and "
            "start the server again."
        )
