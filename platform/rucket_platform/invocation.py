"""Formats the commands that appear in messages to match how the user runs Rucket."""

from __future__ import annotations

import os
import re
import shlex

from rucket_platform.installation import scripts_directory, shell_name
from rucket_platform.resources import checkout

COMMAND_VARIABLE = "RUCKET_COMMAND"
"""The environment variable that records how `rucketctl` was started.

The Pulumi program and the provider inherit this variable.
"""
STACK_VARIABLE = "RUCKET_STACK"
"""The environment variable with the stack name or path to use if `--stack` is not given."""
PLAIN_PULUMI = "pulumi"
DEFAULT_STACK = "local"

_MAKE = "make"
_PROGRAM = "rucketctl"
_STACKLESS_COMMANDS = frozenset({"image", "tools", "init"})
_SHELL_OUTPUT_COMMANDS = frozenset({"credentials", "env"})


def uses_make() -> bool:
    """Return whether the user runs commands through the make targets of a source checkout."""
    return _launcher() == _MAKE


def command(name: str, stack: str | None = None, **options: str) -> str:
    """Return a command line such as `rucketctl up --stack prod` or `make up STACK=prod`.

    Args:
        name: The subcommand, which is also the make target.
        stack: The name of the stack, if the caller knows it.
        options: Further options. `region="eu"` becomes `--region eu` or `REGION=eu`.
    """
    launcher = _launcher()
    if launcher == _MAKE and name != "init":
        stack_option = {} if stack in {None, DEFAULT_STACK} else {"stack": str(stack)}
        variables = [f"{key.upper()}={value}" for key, value in (stack_option | options).items()]
        silent = ["-s"] if name in _SHELL_OUTPUT_COMMANDS else []
        return shlex.join([_MAKE, *silent, name, *variables])
    if launcher == _MAKE or (launcher == PLAIN_PULUMI and name not in {"up", "preview"}):
        launcher = _PROGRAM
    # `rucketctl` records the stack as the user specified it, which may be a path or empty.
    selected = os.environ.get(STACK_VARIABLE, stack) if launcher != PLAIN_PULUMI else stack
    stack_option = {"stack": selected} if selected and name not in _STACKLESS_COMMANDS else {}
    flags = [
        word for key, value in (stack_option | options).items() for word in (f"--{key}", value)
    ]
    return shlex.join([launcher, name, *flags])


def confirmed_command(name: str, stack: str | None = None) -> str:
    """Return a command line with `--yes`. Plain `pulumi` gives that option another meaning."""
    line = command(name, stack)
    if uses_make():
        return f"{line} ARGS=--yes"
    return f"{_PROGRAM} {name} --yes" if _launcher() == PLAIN_PULUMI else f"{line} --yes"


def stack_command(name: str, stack: str, *arguments: str) -> str:
    """Return a `rucketctl` command line with any arguments, which also works in a checkout."""
    return respelled(shlex.join([_PROGRAM, name, *arguments, "--stack", stack]))


def respelled(line: str) -> str:
    """Make a `rucketctl` command line name the program and the stack as the user does."""
    launcher = os.environ.get(COMMAND_VARIABLE)
    rest = line.removeprefix(_PROGRAM)
    if selected := os.environ.get(STACK_VARIABLE) if launcher else None:
        option = f" --stack {shlex.quote(selected)}"
        rest = re.sub(r" --stack \S+", lambda _: option, rest, count=1)
    return f"{shlex.quote(launcher) if launcher else program(_PROGRAM)}{rest}"


def program(name: str) -> str:
    """Return the command for running an installed program, such as `rucket` or `python`."""
    return (
        f".venv/bin/{name}" if uses_make() else shlex.quote(shell_name(scripts_directory() / name))
    )


def harness_command(name: str, package: str) -> str:
    """Return the command that started a test harness: `rucketctl NAME` or `python -m PACKAGE`."""
    launcher = os.environ.get(COMMAND_VARIABLE)
    return shlex.join([launcher, name]) if launcher else f"python -m {package}"


def _launcher() -> str:
    return os.environ.get(COMMAND_VARIABLE) or (PLAIN_PULUMI if checkout() is None else _MAKE)
