"""Where settings come from, and what is said about wrong ones."""

import os
from pathlib import Path

import pytest

from rucket.config import sources
from rucket.config.sources import load_settings
from rucket.model.errors import ConfigurationError


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A settings file, in an empty directory that we are in."""
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "rucket.toml"
    path.touch()
    return path


def refusal(file: Path | None) -> str:
    with pytest.raises(ConfigurationError) as caught:
        load_settings(file, {})
    return str(caught.value)


def test_the_last_word_wins(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The command line over the environment over the file, field by field."""
    file.write_text(
        '[server]\nbind = "127.0.0.1:1"\nregion = "one"\nworkers = 1\n[storage]\ndata_dir = "d"'
    )
    monkeypatch.setenv("RUCKET__SERVER__BIND", "127.0.0.1:2")
    monkeypatch.setenv("RUCKET__SERVER__REGION", "two")
    monkeypatch.setenv("RUCKET__STORAGE__WAL__SEGMENT_SIZE_BYTES", "1048576")

    settings = load_settings(
        file, {"server": {"bind": "127.0.0.1:3"}, "storage": {"data_dir": None}}
    )

    assert settings.server.bind == "127.0.0.1:3"
    assert settings.server.region == "two"
    assert settings.server.workers == 1
    assert settings.storage.wal.segment_size_bytes == 1024 * 1024
    assert settings.storage.data_dir == file.parent / "d"


def test_the_usual_places_are_looked_at_in_order(
    file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """./rucket.toml, then the system's, then none."""
    system = tmp_path / "system.toml"
    system.write_text('[server]\nregion = "system"')
    monkeypatch.setattr(sources, "SETTINGS_FILES", (Path("rucket.toml"), system))
    file.write_text('[server]\nregion = "here"')

    assert load_settings(None, {}).server.region == "here"
    file.unlink()
    assert load_settings(None, {}).server.region == "system"
    system.unlink()
    assert load_settings(None, {}).server.region == "us-east-1"


def test_a_directory_that_is_closed_to_us_has_no_settings(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`sudo -u rucket` leaves one where one was, which may be root's home."""
    monkeypatch.setattr(sources, "SETTINGS_FILES", (Path("rucket.toml"),))
    file.write_text('[server]\nregion = "here"')
    file.parent.chmod(0)
    user = os.geteuid()
    os.seteuid(65534 if user == 0 else user)
    try:
        region = load_settings(None, {}).server.region
    finally:
        os.seteuid(user)
        file.parent.chmod(0o700)

    assert region == "us-east-1"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[server]\nbnd = 1", "there is no setting server.bnd; did you mean server.bind?"),
        ("[servr]\nbind = 1", "there is no setting servr; did you mean server?"),
        ("[server]\ndata_dir = 1", "no setting server.data_dir; did you mean storage.data_dir?"),
        ("[storage.wal]\nsync_mode = 1", "there is no setting storage.wal.sync_mode"),
        ("[storage.sync]\ndate = 1", "there is no setting storage.sync"),
        ("[[auth.users]]\nnaem = 1", "no setting auth.users.naem; did you mean auth.users.name?"),
        ("[cluster]\nenabled = false", "there is no setting cluster.enabled"),
        ('[cluster]\nnode_id = "a"', "`peers` is missing"),
        ("[server]\nworkers = 0", "server.workers: Input should be greater than or equal to 1"),
        ("server = 1", "server: expected a table, not a single value"),
        ('[[auth.users]]\nname = "a"', "auth.users[0].access_key: Field required"),
        ("[server", "is not TOML"),
    ],
)
def test_errors_in_the_file_name_file_and_key(file: Path, text: str, message: str) -> None:
    """And the setting that was probably meant."""
    file.write_text(text)

    said = refusal(file)

    assert message in said
    assert str(file) in said


@pytest.mark.parametrize(
    ("variable", "value", "message"),
    [
        ("RUCKET__SERVER__BND", "1", "server.bnd; did you mean server.bind?"),
        ("rucket__server__bnd", "1", "server.bnd; did you mean server.bind?"),
        ("RUCKET__NOTHING", "1", "there is no setting nothing"),
        ("RUCKET__CLUSTER__SECRET", "short", "needs at least 32"),
        ("RUCKET__SERVER__WORKERS", "many", "server.workers"),
        ("RUCKET__SERVER__DOMAINS", "a.example", "Lists must be written as JSON"),
    ],
)
def test_errors_in_the_environment_are_named(
    file: Path, monkeypatch: pytest.MonkeyPatch, variable: str, value: str, message: str
) -> None:
    """A variable that nobody obeys is no less an error than a key in the file."""
    monkeypatch.setenv(variable, value)

    said = refusal(file)

    assert message in said
    assert "the environment" in said


def test_lists_come_from_the_environment_as_json(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Users and domains too."""
    monkeypatch.setenv("RUCKET__SERVER__DOMAINS", '["s3.example.com"]')
    monkeypatch.setenv(
        "RUCKET__AUTH__USERS", '[{"name": "a", "access_key": "AKEY", "secret_key": "12345678"}]'
    )

    settings = load_settings(file, {})

    assert settings.server.domains == ("s3.example.com",)
    assert settings.auth.users[0].name == "a"


def test_a_file_that_is_named_must_be_there(tmp_path: Path) -> None:
    """A typing error in its name must not start a server with defaults."""
    assert "can't be read: No such file" in refusal(tmp_path / "missing.toml")


def test_secrets_are_not_repeated(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Neither from the file nor from the environment."""
    file.write_text('[auth]\nsecret_key = "hush "\nsealing_key = "hush-hush"')
    monkeypatch.setenv("RUCKET__AUTH__USERS", '{"secret_key": "hush-hush"')

    assert "hush" not in refusal(file)
    monkeypatch.delenv("RUCKET__AUTH__USERS")
    said = refusal(file)
    assert "auth.secret_key" in said
    assert "hush" not in said


TEXT = (
    '[auth]\nsecret_key = "a secret"\t \n\n[[auth.users]]\r\nname = "j"\r\naccess_key = "JKEY"\r\n'
)
TEXT += 'secret_key = "12345678"\ndisplay_name = "Jürgen"  \n \t\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_file_says_the_same_however_it_was_saved(file: Path, encoding: str) -> None:
    """With a byte order mark or without, with any system's line ends, with blanks behind them."""
    file.write_bytes(TEXT.encode(encoding))

    auth = load_settings(file, {}).auth

    assert auth.secret_key.get_secret_value() == "a secret"
    assert auth.users[0].display_name == "Jürgen"


@pytest.mark.parametrize("encoding", ["cp1252", "latin-1", "mac-roman", "cp850"])
def test_a_file_in_a_code_page_is_refused_with_what_to_do(file: Path, encoding: str) -> None:
    """A guess could make another secret of it."""
    file.write_bytes(TEXT.encode(encoding))

    said = refusal(file)

    assert f"{file}, line 8: the file is not valid UTF-8" in said
    assert "Save the file as UTF-8" in said


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_a_file_with_wide_characters_is_refused_even_if_it_is_all_ascii(file, encoding):
    file.write_text('[auth]\nsecret_key = "a secret"\n', encoding)

    assert f"{file}, line 1: the file is not valid UTF-8" in refusal(file)


def test_what_a_word_processor_puts_in_is_named(file: Path) -> None:
    """Such quotes look right, and aren't."""
    file.write_text("[auth]\nsecret_key = “hush-hush”\n", encoding="utf-8")

    said = refusal(file)

    assert "at line 2" in said
    assert "This line contains a left double quotation mark" in said
    assert "hush" not in said


def test_a_secret_that_is_mounted_from_a_file_may_end_with_a_line(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`echo` ends what it writes so, and nobody means it."""
    monkeypatch.setenv("RUCKET__AUTH__SECRET_KEY", "-my own secret\n")
    monkeypatch.setenv("RUCKET__EVENTS__SECRET", "hush\r\n")
    monkeypatch.setenv("RUCKET__SERVER__BIND", "127.0.0.1:9100\n")

    settings = load_settings(file, {})

    assert settings.auth.secret_key.get_secret_value() == "-my own secret"
    assert settings.events.secret.get_secret_value() == "hush"
    assert settings.server.bind == "127.0.0.1:9100"


@pytest.mark.parametrize(
    ("text", "variables", "place"),
    [
        ('[server]\n\ntls_cert = "c"', {}, "{file}, line 3: server: tls_key is missing"),
        (
            '[server]\ntls_cert = "c"',
            {"SERVER__WORKERS": "1"},
            "{file}, line 2: server: tls_key is missing",
        ),
        (
            "[server]\nworkers = 1",
            {"SERVER__TLS_KEY": "k"},
            "the environment variable RUCKET__SERVER__TLS_KEY: server: tls_cert is missing",
        ),
        (
            '[server]\ndomains = [\n  "a.test",\n]\n# here\ncustom_domains = ["a.test"]',
            {},
            (
                "{file}, line 2 and {file}, line 6: server: a.test is listed in both domains "
                "and custom_domains"
            ),
        ),
        ('a = 1\n[server]\nbind = "x"', {}, "{file}, line 1: there is no setting a"),
        (
            '[server]\nbind = "0.0.0.0:1"\n[auth]\nsecret_key = "test"',
            {},
            "{file}, line 2 and {file}, line 4: server.bind is 0.0.0.0:1",
        ),
        (
            "",
            {"SERVER__BIND": "0.0.0.0:1", "AUTH__SECRET_KEY": "test"},
            (
                "the environment variable RUCKET__SERVER__BIND and the environment variable "
                "RUCKET__AUTH__SECRET_KEY: server.bind is 0.0.0.0:1"
            ),
        ),
        (
            (
                '[[auth.users]]\nname = "a"\naccess_key = "abc"\nsecret_key = """\n12345678"""\n\n'
                '[[auth.users]]\nname = "b"\naccess_key = "abd"\nsecret_key = ""'
            ),
            {},
            "{file}, line 10: auth.users[1].secret_key: the secret has 0 characters",
        ),
        (
            "",
            {"STORAGE__DEVICES": "/mnt/one"},
            "variable RUCKET__STORAGE__DEVICES: storage.devices: the value cannot be parsed",
        ),
        (
            "",
            {"STORAGE__DEVICES": '[{"path": "/a", "weight": -1}]'},
            "the environment variable RUCKET__STORAGE__DEVICES: storage.devices[0].weight: ",
        ),
        ("[storage.wal]\nsegment_size_bytes = '1 parsec'", {}, "a size such as 64MiB"),
        ("[storage.scrub]\ncycle_days = 'soon'", {}, "a duration such as 30s, 12h or 7d"),
    ],
)
def test_a_message_begins_with_where_the_mistake_is(
    file: Path,
    monkeypatch: pytest.MonkeyPatch,
    text: str,
    variables: dict[str, str],
    place: str,
) -> None:
    """File and line, or the variable, and the key: also where settings don't fit together."""
    file.write_text(text)
    for name, value in variables.items():
        monkeypatch.setenv(f"RUCKET__{name}", value)

    with pytest.raises(ConfigurationError) as caught:
        load_settings(file, {"server": {"bind": None}, "storage": {"data_dir": None}})

    assert place.format(file=file) in str(caught.value)
    assert str(caught.value).startswith((str(file), "the environment variable"))


def test_a_variable_for_a_whole_section_is_refined_by_others(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In whatever order they come."""
    monkeypatch.setenv("RUCKET__SERVER__REGION", "two")
    monkeypatch.setenv("RUCKET__SERVER", '{"region": "one", "workers": 3}')

    server = load_settings(file, {}).server

    assert (server.region, server.workers) == ("two", 3)


def test_a_table_of_storage_classes_is_taken_as_it_is(file: Path) -> None:
    """Its keys are none that the server gave their names."""
    file.write_text('[cluster.levels]\nSTANDARD_IA = "local"\n')

    assert load_settings(file, {}).cluster.levels == {"STANDARD_IA": "local"}
