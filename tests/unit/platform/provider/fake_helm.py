"""A program that replaces Helm, and a sample release."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from rucket_platform.substrates.helm_releases import ReleasePlan

if TYPE_CHECKING:
    from pathlib import Path

PLAN = ReleasePlan("eu", "store", "prod", {"auth": {"secretKey": "a-secret"}}, 5.0)


@pytest.fixture
def helm(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Stands for Helm: notes how it was called, and does what the file beside it says."""
    write_program(tmp_path / "helm", "", "answer")
    write_program(tmp_path / "kubectl", "kubectl_", "kubectl_answer")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    return tmp_path


def write_program(program: Path, prefix: str, answer: str) -> None:
    """It notes its arguments and its input, and does what the file `answer` says."""
    folder = program.parent
    notes = f'echo "$@" > {folder}/{prefix}arguments\ncat > {folder}/{prefix}input'
    program.write_text(f"#!/bin/sh\n{notes}\n. {folder}/{answer}\n")
    program.chmod(0o755)


def inputs(region: str, image: str) -> dict[str, Any]:
    place = {"region": region, "namespace": region, "endpoint": "http://store.test"}
    return {**place, "values": {}, "start_timeout_s": 5, "stack": "test", "image": image}
