"""``rucket admin master-key``."""

from __future__ import annotations

import typer

from rucket.cli.admin.options import Column, CommonOptions, exit_if_json, print_table
from rucket.cli.command_group import command_group

app = command_group("master-key", "Show the master keys that encrypt objects at rest.")


@app.command("list")
def list_master_keys(common: CommonOptions) -> None:
    """List the master keys with their state and the number of rows that need them.

    Remove a key from the configuration only when its state is `unused`.
    """
    response = common.connect().request("GET", "master-keys")
    exit_if_json(response, common.output)
    if not response["keys"]:
        typer.echo("no master key is configured")
        return
    columns: dict[str, Column] = {
        "KEY": "id",
        "STATE": "state",
        "ROWS": lambda key: "unknown" if key["rows"] is None else f"{key['rows']:,}",
        "MISSING ON": lambda key: ", ".join(key["missing_on"]),
    }
    print_table(response["keys"], columns)
    if response["waiting_for"]:
        typer.echo(f"waiting for {response['waiting_for']}")
