"""`rucketctl --help` lists every command under a task."""

import re

import pytest

from rucket_platform.ctl.__main__ import main


def output_of(arguments, capsys):
    with pytest.raises(SystemExit):
        main(arguments)
    captured = capsys.readouterr()
    return captured.out + captured.err


def test_every_accepted_command_is_listed_once_below_a_task(capsys):
    accepted = re.findall(r"'(\w+)'", output_of(["?"], capsys).partition("choose from")[2])
    block = output_of(["--help"], capsys).partition("Commands:\n")[2].partition("\n\n")[0]

    before, *groups = re.split(r"(?m)^  [A-Z].*:\n", block)
    listed = [re.findall(r"(?m)^ {4}([a-z]+)  ", group) for group in groups]

    assert before == ""
    assert listed[0] == ["init", "preview", "up", "down"]
    assert sorted(name for names in listed for name in names) == sorted(accepted)
