"""The admin commands work with temporary credentials."""

import pytest

from tests.unit.cli.admin_server import admin_server
from tests.unit.cli.command_line import CommandLine

_AWS = {"AWS_ACCESS_KEY_ID": "SESSIONKEY", "AWS_SECRET_ACCESS_KEY": "session-secret"}
_RUCKET = {"RUCKET_ACCESS_KEY": "ENVKEY", "RUCKET_SECRET_KEY": "env-secret"}


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        (_AWS, ("SESSIONKEY", "token")),
        (_RUCKET, ("ENVKEY", "token")),
        (_AWS | _RUCKET, ("ENVKEY", "")),
    ],
    ids=["AWS key", "Rucket key", "the token of another key"],
)
def test_the_session_token_is_sent_with_the_key_that_it_belongs_to(
    command_line: CommandLine,
    monkeypatch: pytest.MonkeyPatch,
    variables: dict[str, str],
    expected: tuple[str, str],
) -> None:
    for name, value in {**variables, "AWS_SESSION_TOKEN": "token"}.items():
        monkeypatch.setenv(name, value)
    with admin_server({"SESSIONKEY": "session-secret", "ENVKEY": "env-secret"}) as server:
        server.answer = {"users": []}

        command_line.run("admin", "user", "list", "-e", server.endpoint)

    assert [each.access_key_id for each in server.received] == [expected[0]]
    assert server.session_tokens == [expected[1]]
