"""The locked dependencies, and what a fresh machine makes of them."""

from __future__ import annotations

import re
import tomllib
from importlib.metadata import distributions
from pathlib import Path

from packaging.requirements import Requirement
from packaging.version import Version

_ROOT = Path(__file__).parent.parent
_LOCKS = _ROOT / "platform" / "locks"
_USED_INTERNALS = {
    *("aiohttp", "awscrt", "botocore", "kafka-python", "locust", "msgspec", "pika"),
    *("nats-py", "paho-mqtt", "redis"),
    *("prometheus-client", "pulumi", "pysyncobj", "starlette", "testcontainers", "typer"),
}
_GUEST_EXTRAS = {"pytest", "testcontainers"}


def _locked() -> dict[str, set[str]]:
    """Each locked package and the extras that stand beside it."""
    pattern = re.compile(r"^([a-z0-9-]+)(?:\[([a-z0-9,-]+)\])?==", re.MULTILINE)
    found = pattern.findall((_LOCKS / "dev.txt").read_text())
    return {name: set(extras.split(",")) for name, extras in found}


def test_the_lock_names_the_extras_that_packages_ask_of_each_other() -> None:
    """Where it doesn't, pip looks past it for a newer release, which has no hash: setting up a
    fresh machine fails from the day when there is one.
    """
    locked = _locked()
    asked = [
        requirement
        for distribution in distributions()
        for requirement in map(Requirement, distribution.requires or ())
        if requirement.extras
        and (requirement.marker is None or requirement.marker.evaluate({"extra": ""}))
    ]

    assert asked, "there is such a package: locust"
    assert [str(each) for each in asked if not each.extras <= locked[each.name]] == []


def test_the_lowest_versions_are_those_that_are_tried() -> None:
    """What `pyproject.toml` says is enough for the server is what `lowest.txt` installs; where it
    isn't, `make lock` writes that anew.
    """
    project = tomllib.loads((_ROOT / "pyproject.toml").read_text())["project"]
    declared = {
        requirement.name: Version(specifier.version)
        for requirement in map(Requirement, project["dependencies"])
        for specifier in requirement.specifier
        if not specifier.operator.startswith("<")
    }
    lines = re.findall(r"^([a-z0-9-]+)==(\S+)", (_LOCKS / "lowest.txt").read_text(), re.MULTILINE)
    tried = {name: Version(version) for name, version in lines if name in declared}

    assert tried == declared


def test_dependencies_with_used_internals_have_upper_bounds_that_admit_the_lock() -> None:
    project = tomllib.loads((_ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    groups = [project["dependencies"], *(extras[name] for name in extras.keys() - _GUEST_EXTRAS)]
    declared = [Requirement(text) for group in groups for text in group]
    lock = (_LOCKS / "dev.txt").read_text()
    locked = dict(re.findall(r"^([a-z0-9-]+)==(\S+)", lock, re.MULTILINE))

    assert {each.name for each in declared} >= _USED_INTERNALS
    for each in declared:
        if each.name in _USED_INTERNALS:
            assert locked[each.name] in each.specifier, each
            assert "9999" not in each.specifier, each


def test_the_extras_for_other_projects_have_no_upper_bounds() -> None:
    extras = tomllib.loads((_ROOT / "pyproject.toml").read_text())["project"][
        "optional-dependencies"
    ]
    declared = [Requirement(text) for name in _GUEST_EXTRAS for text in extras[name]]

    assert [str(each) for each in declared if "9999" not in each.specifier] == []
