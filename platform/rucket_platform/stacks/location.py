"""Finds the Pulumi project and the stack file that `--stack` refers to."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from rucket_platform.errors import StackError
from rucket_platform.installation import enclosing_project, is_checkout_project, project_file
from rucket_platform.invocation import DEFAULT_STACK, STACK_VARIABLE, command, uses_make
from rucket_platform.resources import checkout
from rucket_platform.settings_file.text_file import read_text

PROJECT_VARIABLE = "RUCKET_INFRA_DIR"
_SUFFIXES = (".yaml", ".yml")
_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,99}")
_RESERVED = "pulumi"  # `.rucket/pulumi` holds the backend, next to one directory per stack


@dataclass(frozen=True, slots=True)
class StackLocation:
    """A stack and its files.

    Attributes:
        directory: The Pulumi project, or the directory of a standalone stack file.
        name: The name of the stack, without an organization.
        file: The stack file. It may not exist if a Python program defines the stack.
        project: The contents of `Pulumi.yaml`, or None for a standalone stack file.
        organization: The `ORG/` or `ORG/PROJECT/` before the name, for Pulumi Cloud.
    """

    directory: Path
    name: str
    file: Path
    project: dict[str, Any] | None
    organization: str = ""


def locate_stack(argument: str | None) -> StackLocation:
    """Resolve a stack name, the path of a stack file, or None for the default stack.

    Raises:
        StackError: There is no such project or file, or the choice is ambiguous.
    """
    argument = argument or os.environ.get(STACK_VARIABLE)
    if argument and argument.endswith(_SUFFIXES):
        return _by_path(Path(os.path.abspath(Path(argument).expanduser())))  # noqa: PTH100 -- keeps links
    directory = _current_project()
    project = _read_project(directory)
    files = directory / str((project or {}).get("stackConfigDir") or "")
    organization, slash, name = (argument or _default_stack(directory, files)).rpartition("/")
    check_stack_name(name)
    file = stack_files(files).get(name, files / f"Pulumi.{name}.yaml")
    return StackLocation(directory, name, file, project, organization + slash)


def stack_files(directory: Path) -> dict[str, Path]:
    """Return the `Pulumi.<stack>.yaml` files in a directory, by stack name."""
    found = (path for suffix in _SUFFIXES for path in directory.glob(f"Pulumi.*{suffix}"))
    return {path.stem.removeprefix("Pulumi."): path for path in sorted(found)}


def check_stack_name(name: str) -> None:
    """Refuse a name that Pulumi rejects or that is not a valid directory name.

    Raises:
        StackError: The name is not valid.
    """
    if not _NAME.fullmatch(name) or name.lower() == _RESERVED:
        raise StackError(
            f"{name!r} is not a valid stack name. Use letters, digits, hyphens, underscores and "
            f"periods. The name '{_RESERVED}' is reserved. You can also give the path to a .yaml "
            "stack file."
        )


def _by_path(file: Path) -> StackLocation:
    if not file.is_file():
        raise StackError(f"the stack file {file} does not exist")
    if file == project_file(file.parent):
        raise StackError(
            f"{file} is a project file. Pass a stack file (Pulumi.<stack>.yaml) instead."
        )
    name = file.stem.removeprefix("Pulumi.")
    check_stack_name(name)
    if file.name.startswith("Pulumi.") and (directory := enclosing_project(file.parent)):
        project = _read_project(directory) or {}
        if (
            directory / str(project.get("stackConfigDir") or "")
        ).resolve() == file.parent.resolve():
            return StackLocation(directory, name, file, project)
    if (duplicate := stack_files(file.parent).get(name, file)) != file:
        raise StackError(
            f"{file} and {duplicate} both declare a stack named {name}, and would share its data "
            f"directory. Rename one of the files."
        )
    return StackLocation(file.parent, name, file, None)


def _current_project() -> Path:
    if override := os.environ.get(PROJECT_VARIABLE):
        return Path(override).absolute()
    cwd, repository = Path.cwd(), checkout()
    if stack_files(cwd):
        return cwd
    if (project := enclosing_project(cwd)) is not None:
        return project
    if is_checkout_project(cwd / "infra"):
        return cwd / "infra"
    if repository is not None and uses_make():
        return repository / "infra"
    raise StackError(
        f"there is no Pulumi project in {cwd} or above it. Change to your project, pass the "
        f"path of a stack file with --stack, or create a project with `{command('init')}`."
    )


def _read_project(directory: Path) -> dict[str, Any] | None:
    file = project_file(directory)
    if file is None:
        return None
    try:
        project = yaml.safe_load(read_text(file))
    except yaml.YAMLError as error:
        raise StackError(f"{file} is not valid YAML: {error}") from error
    if not isinstance(project, dict) or not project.get("name"):
        raise StackError(f"{file} is not a Pulumi project file: it has no `name`")
    return project


def _default_stack(directory: Path, files: Path) -> str:
    if is_checkout_project(directory):
        return DEFAULT_STACK
    if selected := os.environ.get("PULUMI_STACK"):
        return selected
    names = list(stack_files(files))
    if len(names) == 1:
        return names[0]
    if DEFAULT_STACK in names:
        return DEFAULT_STACK
    raise StackError(
        f"choose a stack with --stack or {STACK_VARIABLE}. The directory {files} contains these "
        f"stacks: {', '.join(names) or 'none'}."
    )
