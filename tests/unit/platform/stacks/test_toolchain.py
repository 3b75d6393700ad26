"""Existing projects get `toolchain: pip`, unless their own lock file provides the packages."""

import pytest
import yaml

from rucket_platform.errors import StackError
from rucket_platform.stacks.toolchain import select_toolchain

GENERATED = "name: p\ndescription: Created with Rucket 0.6.0.\n"


def write_project(tmp_path, text, lock=None, package="flask"):
    if lock:
        (tmp_path / lock).write_text(f'[[package]]\nname = "{package}"\n')
    file = tmp_path / "deploy" / "Pulumi.yaml"
    file.parent.mkdir()
    file.write_bytes(text.encode())
    return file


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize(
    ("runtime", "options"),
    [
        ("runtime: python # mine\n", {}),
        ("runtime:\n  name: python # mine\n", {}),
        ("runtime:\n  name: python\n  options:\n    virtualenv: e # mine\n", {"virtualenv": "e"}),
        ("runtime: {name: python, options: {virtualenv: e}} # mine\n", {"virtualenv": "e"}),
    ],
)
def test_a_generated_project_gets_the_option_once(tmp_path, runtime, options, newline):
    file = write_project(tmp_path, (GENERATED + runtime + "main: .\n").replace("\n", newline))

    assert select_toolchain(file.parent) == file
    assert select_toolchain(file.parent) is None

    text = file.read_bytes().decode()
    assert yaml.safe_load(text)["runtime"]["options"] == {"toolchain": "pip", **options}
    assert "# mine" in text
    assert text.count("\n") == text.count(newline)


@pytest.mark.parametrize(
    ("text", "lock", "package", "is_changed"),
    [
        ("name: p\nruntime: python\n", None, "", False),
        ("name: p\nruntime: python\n", "uv.lock", "flask", True),
        ("name: p\nruntime: python\n", "poetry.lock", "flask", True),
        ("name: p\nruntime: python\n", "uv.lock", "pulumi", False),
        (GENERATED + "runtime: python\n", "uv.lock", "pulumi", True),
        (GENERATED + "runtime: python\n", "uv.lock", "rucket", False),
        (GENERATED + "runtime: {name: python, options: {toolchain: uv}}\n", "uv.lock", "", False),
        ("name: p\nruntime: yaml\n", "uv.lock", "flask", False),
    ],
)
def test_a_deliberate_choice_is_kept(tmp_path, text, lock, package, is_changed):
    file = write_project(tmp_path, text, lock, package)

    select_toolchain(file.parent)

    assert (file.read_text() != text) == is_changed


def test_a_project_that_cannot_be_edited_is_refused(tmp_path):
    file = write_project(tmp_path, "{name: p, runtime: python}\n", "uv.lock")

    with pytest.raises(StackError, match=r"uv\.lock.*Add `toolchain: pip`"):
        select_toolchain(file.parent)
    assert file.read_text() == "{name: p, runtime: python}\n"
