"""A server imports an optional subsystem only if the subsystem is configured."""

from __future__ import annotations

import subprocess
import sys

from rucket.config.settings import Settings
from rucket.daemon.supervising.subsystems import SUBSYSTEMS, configured_modules
from rucket.daemon.supervising.supervisor import ROLE_MODULES


def test_a_plain_server_loads_no_optional_subsystem() -> None:
    modules = ["rucket.cli.serve", *ROLE_MODULES.values(), *configured_modules(Settings())]
    code = f"import sys, {', '.join(modules)}; print(*sys.modules)"

    loaded = set(subprocess.check_output([sys.executable, "-c", code], text=True).split())

    optional = {module for modules in SUBSYSTEMS.values() for module in modules}
    assert not loaded & {*optional, "rucket.daemon.machine.start"}


def test_a_configured_subsystem_is_imported_before_the_processes_are_forked() -> None:
    settings = Settings(backup={"target": "/backups"})

    assert configured_modules(settings) == list(SUBSYSTEMS["backup"])
