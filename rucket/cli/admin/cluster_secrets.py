"""``rucket admin cluster-secret``."""

from __future__ import annotations

from typing import Final

import typer

from rucket.cli.admin.options import Column, CommonOptions, exit_if_json, print_table
from rucket.cli.command_group import command_group

_SHORT_ID_LENGTH: Final = 8

app = command_group("cluster-secret", "Follow a change of the cluster secret.")


@app.command()
def status(common: CommonOptions) -> None:
    """Show the IDs of each node's secrets, and whether a change of the secret is complete.

    Change cluster.active_secrets only while the state is `removable` or `complete`.
    """
    response = common.connect().request("GET", "cluster-secrets")
    exit_if_json(response, common.output)
    nodes = [{"name": name, "ids": ids} for name, ids in response["nodes"].items()]
    columns: dict[str, Column] = {
        "NODE": "name",
        "USES": lambda node: _shorten(node["ids"][:1]) or "unknown",
        "ALSO ACCEPTS": lambda node: _shorten(node["ids"][1:]),
    }
    print_table(nodes, columns)
    if response["state"] == "waiting":
        typer.echo(f"waiting for {response['waiting_for']}")
    elif response["state"] == "removable":
        typer.echo("removable: only the first secret is needed, but the others can still connect")
    else:
        typer.echo("complete: no other secret can connect to a node or decrypt a current key")
        if response["retired"]:
            typer.echo(
                f"The earlier secrets ({_shorten(response['retired'])}) still decrypt the keys in "
                "older log records, checkpoints, backups and database dumps."
            )


def _shorten(secret_ids: list[str]) -> str:
    return ", ".join(each[:_SHORT_ID_LENGTH] for each in secret_ids)
