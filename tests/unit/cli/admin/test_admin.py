"""`rucket admin`: what is sent, signed by whom, and what is printed."""

import io
import json
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from rucket.cli.admin import client
from tests.support.certificates import write_certificate
from tests.unit.cli.admin_server import AdminServer, admin_server
from tests.unit.cli.command_line import CommandLine

ALICE = {
    "name": "alice",
    "canonical_id": "ab" * 32,
    "account_id": "500000000001",
    "display_name": "Alice",
    "email": "",
    "source": "api",
    "access_keys": [{"access_key_id": "ALICEKEY"}],
}
NEW_KEY = {"access_key_id": "ALICEKEY", "secret_access_key": "alices-secret"}


@pytest.fixture(autouse=True)
def root_key(command_line: CommandLine) -> None:
    """Puts the root key into the variables with the lowest precedence."""
    command_line.monkeypatch.setenv("AWS_ACCESS_KEY_ID", "rucket")
    command_line.monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "root-secret")


@pytest.fixture
def server() -> Iterator[AdminServer]:
    """A server with a root user and a few others."""
    with admin_server(
        {
            "rucket": "root-secret",
            "ENVKEY": "env-secret",
            "AWSKEY": "aws-secret",
            "FILEKEY": "file-secret",
        }
    ) as server:
        yield server


def test_users_are_listed(command_line: CommandLine, server: AdminServer) -> None:
    """In columns for people, as they came for programs."""
    server.answer = {"users": [ALICE, {**ALICE, "name": "b", "access_keys": []}]}

    text = command_line.run("admin", "user", "list", "-e", server.endpoint)
    as_json = command_line.run("admin", "user", "list", "-e", server.endpoint, "-f", "json")

    assert text.output.splitlines() == [
        "NAME   SOURCE  DISPLAY NAME  E-MAIL  ACCOUNT       ACCESS KEYS",
        "alice  api     Alice                 500000000001  ALICEKEY",
        "b      api     Alice                 500000000001",
    ]
    assert json.loads(as_json.output) == server.answer
    assert {(each.method, each.path) for each in server.received} == {("GET", "/_admin/v1/users")}


def test_a_user_is_made_and_the_secret_shown(
    command_line: CommandLine, server: AdminServer
) -> None:
    """This once."""
    server.status, server.answer = 201, {**ALICE, **NEW_KEY}

    ran = command_line.run(
        *("admin", "user", "create", "alice", "--display-name", "Alice", "-e", server.endpoint)
    )

    assert ran.exit_code == 0, ran.errors
    assert "secret key  alices-secret\n" in ran.output
    assert "can't be shown again" in ran.errors
    (received,) = server.received
    assert (received.method, received.path) == ("POST", "/_admin/v1/users")
    assert received.body == {"name": "alice", "display_name": "Alice"}


def test_a_user_without_a_key(command_line: CommandLine, server: AdminServer) -> None:
    """Only when asked for; then no secret is printed."""
    server.status, server.answer = 201, {**ALICE, "access_keys": []}

    ran = command_line.run("admin", "user", "create", "a", "--no-access-key", "-e", server.endpoint)

    assert ran.exit_code == 0
    assert server.received[0].body == {"name": "a", "create_access_key": False}
    assert "secret" not in ran.output


def test_a_chosen_secret_comes_from_standard_input(
    command_line: CommandLine, server: AdminServer
) -> None:
    """Never from the command line, where others see it."""
    server.status, server.answer = 201, NEW_KEY
    stdin = io.TextIOWrapper(io.BytesIO(b"chosen-secret\nmore\n"))
    command_line.monkeypatch.setattr(sys, "stdin", stdin)

    ran = command_line.run(
        *("admin", "access-key", "create", "alice", "--access-key-id", "CHOSEN"),
        *("--secret-from-stdin", "-e", server.endpoint),
    )

    assert ran.exit_code == 0, ran.errors
    assert server.received[0].path == "/_admin/v1/users/alice/access-keys"
    assert server.received[0].body == {
        "access_key_id": "CHOSEN",
        "secret_access_key": "chosen-secret",
    }


@pytest.mark.parametrize(
    ("arguments", "method", "path", "body"),
    [
        (["user", "show", "a+b=c,@d"], "GET", "/users/a%2Bb%3Dc%2C%40d", None),
        (["user", "update", "a", "--email", ""], "PATCH", "/users/a", {"email": ""}),
        (["user", "delete", "a"], "DELETE", "/users/a", None),
        (["access-key", "delete", "a", "K"], "DELETE", "/users/a/access-keys/K", None),
    ],
    ids=["show", "update", "delete", "delete-key"],
)
def test_requests_are_what_the_api_expects(
    command_line: CommandLine,
    server: AdminServer,
    arguments: list[str],
    method: str,
    path: str,
    body: object,
) -> None:
    """Paths are encoded and signed as they are sent."""
    server.answer = ALICE

    ran = command_line.run("admin", *arguments, "-e", server.endpoint)

    assert ran.exit_code == 0, ran.errors
    (received,) = server.received
    assert (received.method, received.path) == (method, f"/_admin/v1{path}")
    assert received.body == body


def test_access_keys_are_listed(command_line: CommandLine, server: AdminServer) -> None:
    """One a line."""
    server.answer = {"access_keys": ALICE["access_keys"]}

    ran = command_line.run("admin", "access-key", "list", "alice", "-e", server.endpoint)

    assert ran.output == "ACCESS KEY\nALICEKEY\n"


def test_who_signs(command_line: CommandLine, server: AdminServer, tmp_path: Path) -> None:
    """The settings file that was named, else the environment, ours first."""
    server.answer = {"users": []}
    config = tmp_path / "server.toml"
    config.write_text(
        f'[server]\nbind = "{server.endpoint.removeprefix("http://")}"\n'
        '[auth]\naccess_key = "FILEKEY"\nsecret_key = "file-secret"\n'
    )

    command_line.run("admin", "user", "list", "-e", server.endpoint)
    command_line.monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AWSKEY")
    command_line.monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "aws-secret")
    command_line.run("admin", "user", "list", "-e", server.endpoint)
    command_line.monkeypatch.setenv("RUCKET_ACCESS_KEY", "ENVKEY")
    command_line.monkeypatch.setenv("RUCKET_SECRET_KEY", "env-secret")
    command_line.run("admin", "user", "list", "-e", server.endpoint)
    command_line.run("admin", "user", "list", "-c", str(config))

    signers = [received.access_key_id for received in server.received]
    assert signers == ["rucket", "AWSKEY", "ENVKEY", "FILEKEY"]


def test_half_of_a_credential_is_an_error(command_line: CommandLine) -> None:
    """Falling back to another one would surprise."""
    command_line.monkeypatch.setenv("RUCKET_ACCESS_KEY", "ENVKEY")

    ran = command_line.run("admin", "user", "list")

    assert ran.exit_code == 2
    assert "RUCKET_SECRET_KEY is not set" in ran.errors


def test_there_is_no_default_key(command_line: CommandLine) -> None:
    command_line.monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    command_line.monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    with admin_server({"rucket": "rucket123"}) as server:
        ran = command_line.run("admin", "user", "list", "-e", server.endpoint)

    assert ran.exit_code == 2
    assert "no access key" in ran.errors


def test_a_redirect_isnt_followed(command_line: CommandLine, server: AdminServer) -> None:
    """What is signed for one server is sent to no other."""
    server.status, server.location = 302, f"{server.endpoint}/elsewhere"

    ran = command_line.run("admin", "user", "list", "-e", server.endpoint)

    assert ran.exit_code == 1
    assert "HTTP 302" in ran.errors


def test_a_refusal_is_one_line(command_line: CommandLine, server: AdminServer) -> None:
    """With the server's words."""
    server.status = 409
    server.answer = {"error": {"code": "UserOwnsBuckets", "message": "alice owns 2 buckets"}}

    ran = command_line.run("admin", "user", "delete", "alice", "-e", server.endpoint)

    assert ran.exit_code == 1
    assert ran.errors == "rucket: refused: alice owns 2 buckets (UserOwnsBuckets)\n"


def test_a_wrong_key_says_which_one_is_needed(
    command_line: CommandLine, server: AdminServer
) -> None:
    """The root user's."""
    command_line.monkeypatch.setenv("RUCKET_ACCESS_KEY", "ENVKEY")
    command_line.monkeypatch.setenv("RUCKET_SECRET_KEY", "wrong-secret")

    ran = command_line.run("admin", "user", "list", "-e", server.endpoint)

    assert ran.exit_code == 1
    assert "root user's key" in ran.errors
    assert "wrong-secret" not in ran.errors


def test_an_answer_that_is_not_ours_is_told_as_such(
    command_line: CommandLine, server: AdminServer
) -> None:
    """Something else may listen there."""
    server.status, server.answer = 502, "what?"

    ran = command_line.run("admin", "user", "list", "-e", server.endpoint)

    assert ran.exit_code == 1
    assert "HTTP 502" in ran.errors


def test_a_settings_file_says_which_certificate_to_trust(
    command_line: CommandLine, tmp_path: Path
) -> None:
    """That one, whoever it names and whoever signed it, and no other."""
    shown, other = tmp_path / "shown", tmp_path / "other"
    for directory in (shown, other):
        directory.mkdir()
        write_certificate(directory, "192.0.2.1")
    with admin_server({"rucket": "root-secret"}, shown) as server:
        server.answer = {"users": []}
        config = tmp_path / "server.toml"
        ran = []
        for directory in (shown, other):
            config.write_text(
                f'[server]\nbind = "{server.endpoint.removeprefix("https://")}"\n'
                f'tls_cert = "{directory}/cert.pem"\ntls_key = "{directory}/key.pem"\n'
                '[auth]\nsecret_key = "root-secret"\n'
            )
            ran.append(command_line.run("admin", "user", "list", "-c", str(config)))

    assert [each.exit_code for each in ran] == [0, 1], ran
    assert "isn't trusted" in ran[1].errors
    assert len(server.received) == 1


def test_an_authority_of_ones_own_counts_on_this_machine(
    command_line: CommandLine, tmp_path: Path
) -> None:
    """As everywhere: SSL_CERT_FILE names it, and who hasn't set it is told so."""
    write_certificate(tmp_path, "127.0.0.1")
    with admin_server({"rucket": "root-secret"}, tmp_path) as server:
        server.answer = {"users": []}
        without = command_line.run("admin", "user", "list", "-e", server.endpoint)
        command_line.monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "cert.pem"))
        with_it = command_line.run("admin", "user", "list", "-e", server.endpoint)

    assert (without.exit_code, with_it.exit_code) == (1, 0), with_it.errors
    assert "SSL_CERT_FILE" in without.errors


@pytest.mark.parametrize(
    "endpoint",
    ["", "x", "ftp://127.0.0.1", "http://", "http://h/path", "http://[::1", "http://h:port"],
)
def test_what_is_no_endpoint_is_refused(command_line: CommandLine, endpoint: str) -> None:
    """With an example of one."""
    ran = command_line.run("admin", "user", "list", "-e", endpoint)

    assert ran.exit_code == 2
    assert "Use a URL such as http://127.0.0.1:9000" in ran.errors


@pytest.mark.parametrize(
    "arguments",
    [
        ("cluster", "locate", "photos", "caf\udce9.jpg"),
        ("geo", "conflicts", "--bucket", "caf\udce9"),
    ],
)
def test_a_name_that_is_not_utf_8_is_refused(
    command_line: CommandLine, arguments: tuple[str, ...]
) -> None:
    """As a terminal or a script with another encoding sends it."""
    ran = command_line.run(*arguments)

    assert ran.exit_code == 2
    assert "is not valid UTF-8" in ran.errors


def test_nobody_at_home(command_line: CommandLine) -> None:
    """The message says what to look at."""
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        endpoint = f"http://127.0.0.1:{deaf.getsockname()[1]}"
        ran = command_line.run("admin", "user", "list", "-e", endpoint)

    assert ran.exit_code == 1
    assert "Check that a server is running there" in ran.errors


def test_a_server_that_is_there_but_silent_isnt_called_away(
    command_line: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What was asked for may have happened."""
    monkeypatch.setattr(client, "TIMEOUT_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        endpoint = f"http://127.0.0.1:{silent.getsockname()[1]}"
        ran = command_line.run("admin", "user", "list", "-e", endpoint)

    assert ran.exit_code == 1
    assert "did not respond within 0.2 s. The request may have been executed" in ran.errors


def test_a_decision_is_explained(
    command_line: CommandLine, server: AdminServer, tmp_path: Path
) -> None:
    """In two lines; what the request would be like is sent as it was said."""
    server.answer = {
        "allowed": False,
        "decided_by": "policy_denies",
        "reason": "a statement denies it",
        "statement": {"number": 2, "sid": "Office", "effect": "Deny"},
        "object_exists": False,
    }
    document = tmp_path / "policy.json"
    document.write_text("{}")
    command = ("admin", "policy", "simulate", "s3:GetObject", "photos/a/b", "-e", server.endpoint)
    more = ("--user", "alice", "--no-tls", "--header", "Referer=a=b", "--policy", str(document))

    text = command_line.run(*command, *more)
    as_json = command_line.run(*command, "-f", "json")
    wrong = command_line.run(*command, "--query", "prefix")
    for_scripts = command_line.run(*command, "--exit-code")

    assert text.output.splitlines() == [
        "refused    a statement denies it",
        "statement  2 Office (Deny)",
        (
            "The object doesn't exist. Users with permission to list the bucket get 404, "
            "and all other users get 403."
        ),
    ]
    assert json.loads(as_json.output) == server.answer
    assert (text.exit_code, wrong.exit_code, for_scripts.exit_code) == (0, 2, 3)
    sent = server.received[0].body
    assert (sent["bucket"], sent["key"], sent["user"]) == ("photos", "a/b", "alice")
    assert (sent["headers"], sent["policy"]) == ({"Referer": "a=b"}, "{}")
    assert not sent["secure_transport"]


def test_a_machine_that_is_down_is_given_up_soon(
    command_line: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It says nothing, and an answer may take a minute."""
    monkeypatch.setattr(client, "CONNECT_TIMEOUT_S", 0.2)
    with socket.create_server(("127.0.0.1", 0), backlog=0) as silent, socket.socket() as first:
        first.connect(silent.getsockname())  # more are left waiting

        run = command_line.run(
            "admin", "user", "list", "-e", f"http://127.0.0.1:{silent.getsockname()[1]}"
        )

    assert run.exit_code == 1
    assert "no response from" in run.errors
