"""Text from users and other stores cannot control the terminal."""

import argparse
import json
import sys

import pytest
import typer

from rucket.cli import main
from rucket.cli.admin.options import print_fields, print_json, print_table
from rucket.cli.terminal_text import escaping_output, unescaped
from rucket.model.errors import OperatingError
from rucket_platform.command_line import run_command
from rucket_platform.errors import PlatformError

_HOSTILE = "a\x1b]0;title\x07\x9b2J\rb\u202e"


def _is_harmless(text):
    return "title" in text and text.replace("\n", "").isprintable()


def test_all_output_and_errors_of_rucket_are_escaped(monkeypatch, capsys):
    def command(*_, **__):
        typer.echo(_HOSTILE)
        raise OperatingError(_HOSTILE)

    monkeypatch.setattr(main, "app", command)
    monkeypatch.delenv("RUCKET_DEBUG", raising=False)
    with pytest.raises(SystemExit):
        main.main()

    assert all(map(_is_harmless, capsys.readouterr()))


def test_all_output_and_errors_of_a_harness_are_escaped(capsys):
    def command(_):
        sys.stdout.write(_HOSTILE)
        raise PlatformError(_HOSTILE)

    parser = argparse.ArgumentParser()
    parser.set_defaults(run=command)
    run_command(parser, [])

    assert all(map(_is_harmless, capsys.readouterr()))


def test_a_name_cannot_forge_a_row(capsys):
    print_table([{"key": "a\nforged"}], {"KEY": "key"})
    print_fields({"name": "a\nforged"})

    assert capsys.readouterr().out.splitlines() == ["KEY", r"a\nforged", r"name  a\nforged"]


def test_json_keeps_its_values_and_progress_bars_keep_their_colors(capsys):
    with escaping_output():
        print_json({"key": _HOSTILE})
        unescaped(sys.stderr).write("\x1b[31m")

    output, errors = capsys.readouterr()
    assert _is_harmless(output)
    assert (json.loads(output), errors) == ({"key": _HOSTILE}, "\x1b[31m")
