"""Text from users and other stores cannot control the terminal."""

import argparse
import io
import json
import sys
from types import SimpleNamespace

import pytest
import typer

from rucket.cli import main
from rucket.cli.admin import devices
from rucket.cli.admin.options import CommonOptions, Format, print_fields, print_json, print_table
from rucket.cli.backups import restore
from rucket.cli.inspection import index
from rucket.cli.output.terminal_text import escaping_output, unescaped
from rucket.model.errors import OperatingError
from rucket.observe.log import _render_pretty
from rucket.service.geo.recovery.restoring import RestoreReport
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


def test_output_is_escaped_if_the_terminal_is_set_to_ascii(monkeypatch):
    stream = io.TextIOWrapper(io.BytesIO(), encoding="ascii")
    monkeypatch.setattr(sys, "stdout", stream)
    with escaping_output():
        typer.echo(f"{_HOSTILE}\N{SNOWMAN}")

    assert _is_harmless(stream.buffer.getvalue().decode())


def test_a_key_cannot_forge_a_line_in_the_reports_of_losses_and_rows(monkeypatch, capsys):
    key = "a\nforged"
    lost = {"upload_id": "", "version_id": "", "bucket": "data", "key": key}
    page = {"others_have_copies": False, "objects": [lost]}
    row = SimpleNamespace(key={"key": key}, value=None, content=None)
    monkeypatch.setattr(
        CommonOptions, "connect", lambda *_: SimpleNamespace(request=lambda *_: None)
    )
    monkeypatch.setattr(devices, "_find", lambda *_: {"number": 1})
    monkeypatch.setattr(devices, "pages", lambda *_: [page])
    monkeypatch.setattr(index, "read_full_row", lambda *_: row)

    devices.forget("disk", yes=True, common=CommonOptions())
    index._print_row(None, None, (b"", b""), Format.TEXT)
    restore._print_restored(
        SimpleNamespace(name="b", wrapped_keys=None), RestoreReport(problems=[key])
    )

    output = capsys.readouterr().out
    assert (output.count("\nforged"), output.count(r"a\nforged")) == (0, 3)


def test_a_key_in_a_logged_exception_is_escaped():
    event = dict.fromkeys(("timestamp", "level", "process", "event"), "x")
    exception = f"Traceback\nError: {_HOSTILE}\nforged"

    text = _render_pretty(in_color=False)(None, "", event | {"exception": exception})

    assert _is_harmless(text)
    assert "\nforged" not in text
