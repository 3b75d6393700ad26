"""What all commands have in common: help, errors, exit codes."""

import os
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest

from rucket.model.errors import ConfigurationError
from tests.unit.cli.command_line import CommandLine

COMMANDS = [
    ["serve"],
    ["version"],
    ["verify"],
    *(["inspect", name] for name in ("log", "index", "blob")),
    ["admin"],
    *(["admin", "user", name] for name in ("list", "create", "show", "update", "delete")),
    *(["admin", "device", name] for name in ("list", "forget")),
    *(["admin", "access-key", name] for name in ("list", "create", "delete")),
]


@pytest.mark.parametrize("asked", ["version", "--version"])
def test_version_is_printed(command_line: CommandLine, asked: str) -> None:
    """As `rucket X.Y.Z`, by the command and by the option that most programs have."""
    ran = command_line.run(asked)

    assert (ran.exit_code, ran.output) == (0, f"rucket {version('rucket')}\n")


def test_the_package_is_the_command() -> None:
    """`python -m rucket` works where the script isn't installed."""
    ran = subprocess.run(
        [sys.executable, "-m", "rucket", "version"], capture_output=True, text=True, check=True
    )

    assert ran.stdout.startswith("rucket ")


def test_version_loads_no_server() -> None:
    """A command loads what it needs: the settings alone would double its time."""
    program = (
        "import sys; from rucket.cli.main import main; sys.argv = ['rucket', 'version']\n"
        "try: main()\n"
        "finally: print(sorted({'pydantic_settings', 'structlog'} & set(sys.modules)))"
    )
    ran = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )

    assert ran.stdout.endswith("[]\n")


def test_a_server_loads_no_colors_for_its_log() -> None:
    """Rich is for progress bars, which other commands show; the log writes its own lines."""
    code = "import sys, rucket.observe.log as log; print('rich' in sys.modules); import rich"
    ran = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)

    assert ran.stdout.split() == ["False"]


@pytest.mark.parametrize(
    ("typed", "completed"),
    [
        ("rucket clu", "cluster"),
        ("rucket cluster list", "list-nodes"),
        ("rucket serve --bi", "--bind"),
    ],
)
def test_bash_completes_commands_and_options(typed: str, completed: str) -> None:
    """On each level, as the script of `rucket --show-completion bash` asks."""
    asked = {"_RUCKET_COMPLETE": "complete_bash", "COMP_WORDS": typed}
    ran = subprocess.run(
        [str(Path(sys.executable).with_name("rucket"))],
        env={**os.environ, **asked, "COMP_CWORD": str(typed.count(" "))},
        capture_output=True,
        text=True,
        check=True,
    )

    assert ran.stdout.split() == [completed]


def test_a_mistyped_command_is_answered_with_the_one_that_was_meant(
    command_line: CommandLine,
) -> None:
    """On each level."""
    assert "Did you mean 'serve'" in command_line.run("serv").errors
    assert "Did you mean 'user'" in command_line.run("admin", "usr").errors


def test_help_says_what_each_command_is_for_in_whole_sentences(command_line: CommandLine) -> None:
    """On a terminal of 80 columns, and in a pipe."""
    help_text = " ".join(command_line.run("cluster", "--help").output.split())
    summary = "Show the leader and each node's role and clock offset, as seen by the queried node."
    assert summary in help_text


def test_the_bare_command_explains_itself(command_line: CommandLine) -> None:
    """It lists the commands, and examples."""
    ran = command_line.run()

    for word in ("serve", "admin", "version", "Examples:", "Exit codes"):
        assert word in ran.output + ran.errors


@pytest.mark.parametrize("command", COMMANDS, ids=" ".join)
def test_every_command_has_help(command_line: CommandLine, command: list[str]) -> None:
    """With -h as with --help."""
    ran = command_line.run(*command, "-h")

    assert ran.exit_code == 0
    assert ran.output == command_line.run(*command, "--help").output
    assert "Usage: rucket" in ran.output


def test_help_says_where_settings_live(command_line: CommandLine) -> None:
    """The file, the environment, the defaults."""
    help_text = command_line.run("serve", "--help").output

    for word in (
        "rucket.toml",
        "/etc/rucket/rucket.toml",
        "RUCKET__SERVER__BIND",
        "auth.secret_key",
    ):
        assert word in help_text


def test_an_unknown_command_is_a_usage_error(command_line: CommandLine) -> None:
    """Exit code 2."""
    ran = command_line.run("sevre")

    assert ran.exit_code == 2
    assert "sevre" in ran.errors


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["-b", "nonsense"], "server.bind: 'nonsense' is not a valid HOST:PORT address"),
        (["-c", "missing.toml"], "missing.toml can't be read"),
        (["--peers", "a,b"], "cluster.peers[0]: the peer 'a' must have the form NAME=HOST:PORT"),
        (["--peers", "a=127.0.0.1:1,b=127.0.0.1:9"], "`peers` lists 2 nodes"),
        (["--node-id=1"], "`peers` is missing"),
    ],
)
def test_a_wrong_setting_is_one_line_and_exit_code_2(
    command_line: CommandLine, arguments: list[str], message: str
) -> None:
    """No traceback: the line says what to do."""
    ran = command_line.run("serve", *arguments)

    assert ran.exit_code == 2
    assert ran.errors.startswith("rucket: ")
    assert ran.errors.count("\n") == 1
    assert message in ran.errors


def test_an_unknown_option_is_a_usage_error(command_line: CommandLine) -> None:
    """Also where the command reads its options itself."""
    ran = command_line.run("serve", "--colour")

    assert ran.exit_code == 2
    assert "--colour" in ran.errors


def test_a_traceback_is_there_for_who_asks(command_line: CommandLine) -> None:
    """RUCKET_DEBUG=1."""
    command_line.monkeypatch.setenv("RUCKET_DEBUG", "1")

    with pytest.raises(ConfigurationError):
        command_line.run("serve", "-b", "nonsense")
