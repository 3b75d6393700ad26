"""``rucket admin device``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from rucket.cli.admin.options import (
    Column,
    ConfigOption,
    EndpointOption,
    Format,
    FormatOption,
    connect,
    exit_if_json,
    pages,
    print_json,
    print_table,
)
from rucket.cli.command_group import command_group
from rucket.cli.terminal_text import one_line
from rucket.model.errors import ConfigurationError

if TYPE_CHECKING:
    from rucket.cli.admin.client import AdminClient

_EXIT_NOT_CONFIRMED: Final = 1
_GIB: Final = 1 << 30

_FORGET_HELP: Final = """Declare a device permanently lost.

The command lists the objects that were lost with the device. It changes nothing unless you pass
--yes. Metrics, `rucket verify` and `rucket backup` ignore a forgotten device. Lost objects stay in
their buckets and return 503 until you upload them again or delete them.

In a cluster, nothing is lost because other nodes have replicas. This node fetches them after its
next start.
"""

_FORGET_EPILOG: Final = """Examples:

\b
  rucket admin device forget 2
  rucket admin device forget /mnt/disk2 --yes

Exit codes: 0 on success, 1 if nothing was changed because --yes is missing or the server refused.
"""

app = command_group(
    "device", "List the storage devices of a server, or declare a device permanently lost."
)


@app.command("list")
def list_devices(
    endpoint: EndpointOption = None,
    config: ConfigOption = None,
    output: FormatOption = Format.TEXT,
) -> None:
    """List the devices of a server with their state, used space and free space."""
    response = connect(endpoint, config).request("GET", "devices")
    exit_if_json(response, output)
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
    endpoint: EndpointOption = None,
    config: ConfigOption = None,
    output: FormatOption = Format.TEXT,
) -> None:
    """Declare a device permanently lost."""
    client = connect(endpoint, config)
    number = _number_of(client, name)
    lost: list[dict[str, Any]] = []
    peers_have_replicas = False
    for response in pages(client, "devices", str(number), "losses"):
        peers_have_replicas = response["others_have_copies"]
        lost += response["objects"]
        if output is Format.TEXT:
            for each in response["objects"]:
                typer.echo(f"LOST  {one_line(_describe(each))}")
    if yes:
        client.request("DELETE", "devices", str(number))
    if output is Format.JSON:
        print_json({"device": number, "is_forgotten": yes, "lost": lost})
    else:
        losses = f"{len(lost)} objects are lost" if not peers_have_replicas else "nothing is lost"
        reason = "; other nodes have replicas of the device's data" if peers_have_replicas else ""
        typer.echo(f"without device {number}, {losses}{reason}")
        typer.echo(
            "the device has been marked as permanently lost: remove it from "
            "storage.devices, or mount another disk in its place"
            if yes
            else "nothing was changed: pass --yes to forget the device"
        )
    if not yes:
        raise typer.Exit(_EXIT_NOT_CONFIRMED)


def _number_of(client: AdminClient, name: str) -> int:
    devices = client.request("GET", "devices")["devices"]
    for each in devices:
        if name in (str(each["number"]), each["path"]):
            return int(each["number"])
    known = ", ".join(f"{each['number']} ({each['path']})" for each in devices)
    raise ConfigurationError(f"there is no device {name}. Known devices: {known}")


def _describe(lost: dict[str, Any]) -> str:
    if lost["upload_id"]:
        return f"part {lost['part_number']} of upload {lost['upload_id']}"
    version = f" (version {lost['version_id']})" if lost["version_id"] else ""
    return f"{lost['bucket']}/{lost['key']}{version}"
