"""Checks a stack file before Pulumi starts, and finds the line of each mistake."""

from __future__ import annotations

import hashlib
import json
import re
from contextlib import chdir, suppress
from typing import TYPE_CHECKING, Any

import yaml

from rucket_platform.errors import StackError
from rucket_platform.installation import project_file
from rucket_platform.settings_file.stack_mistakes import INCOMPLETE, find_mistakes, split_path
from rucket_platform.settings_file.text_file import read_text

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from rucket_platform.stacks.workspace import Workspace

_KEY = "rucket:topology"
_TEMPLATE_PROGRAM = re.compile(r"^deploy_stack_file\(\)$", re.MULTILINE)
_NUMBER = r"[-+]?([0-9_]*\.?[0-9_]+\.?([eE][-+]?[0-9]+)?|0[oO][0-7]+)"
# PyYAML reads YAML 1.1, and Pulumi mostly reads 1.2. These unquoted values are the same in both.
_PORTABLE = {
    "tag:yaml.org,2002:bool": re.compile("true|false|True|False"),
    "tag:yaml.org,2002:int": re.compile("-?(0|[1-9][0-9]*)"),
    "tag:yaml.org,2002:float": re.compile(r"-?[0-9]+\.[0-9]+"),
    "tag:yaml.org,2002:null": re.compile(".*"),
    "tag:yaml.org,2002:merge": re.compile("<<"),
    "tag:yaml.org,2002:str": re.compile(rf"(?!{_NUMBER}\Z).*", re.DOTALL),
}


def check_stack_file(workspace: Workspace) -> None:
    """Refuse a stack file that the program would refuse.

    If only Pulumi can determine the values, the program reports the mistakes. See `with_lines`.

    Raises:
        StackError: The stack file is invalid. The message lists the mistakes.
    """
    file, directory = workspace.stack_file, _program_directory(workspace)
    if directory is None or not file.exists():
        return
    # Loading the rules is a tenth of an unchanged `up`, whose program checks the file again.
    digest, record = hashlib.sha256(file.read_bytes()).hexdigest(), workspace.valid_digest_file
    with suppress(OSError):
        if record.read_bytes() == digest.encode():
            return
    root, document = _parse(file)
    topology = _topology_in(document)
    if root is None or topology is None or "environment" in document or not _is_literal(root):
        return
    with chdir(directory):  # Relative paths in the stack file start there.
        mistakes = find_mistakes(topology)
    if not mistakes.errors:
        with suppress(OSError):  # The first run of the engine creates the directory.
            record.write_bytes(digest.encode())
        return
    located = [(_line_of(root, topology, error.path), error) for error in mistakes.errors]
    located.sort(key=lambda each: each[0])
    lines = [f"{file.name}:{line}: {error}" for line, error in located]
    count = "1 mistake" if len(lines) == 1 else f"{len(lines)} mistakes"
    lines += [] if mistakes.is_complete else [INCOMPLETE]
    raise StackError("\n  ".join([f"the stack file has {count}, so nothing was changed:", *lines]))


def with_lines(workspace: Workspace, problems: list[str]) -> list[str]:
    """Add the line to each mistake that the program has reported in the stack file."""
    file = workspace.stack_file
    pattern = re.compile(rf"Pulumi\.{re.escape(workspace.stack)}\.yaml: (\S+): ")
    if not file.exists() or not any(map(pattern.search, problems)):
        return problems
    root, document = _parse(file)
    if root is None or (topology := _topology_in(document)) is None:
        return problems

    def locate(found: re.Match[str]) -> str:
        return f"{file.name}:{_line_of(root, topology, found[1])}: {found[1]}: "

    return [pattern.sub(locate, problem) for problem in problems]


def _program_directory(workspace: Workspace) -> Path | None:
    """Return where the program runs, or None unless it deploys just the stack file's topology."""
    if workspace.is_standalone:
        return workspace.stack_file.parent
    file = project_file(workspace.infra)
    project = {} if file is None else yaml.safe_load(read_text(file))
    program = workspace.infra / str(project.get("main") or "") / "__main__.py"
    if _KEY in (project.get("config") or {}) or not program.is_file():
        return None
    text = program.read_text(encoding="utf-8", errors="replace")
    return program.parent if _TEMPLATE_PROGRAM.search(text) and "chdir" not in text else None


def _parse(file: Path) -> tuple[yaml.Node | None, Any]:
    """Parse the file. Pulumi reports invalid YAML with its line, and accepts more than PyYAML."""
    try:
        text = read_text(file)
        root = yaml.compose(text, yaml.SafeLoader)
        return root, json.loads(json.dumps(yaml.safe_load(text), default=str, skipkeys=True))
    except yaml.YAMLError, ValueError:
        return None, None


def _topology_in(document: Any) -> dict[str, Any] | None:
    match document:
        case {"config": {"rucket:topology": dict(topology)}}:
            return topology
        case _:
            return None


def _is_literal(root: yaml.Node) -> bool:
    """Whether Pulumi passes the values as PyYAML reads them, which excludes encrypted values."""
    for node in _scalars(root):
        if node.value == "secure":
            return False
        pattern = _PORTABLE.get(node.tag)
        if pattern is None or (node.style is None and not pattern.fullmatch(node.value)):
            return False
    return True


def _scalars(node: yaml.Node) -> Iterator[yaml.ScalarNode]:
    if isinstance(node, yaml.ScalarNode):
        yield node
        return
    for item in node.value:
        for child in item if isinstance(node, yaml.MappingNode) else [item]:
            yield from _scalars(child)


def _line_of(root: yaml.Node, topology: dict[str, Any], path: str) -> int:
    """Return the line of a field, or of its nearest ancestor if the file lacks the field."""
    node, line = root, 0
    for step in ("config", _KEY, *split_path(path, topology)):
        if isinstance(node, yaml.MappingNode):
            yaml.constructor.SafeConstructor().flatten_mapping(node)
            entries: dict[object, tuple[yaml.Node, yaml.Node]] = {
                key.value: (key, value) for key, value in node.value
            }
        elif isinstance(node, yaml.SequenceNode):
            entries = {index: (item, item) for index, item in enumerate(node.value)}
        else:
            break
        if step not in entries:
            break
        start, node = entries[step]
        line = start.start_mark.line
    return line + 1
