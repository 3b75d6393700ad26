"""The options of `up` that reach the provider as environment variables, for one run."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket_platform.hosts.peers import LOST_HOSTS
from rucket_platform.provider.guards.master_keys import IMPORT_KEYS
from rucket_platform.provider.guards.ownership import ADOPT_REGIONS
from rucket_platform.provider.guards.restore_pause import RESTORE_REGION
from rucket_platform.provider.plan.planning import ACCEPT_REVIVED
from rucket_platform.provider.plan.protection import UNPROTECT
from rucket_platform.provider.removal.region_removal import LOST_REGIONS
from rucket_platform.substrates.rolling_restarts import ALLOW_DOWNTIME

if TYPE_CHECKING:
    import argparse

_LISTS: Final = {
    LOST_REGIONS: ("--lost-region", "REGION", "accept the loss of this region's data"),
    LOST_HOSTS: ("--lost-host", "HOST", "give up a host that is permanently lost"),
    ADOPT_REGIONS: ("--adopt-region", "REGION", "take this region over from another deployment"),
    ALLOW_DOWNTIME: ("--allow-downtime", "REGION", "restart this region's nodes without waiting"),
    UNPROTECT: ("--unprotect", "NAME", "drop an item's protection from an earlier release"),
    ACCEPT_REVIVED: ("--accept-revived", "NAME", "leave an item that exists again unmanaged"),
}
_VALUES: Final = {
    RESTORE_REGION: ("--restore-region", "REGION", "start this region empty, for a restore"),
    IMPORT_KEYS: ("--import-keys", "FILE", "add the master keys in this file"),
}
_OF_DOWN: Final = (LOST_HOSTS, UNPROTECT)


def add_run_options(parser: argparse.ArgumentParser, name: str) -> None:
    """Add the options that apply to the command `name`."""
    for variable, (flag, metavar, text) in (_LISTS | _VALUES).items():
        if name != "down" or variable in _OF_DOWN:
            is_list = variable in _LISTS
            parser.add_argument(
                flag,
                dest=variable,
                metavar=metavar,
                action="append" if is_list else "store",
                help=f"{text} ({'repeatable, ' * is_list}same as ${variable})",
            )


def export_run_options(options: argparse.Namespace) -> None:
    """Set the variables of the given options in this process, which the engine inherits."""
    given = vars(options)
    for variable in filter(given.get, _LISTS):
        os.environ[variable] = " ".join([*os.environ.get(variable, "").split(), *given[variable]])
    if region := given.get(RESTORE_REGION):
        os.environ[RESTORE_REGION] = region
    if file := given.get(IMPORT_KEYS):
        # The engine runs in the project's directory.
        os.environ[IMPORT_KEYS] = str(Path(file).expanduser().absolute())
