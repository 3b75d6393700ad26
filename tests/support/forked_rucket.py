"""The command `rucket`, forked from a process that has loaded its modules already.

Loading them is nearly all that a short command does, and most of what starting a server takes. A
test of what happens before the modules are loaded needs `server.rucket_command`.

    ended = run_rucket("verify", "-d", path)
    assert ended.returncode == 0, ended.stderr
"""

from __future__ import annotations

import functools
import importlib
import inspect
import os
import pkgutil
from typing import TYPE_CHECKING

from tests.support.fork_server import ForkedProcess, run_forked

if TYPE_CHECKING:
    import subprocess
    from collections.abc import Callable, Mapping, Sequence
    from pathlib import Path

_LOADER = "tests.support.forked_rucket:load"

ROOT_KEY = ("rucket", "root-secret-of-the-test-servers")


def run_rucket(
    *arguments: str, environment: Mapping[str, str] | None = None, cwd: Path | None = None
) -> subprocess.CompletedProcess[str]:
    """Runs a command to its end; `environment` is added to the test's own.

    An admin command that finds no other key signs with `ROOT_KEY`.
    """
    names = "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"
    has_key = not {*os.environ, *(environment or ())}.isdisjoint(names)
    if arguments[:1] in {("admin",), ("cluster",), ("geo",)} and not has_key:
        environment = {**dict(zip(names, ROOT_KEY, strict=True)), **(environment or {})}
    return run_forked(_LOADER, ["rucket", *arguments], environment=environment, cwd=cwd)


class ForkedRucket(ForkedProcess):
    """`rucket` with `arguments`; standard output and errors go to those descriptors.

    `timers` replaces durations that are no settings, so that a test needn't wait for them: a
    constant (``module.NAME``), or the default of a parameter (``module.Class.method.name``).
    """

    def __init__(
        self,
        arguments: Sequence[str],
        output: int,
        errors: int,
        *,
        cwd: Path | None = None,
        environment: Mapping[str, str] | None = None,
        timers: Mapping[str, float] | None = None,
    ) -> None:
        command = ["rucket", *arguments]
        super().__init__(
            _LOADER,
            command,
            output,
            errors,
            cwd=cwd,
            environment=environment,
            timers=dict(timers or {}),
        )


def load() -> Callable[..., None]:
    """Imports the modules in the fork server, and returns the main function."""
    command_line = importlib.import_module("rucket.cli.main")
    # Building the parsers takes longer than most commands.
    typer_main = importlib.import_module("typer.main")
    typer_main.get_command = functools.cache(typer_main.get_command)
    for module in ("rucket.cli.main", *command_line._COMMANDS.values()):
        typer_main.get_command(importlib.import_module(module).app)
    for module in importlib.import_module(
        "rucket.daemon.supervising.supervisor"
    ).ROLE_MODULES.values():
        importlib.import_module(module)
    importlib.import_module("rucket.daemon.machine.start")
    for modules in importlib.import_module(
        "rucket.daemon.supervising.subsystems"
    ).SUBSYSTEMS.values():
        for module in modules:
            importlib.import_module(module)

    def main(timers: Mapping[str, float] | None = None) -> None:
        for path, duration in (timers or {}).items():
            _set_timer(path, duration)
        command_line.main()

    return main


def _set_timer(path: str, duration: float) -> None:
    """Fails on a name that doesn't exist, or a renamed timer would go unnoticed."""
    owner_path, _, name = path.rpartition(".")
    owner = pkgutil.resolve_name(owner_path)
    if inspect.ismodule(owner):
        assert hasattr(owner, name), f"there is no constant {path}"
        setattr(owner, name, duration)
        return
    defaults = {
        each.name: each.default
        for each in inspect.signature(owner).parameters.values()
        if each.default is not each.empty and each.kind is not each.KEYWORD_ONLY
    }
    assert name in defaults, f"there is no default of {path}"
    owner.__defaults__ = tuple({**defaults, name: duration}.values())
