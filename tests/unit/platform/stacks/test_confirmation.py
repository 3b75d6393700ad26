"""The question that `up` asks before a destructive change."""

import io
import sys
from dataclasses import replace

import pytest

from rucket_platform.errors import StackError
from rucket_platform.stacks.confirmation import confirm
from rucket_platform.stacks.workspace import Workspace

ERASURE = "erase bucket photos in region us (3 versions, 12 bytes)"


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.fixture
def workspace(tmp_path):
    return Workspace(tmp_path, tmp_path, "prod", confirms=True)


@pytest.fixture
def type_in(monkeypatch):
    def install(text):
        monkeypatch.delenv("CI", raising=False)
        monkeypatch.setattr(sys, "stdin", Terminal(text))
        monkeypatch.setattr(sys, "stderr", Terminal())

    return install


def test_the_question_lists_the_changes_and_accepts_yes(workspace, type_in):
    type_in("yes\n")
    lines = []

    confirm(workspace, lambda: [ERASURE], lines.append)

    assert lines[1:] == [f"  - {ERASURE}"]


@pytest.mark.parametrize("text", ["", "\n", "no\n"])
def test_any_other_input_declines(workspace, type_in, text):
    type_in(text)

    with pytest.raises(StackError, match="nothing was changed"):
        confirm(workspace, lambda: [ERASURE], print)


def test_a_harmless_update_needs_no_input(workspace, type_in):
    type_in("")

    confirm(workspace, list, pytest.fail)


def test_existing_projects_ci_and_pipes_get_no_preview(workspace, type_in, monkeypatch):
    type_in("")
    confirm(replace(workspace, confirms=False), pytest.fail, print)
    monkeypatch.setenv("CI", "true")
    confirm(workspace, pytest.fail, print)
    type_in("")
    monkeypatch.setattr(sys, "stdin", io.StringIO())
    confirm(workspace, pytest.fail, print)


def test_the_consent_does_not_cover_a_later_edit(workspace, type_in):
    type_in("yes\n")

    with pytest.raises(StackError, match="has changed since the preview"):
        confirm(workspace, lambda: [ERASURE], lambda _: workspace.stack_file.write_text("edited"))
