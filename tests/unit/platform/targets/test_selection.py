"""The options that select a target."""

import argparse

import pytest
from rich.console import Console

from rucket_platform.targets import selection
from rucket_platform.targets.target import Target
from rucket_platform.tools.progress import Progress


@pytest.mark.parametrize(
    ("arguments", "warning"),
    [
        ("--stack prod --users restricted.toml", "--users is ignored"),
        ("--stack prod --s3-region eu-west-1", "--s3-region is ignored"),
        ("--endpoint http://127.0.0.1:1 --region eu-west-1", "--region is ignored"),
        ("--stack prod --region eu", ""),
    ],
)
def test_an_option_for_the_other_kind_of_target_is_reported(
    monkeypatch, capsys, arguments, warning
):
    for name in ("stack_target", "endpoint_target"):
        monkeypatch.setattr(selection, name, lambda *_, **__: Target("store", (), "eu", ()))
    parser = argparse.ArgumentParser()
    selection.add_options(parser)

    selection.external_target(parser.parse_args(arguments.split()), Progress(Console()))

    output = capsys.readouterr().out
    assert warning in output if warning else not output
