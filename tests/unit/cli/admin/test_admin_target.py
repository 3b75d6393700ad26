"""Admin commands without options, on a host or in a container."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from rucket.config import sources
from tests.support.certificates import write_certificate
from tests.unit.cli.admin_server import AdminServer, admin_server
from tests.unit.cli.command_line import CommandLine

_KEYS = {"ROOTKEY": "root-secret", "ENVKEY": "env-secret", "rucket": "rucket123"}
_AUTH = '[auth]\naccess_key = "ROOTKEY"\nsecret_key = "root-secret"\n'
_LIST = ("admin", "user", "list")


@pytest.fixture
def settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The replacement for /etc/rucket/rucket.toml."""
    file = tmp_path / "etc" / "rucket.toml"
    file.parent.mkdir()
    monkeypatch.setattr(sources, "SETTINGS_FILES", (file,))
    return file


@pytest.fixture
def server(settings: Path) -> Iterator[AdminServer]:
    """A server with TLS whose certificate does not name loopback. Its settings have no key yet."""
    directory = settings.parent
    write_certificate(directory, "192.0.2.1")
    with admin_server(_KEYS, directory) as made:
        made.answer = {"users": []}
        settings.write_text(
            f'[server]\nbind = "{made.endpoint.removeprefix("https://")}"\n'
            f'tls_cert = "{directory}/cert.pem"\ntls_key = "{directory}/key.pem"\n'
        )
        yield made


def _signers(server: AdminServer) -> list[str]:
    return [request.access_key_id for request in server.received]


@pytest.mark.parametrize("command", [_LIST, ("cluster", "status"), ("geo", "status")])
def test_a_host_needs_no_options(
    command_line: CommandLine, settings: Path, server: AdminServer, command: tuple[str, ...]
) -> None:
    settings.write_text(settings.read_text() + _AUTH)

    command_line.run(*command, "-f", "json")

    assert set(_signers(server)) == {"ROOTKEY"}


@pytest.mark.parametrize(
    ("access", "secret", "in_file", "signer"),
    [
        ("RUCKET__AUTH__ACCESS_KEY", "RUCKET__AUTH__SECRET_KEY", "", "ENVKEY"),
        ("RUCKET_ACCESS_KEY", "RUCKET_SECRET_KEY", _AUTH, "ENVKEY"),
        ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "", "ENVKEY"),
        ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", _AUTH, "ROOTKEY"),
    ],
)
def test_the_key_comes_from_the_environment_or_the_settings(
    command_line: CommandLine,
    settings: Path,
    server: AdminServer,
    access: str,
    secret: str,
    in_file: str,
    signer: str,
) -> None:
    settings.write_text(settings.read_text() + in_file)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(access, "ENVKEY")
        patch.setenv(secret, "env-secret")
        ran = command_line.run(*_LIST)

    assert ran.exit_code == 0, ran.errors
    assert _signers(server) == [signer]


def test_the_local_root_key_signs_only_for_the_local_server(
    command_line: CommandLine, settings: Path, server: AdminServer
) -> None:
    settings.write_text(settings.read_text() + _AUTH)
    with admin_server(_KEYS) as other:
        other.answer = server.answer
        for one in (server, other):
            command_line.run(*_LIST, "-e", one.endpoint)

    assert (_signers(server), _signers(other)) == (["ROOTKEY"], [])


@pytest.mark.parametrize("closed", ["file", "directory"])
def test_a_user_who_cannot_read_the_key_is_told_to_use_sudo(
    command_line: CommandLine, settings: Path, closed: str
) -> None:
    settings.write_text("not TOML")
    command_line.run(*_LIST)  # imports the command while its files can be read
    (settings if closed == "file" else settings.parent).chmod(0)
    user = os.geteuid()
    os.seteuid(65534 if user == 0 else user)
    try:
        ran = command_line.run(*_LIST)
    finally:
        os.seteuid(user)
        settings.parent.chmod(0o700)

    assert ran.exit_code == 2
    assert f"{settings}. Run the command with sudo" in ran.errors
    assert "RUCKET_ACCESS_KEY" in ran.errors
