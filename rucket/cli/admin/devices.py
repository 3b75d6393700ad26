"""``rucket admin device``."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from rucket.cli.admin.options import (
    Column,
    CommonOptions,
    Format,
    exit_if_json,
    pages,
    print_json,
    print_table,
)
from rucket.cli.command_group import command_group
from rucket.cli.output.terminal_text import one_line
from rucket.model.errors import ConfigurationError

if TYPE_CHECKING:
    from rucket.cli.admin.client import AdminClient

_EXIT_NOT_CONFIRMED: Final = 1
_GIB: Final = 1 << 30

_FORGET_HELP: Final = """Declare a device permanently lost.

The command lists the device's objects in the same way as `rucket admin device replace`. It changes
nothing unless you pass --yes. Metrics, `rucket verify` and `rucket backup` ignore a forgotten
device. Lost objects stay in their buckets and return 503 until you upload them again or delete
them.

In a cluster, nothing is lost because other nodes have replicas. This node fetches them after its
next start.
"""

_FORGET_EPILOG: Final = """Examples:

\b
  rucket admin device forget 2
  rucket admin device forget /mnt/disk2 --yes

Exit codes: 0 on success, 1 if nothing was changed because --yes is missing or the server refused.
"""

_REPLACE_HELP: Final = """Use the empty disk that is mounted at the path of a lost device.

No restart is needed. A cluster node refills the disk from the other nodes. It usually finds the
disk by itself within seconds, and this command then has nothing to do.

For a single server, the command lists the lost disk's objects, and changes nothing unless you pass
--yes. FETCH marks an object that another region will supply. UNKNOWN marks an object that only an
unreachable region may have. LOST marks an object that has no other replica.
"""

_REPLACE_EPILOG: Final = """Examples:

\b
  rucket admin device replace /mnt/disk2
  rucket admin device replace 2 --yes

Exit codes: 0 on success, 1 if nothing was changed because --yes is missing or the server refused.
"""

app = command_group("device", "List, replace or forget the storage devices of a server.")


@dataclass(slots=True)
class _Losses:
    """The objects of a lost device.

    Attributes:
        lost: The objects that no region is known to have.
        supplied: The objects that other regions will supply.
    """

    lost: list[dict[str, Any]] = field(default_factory=list)
    supplied: list[dict[str, Any]] = field(default_factory=list)
    peers_have_replicas: bool = False

    def describe(self) -> str:
        """Returns what happens to the objects, such as ``2 objects are lost``."""
        unknown_count = sum(bool(each.get("unchecked_regions")) for each in self.lost)
        clauses = []
        if self.supplied:
            clauses.append(f"other regions will supply {len(self.supplied)} objects")
        if unknown_count:
            clauses.append(f"{unknown_count} objects return only if an unreachable region has them")
        if len(self.lost) > unknown_count or not clauses:
            clauses.append(f"{len(self.lost) - unknown_count} objects are lost")
        return ", and ".join(clauses)


@app.command("list")
def list_devices(common: CommonOptions) -> None:
    """List the devices of a server with their state, used space and free space."""
    response = common.connect().request("GET", "devices")
    exit_if_json(response, common.output)
    columns: dict[str, Column] = {
        "DEVICE": "number",
        "STATE": "state",
        "USED GiB": lambda each: f"{each['used_bytes'] / _GIB:.1f}",
        "FREE GiB": lambda each: f"{each['free_bytes'] / _GIB:.1f}",
        "PATH": "path",
    }
    if "unchecked_nodes" in response:  # The server is a machine with parity.
        columns = {"NODE": "node", **columns}
    print_table(response["devices"], columns)
    for node in response.get("unchecked_nodes", ()):
        typer.echo(f"{node} has not reported its devices. See the server's log.", err=True)


@app.command("forget", help=_FORGET_HELP, epilog=_FORGET_EPILOG)
def forget(
    name: Annotated[str, typer.Argument(metavar="NAME", help="The device's number or path.")],
    *,
    yes: Annotated[
        bool,
        typer.Option(
            "--yes",
            help="Confirm that the device is permanently lost. Without this option, the command "
            "only lists the affected objects.",
        ),
    ] = False,
    common: CommonOptions,
) -> None:
    """Declare a device permanently lost."""
    client = common.connect()
    number = int(_find(client, name)["number"])
    losses = _list_losses(client, number, common.output)
    if yes:
        client.request("DELETE", "devices", str(number))
    if common.output is Format.JSON:
        objects = {"lost": losses.lost, "supplied": losses.supplied}
        print_json({"device": number, "is_forgotten": yes, **objects})
    else:
        outcome = losses.describe()
        if losses.peers_have_replicas:
            outcome = "nothing is lost; other nodes have replicas of the device's data"
        typer.echo(f"without device {number}, {outcome}")
        typer.echo(
            "the device has been marked as permanently lost: remove it from "
            "storage.devices, or mount another disk in its place"
            if yes
            else "nothing was changed: pass --yes to forget the device"
        )
    if not yes:
        raise typer.Exit(_EXIT_NOT_CONFIRMED)


@app.command("replace", help=_REPLACE_HELP, epilog=_REPLACE_EPILOG)
def replace(
    name: Annotated[str, typer.Argument(metavar="NAME", help="The device's number or path.")],
    *,
    yes: Annotated[
        bool, typer.Option("--yes", help="Give up the objects that only the lost disk stores.")
    ] = False,
    common: CommonOptions,
) -> None:
    """Use the empty disk that is mounted at the path of a lost device."""
    client = common.connect()
    device = _find(client, name)
    number, is_in_use = int(device["number"]), device["state"] == "ok"
    losses = _Losses()
    message = f"device {number} is already in use, so there is nothing to replace"
    if not is_in_use:
        losses = _list_losses(client, number, common.output)
        message = (
            f"without the old disk, {losses.describe()}\n"
            "nothing was changed: pass --yes to give up the old disk"
        )
        if yes or not (losses.lost or losses.supplied):
            client.request("POST", "devices", str(number), "replace")
            is_in_use = True
            outcome = "repair is refilling it" if losses.peers_have_replicas else losses.describe()
            message = f"device {number} is in use on its new disk, and {outcome}"
    if common.output is Format.JSON:
        objects = {"lost": losses.lost, "supplied": losses.supplied}
        print_json({"device": number, "is_in_use": is_in_use, **objects})
    else:
        typer.echo(message)
    if not is_in_use:
        raise typer.Exit(_EXIT_NOT_CONFIRMED)


def _list_losses(client: AdminClient, number: int, output: Format) -> _Losses:
    """Prints and returns the objects of a lost device."""
    losses = _Losses()
    for response in pages(client, "devices", str(number), "losses"):
        losses.peers_have_replicas = response["others_have_copies"]
        for each in response["objects"]:
            (losses.supplied if each.get("supplier") else losses.lost).append(each)
            if output is Format.TEXT:
                typer.echo(one_line(_line_of(each)))
    return losses


def _line_of(lost: dict[str, Any]) -> str:
    if supplier := lost.get("supplier"):
        return f"FETCH  {_describe(lost)} (from region {supplier})"
    if regions := lost.get("unchecked_regions"):
        return f"UNKNOWN  {_describe(lost)} (no response from region {', '.join(regions)})"
    return f"LOST  {_describe(lost)}"


def _find(client: AdminClient, name: str) -> dict[str, Any]:
    devices: list[dict[str, Any]] = client.request("GET", "devices")["devices"]
    for each in devices:
        if name in (str(each["number"]), each["path"]):
            return each
    known = ", ".join(f"{each['number']} ({each['path']})" for each in devices)
    raise ConfigurationError(f"there is no device {name}. Known devices: {known}")


def _describe(lost: dict[str, Any]) -> str:
    if lost["upload_id"]:
        return f"part {lost['part_number']} of upload {lost['upload_id']}"
    version = f" (version {lost['version_id']})" if lost["version_id"] else ""
    return f"{lost['bucket']}/{lost['key']}{version}"
