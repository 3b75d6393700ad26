"""Wrong words at the command line of the front."""

import socket

import pytest

from rucket_platform.command_line import ExitCode
from rucket_platform.front.__main__ import main

_NODE = "http://127.0.0.1:9000"
"""Never asked: the words are refused before."""


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ((), "--region"),
        (("--region", _NODE), "is not a valid region. Use the form NAME=URL"),
        (("--region", "eu=127.0.0.1:9000"), "is not a valid node endpoint"),
        (("--region", f"eu={_NODE}/bucket"), "is not a valid node endpoint"),
        (("--region", "eu=http://127.0.0.1:99999"), "Port out of range"),
        (("--region", f"eu={_NODE}", "--bind", "127.0.0.1"), "is not a valid address"),
        (("--region", f"eu={_NODE}", "--check-interval-s", "0"), "at least 0.1"),
        (("--region", f"eu={_NODE}", "--return-after-s", "-1"), "at least 0"),
    ],
)
def test_a_wrong_word_is_told(
    capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], words: str
) -> None:
    """With the exit code of all kits."""
    with pytest.raises(SystemExit) as ended:
        main(arguments)

    assert ended.value.code == ExitCode.UNJUDGED
    assert words in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (
            ("--region", f"eu={_NODE}", "--region", "eu=http://127.0.0.1:9001"),
            "eu is specified twice",
        ),
        (("--region", f"eu={_NODE},{_NODE}/"), "is listed twice"),
        (
            ("--region", f"eu={_NODE}", "--bind", "127.0.0.1:9000"),
            "the load balancer's own address",
        ),
        (
            ("--region", f"eu={_NODE}", "--proxy-protocol", "us"),
            "unknown region 'us'. Choose from: eu",
        ),
        (("--region", f"eu={_NODE}", "--clients-max", "1000000000"), "--clients-max"),
    ],
)
def test_words_that_don_t_go_together_are_told(
    capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], words: str
) -> None:
    """In one line."""
    assert main(arguments) == ExitCode.UNJUDGED
    assert words in capsys.readouterr().err


def test_who_holds_the_port_is_told(capsys: pytest.CaptureFixture[str]) -> None:
    """Rather than an errno."""
    with socket.create_server(("127.0.0.1", 0)) as holder, socket.socket() as silent:
        port = holder.getsockname()[1]
        silent.bind(
            ("127.0.0.1", 0)
        )  # without listening: it refuses, and nobody else gets the port
        node = f"http://127.0.0.1:{silent.getsockname()[1]}"
        code = main(("--region", f"eu={node}", "--bind", f"127.0.0.1:{port}"))

    assert code == ExitCode.UNJUDGED
    assert f"port {port} on 127.0.0.1 is in use by process" in capsys.readouterr().err
