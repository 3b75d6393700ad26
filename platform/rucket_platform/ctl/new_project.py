"""Create a Pulumi project from a template, or add a stack file to an existing project."""

from __future__ import annotations

import argparse
import json
import os
import re
import shlex
import sys
from pathlib import Path

from rucket_platform.errors import PlatformError, StackError
from rucket_platform.installation import project_file, scripts_directory, shell_name
from rucket_platform.resources import package_directory, product_version, resource
from rucket_platform.stacks.location import check_stack_name
from rucket_platform.stacks.toolchain import GENERATED

_AWS, _PYTHON = "aws", "python"
_TEMPLATES = {
    "local": "two replicating regions on this machine",
    "single": "one server on this machine, with a bucket and a user",
    "cluster": "three nodes on this machine",
    "regions": "two replicating clusters of three nodes on this machine",
    "production": "three regions with TLS, encryption, copies, backups and monitoring",
    "buckets": "one server with fully configured buckets",
    "containers": "one server in a container",
    "hosts": "two replicating regions on six hosts, over SSH",
    "kubernetes": "two replicating regions in Kubernetes",
    _AWS: "two replicating regions on EC2 instances (tested against mocks only)",
    _PYTHON: "two replicating regions on this machine, declared in Python",
}
_SCHEMA = "stack.schema.json"
_PROGRAM = "__main__.py"
_ENTRY_POINT = "deploy_stack_file"
_IGNORED = (".rucket/", "__pycache__/", "dist/")


def main(arguments: list[str]) -> int:
    """Write the files and print the next steps. Return 1 if nothing could be written."""
    options = _parser().parse_args(arguments)
    directory = Path(os.path.abspath(options.directory))  # noqa: PTH100 -- keeps links
    stack = options.stack or ("local" if options.template == _PYTHON else options.template)
    try:
        written = create_project(directory, options.template, stack)
    except (PlatformError, OSError) as error:
        sys.stderr.write(f"error: {error}\n")
        return 1
    steps = [] if directory == Path.cwd() else [f"cd {shlex.quote(options.directory)}"]
    os.chdir(directory)  # The user runs the next steps in this directory.
    if options.template == _AWS:
        steps.append(f"{_program('pip')} install -r requirements.txt")
    steps += [f"{_program('rucketctl')} {name} --stack {stack}" for name in ("preview", "up")]
    editable = _PROGRAM if options.template == _PYTHON else f"Pulumi.{stack}.yaml"
    sys.stdout.write(
        f"Created {', '.join(written)} in {directory}.\nReview {editable}, then run:\n"
        + "".join(f"  {step}\n" for step in steps)
    )
    program = directory / _PROGRAM
    if _PROGRAM not in written and not (program.is_file() and _ENTRY_POINT in _read(program)):
        sys.stdout.write(
            "To deploy Rucket from your existing Pulumi program, add these lines to the "
            f"program:\n  from rucket_platform.stacks.program import {_ENTRY_POINT}\n  "
            f"{_ENTRY_POINT}()\n"
        )
    return 0


def create_project(directory: Path, template: str, stack: str) -> list[str]:
    """Write a template's files and return their names. No file is ever overwritten.

    Raises:
        StackError: The stack name is invalid, or one of the files already exists.
    """
    check_stack_name(stack)
    files = {f"Pulumi.{stack}.yaml": _stack_file(template)}
    if project_file(directory) is None or template in {_AWS, _PYTHON}:
        files = {"Pulumi.yaml": _project(directory), **_program_files(template), **files}
    if existing := [name for name in files if os.path.lexists(directory / name)]:
        raise StackError(
            f"{directory} already contains {', '.join(existing)}, so nothing was written. Choose "
            f"another directory, or another stack name with --stack."
        )
    if template != _PYTHON and not (directory / _SCHEMA).exists():
        files[_SCHEMA] = _read(package_directory() / "settings_file" / _SCHEMA)
    directory.mkdir(parents=True, exist_ok=True)
    for name, text in files.items():
        (directory / name).write_text(text, encoding="utf-8")
    _extend_gitignore(directory)
    return list(files)


def _stack_file(template: str) -> str:
    if template == _PYTHON:
        return "# The deployment is declared in __main__.py.\nconfig: {}\n"
    folder = resource("templates/aws" if template == _AWS else "templates")
    lines = _read(folder / f"Pulumi.{template}.yaml").splitlines(keepends=True)
    body = "".join(line for line in lines if "yaml-language-server" not in line)
    return f"# yaml-language-server: $schema={_SCHEMA}\n{body}"


def _program_files(template: str) -> dict[str, str]:
    if template == _AWS:
        folder = resource("templates/aws")
        files = sorted((*folder.glob("*.py"), folder / "requirements.txt"))
        return {file.name: _read(file) for file in files}
    name = "typed_program" if template == _PYTHON else "program"
    return {_PROGRAM: _read(resource(f"templates/{name}.py.txt"))}


def _project(directory: Path) -> str:
    name = re.sub(r"[^A-Za-z0-9_.-]+", "-", directory.name).strip("-.")[:100] or "rucket"
    lines = [
        f"name: {json.dumps(name)}",
        f"description: {GENERATED} {product_version()}.",
        "runtime:\n  name: python\n  options:",
        "    toolchain: pip # Ignore any uv.lock or poetry.lock in a parent directory.",
    ]
    environment = _project_virtualenv(directory)
    if environment is not None:
        lines += [
            f"    virtualenv: {json.dumps(environment)}",
            "plugins:\n  providers:\n    - name: rucket",
            f"      path: {json.dumps(f'{environment}/bin')}",
        ]
    lines += [
        "options:",
        "  # Check what really runs before each update, so that `up` restarts nodes that died.",
        "  refresh: always",
        "rucketctl:",
        "  # On a terminal, `up` also asks before it replaces a node or a machine.",
        "  confirm: true",
    ]
    return "\n".join(lines) + "\n"


def _project_virtualenv(directory: Path) -> str | None:
    """Return the path of the virtual environment if it is inside the project.

    A path outside the project would not be portable.
    """
    environment = Path(sys.prefix)
    is_inside = environment != directory and environment.is_relative_to(directory)
    if sys.prefix == sys.base_prefix or not is_inside:
        return None
    return str(environment.relative_to(directory))


def _extend_gitignore(directory: Path) -> None:
    file, environment = directory / ".gitignore", _project_virtualenv(directory)
    text = _read(file) if file.exists() else ""
    wanted = (*_IGNORED, *([f"{environment}/"] if environment else []))
    missing = "".join(f"{line}\n" for line in wanted if line not in text.splitlines())
    if missing:
        separator = "\n" if text and not text.endswith("\n") else ""
        file.write_text(text + separator + missing, encoding="utf-8")


def _program(name: str) -> str:
    return shlex.quote(shell_name(scripts_directory() / name))


def _read(file: Path) -> str:
    return file.read_text(encoding="utf-8")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="rucketctl init",
        description=__doc__,
        epilog="templates:\n" + "\n".join(f"  {key:12}{text}" for key, text in _TEMPLATES.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("directory", nargs="?", default=".", help="default: the current directory")
    parser.add_argument(
        "--template",
        choices=list(_TEMPLATES),
        default="local",
        metavar="NAME",
        help="default: local",
    )
    parser.add_argument(
        "--stack", metavar="NAME", help="name of the new stack (default: the name of the template)"
    )
    return parser
