"""The question that `up` asks before a destructive change."""

import io
import sys

import pytest

from rucket_platform.errors import StackError
from rucket_platform.provider.erasure import CONSENT, has_consent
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
        monkeypatch.setenv(CONSENT, "")
        monkeypatch.setattr(sys, "stdin", Terminal(text))
        monkeypatch.setattr(sys, "stderr", Terminal())

    return install


def test_the_question_lists_the_changes_and_accepts_yes(workspace, type_in):
    type_in("yes\n")
    lines = []

    confirm(workspace, "up", lambda: [ERASURE], lines.append)

    assert lines[1:] == [f"  - {ERASURE}"]
    assert has_consent()


@pytest.mark.parametrize("text", ["", "\n", "no\n"])
def test_any_other_input_declines(workspace, type_in, text):
    type_in(text)

    with pytest.raises(StackError, match="were not confirmed"):
        confirm(workspace, "up", lambda: [ERASURE], print)


def test_a_harmless_update_needs_no_input(workspace, type_in):
    type_in("")

    confirm(workspace, "up", list, pytest.fail)

    assert not has_consent()


def test_ci_and_pipes_cannot_confirm(workspace, type_in, monkeypatch):
    for variable, stream in (("true", Terminal), ("", io.StringIO)):
        type_in("")
        monkeypatch.setenv("CI", variable)
        monkeypatch.setattr(sys, "stdin", stream("yes\n"))
        with pytest.raises(StackError, match="--yes"):
            confirm(workspace, "up", lambda: [ERASURE], print)


def test_earlier_consent_skips_the_question(workspace, monkeypatch):
    monkeypatch.setenv(CONSENT, "yes")

    confirm(workspace, "up", pytest.fail, print)


def test_the_consent_does_not_cover_a_later_edit(workspace, type_in):
    type_in("yes\n")

    with pytest.raises(StackError, match="has changed since the preview"):
        confirm(
            workspace, "up", lambda: [ERASURE], lambda _: workspace.stack_file.write_text("edited")
        )
