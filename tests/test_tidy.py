"""What no linter checks: names, places and promises of the source tree."""

from __future__ import annotations

import re
import subprocess
from itertools import accumulate
from pathlib import Path

_ROOT = Path(__file__).parent.parent
_FORBIDDEN_NAMES = {"utils", "helpers", "common", "manager", "misc", "core"}
_ENTRY_POINTS = {"rucket.cli.main"}


def _tracked(pattern: str) -> list[Path]:
    listed = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", pattern],
        cwd=_ROOT,
        capture_output=True,
        check=True,
        text=True,
    )
    paths = [_ROOT / name for name in listed.stdout.split("\0") if name]
    return [path for path in paths if path.is_file()]


_SOURCES = _tracked("*.py")


def _name(path: Path) -> str:
    return str(path.relative_to(_ROOT))


def test_no_module_is_a_drawer() -> None:
    """A name that fits anything collects everything."""
    assert [_name(path) for path in _SOURCES if path.stem in _FORBIDDEN_NAMES] == []


def test_platform_is_no_package() -> None:
    """With an __init__.py it would shadow the standard library's module of that name."""
    assert not (_ROOT / "platform" / "__init__.py").exists()


def test_nothing_is_left_for_later() -> None:
    """What is unfinished is an issue, not a comment."""
    pattern = re.compile(r"\b(TODO|FIXME|XXX)\b")

    others = [path for path in _SOURCES if path != Path(__file__)]

    assert [_name(path) for path in others if pattern.search(path.read_text())] == []


def test_every_module_of_the_server_is_used() -> None:
    """Nothing is dead."""
    modules = {
        _name(path)[:-3].replace("/", "."): path
        for path in _SOURCES
        if _name(path).startswith("rucket/") and path.stem not in {"__init__", "__main__"}
    }
    texts = {name: path.read_text() for name, path in modules.items()}
    texts |= {_name(path): path.read_text() for path in _tracked("rucket/**/__init__.py")}
    mentioned = {module for name, text in texts.items() for module in _mentions(text) - {name}}

    assert modules.keys() - mentioned - _ENTRY_POINTS == set()


def _mentions(text: str) -> set[str]:
    """The dotted names in a text with all their prefixes, and the names that it imports."""
    found = set()
    for name in re.findall(r"rucket(?:\.\w+)+", text):
        found.update(accumulate(name.split("."), "{}.{}".format))
    for package, names in re.findall(r"from (rucket[\w.]*) import (\([^)]*|.*)", text):
        found.update(f"{package}.{name}" for name in re.findall(r"\w+", names))
    return found


def test_the_chart_has_the_alerts_of_the_platform() -> None:
    """Helm packs only what lies in the chart, so that it has a copy."""
    alerts, copy = "platform/monitoring/alerts.yaml", "infra/charts/rucket/files/alerts.yaml"

    assert (_ROOT / copy).read_text() == (_ROOT / alerts).read_text(), f"cp {alerts} {copy}"
