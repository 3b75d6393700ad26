"""The translation of MinIO's command line and variables."""

from __future__ import annotations

import base64
import sys
from pathlib import Path

import pytest

from rucket.cli.main import translate_minio_arguments
from rucket.config.from_minio.minio import (
    MinioCommand,
    Translation,
    has_only_minio_credentials,
    translate,
)
from rucket.config.sources import load_settings
from rucket.daemon.startup.start_checks import check_machine
from rucket.daemon.wiring.monitoring import build_metric_sources
from rucket.model.errors import ConfigurationError, DataDirectoryError
from rucket.observe.metrics.redundancy_metrics import RedundancyMetrics
from tests.minio.tolerated_values import TOLERATED

_ROOT = {"MINIO_ROOT_USER": "minio", "MINIO_ROOT_PASSWORD": "minio123"}
_IMAGE_SETTINGS = Path(__file__).parents[3] / "platform" / "image" / "rucket.toml"


@pytest.fixture(autouse=True)
def in_the_image(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    Path("rucket.toml").write_text(_IMAGE_SETTINGS.read_text())


def _translated(*directories: str, console: str | None = None, **variables: str) -> Translation:
    return translate(MinioCommand(directories or ["data"], None, console), _ROOT | variables)


def test_the_usual_command_serves_the_console_and_moves_the_metrics(tmp_path: Path) -> None:
    translation = _translated(console=":9001")

    settings = translation.settings
    assert translation.warnings == ()
    assert (settings.server.bind, settings.storage.data_dir) == ("0.0.0.0:9000", tmp_path / "data")
    assert (settings.console.enabled, str(settings.console_address)) == (True, "0.0.0.0:9001")
    assert settings.metrics_address.port == 9002
    assert (settings.server.cors_origins, settings.server.any_region) == (("*",), True)
    assert settings.server.ignore_acls
    assert settings.declare.is_empty
    assert _translated(console=":9002").settings.metrics_address.port == 9003
    assert not _translated(console=":9001", MINIO_BROWSER="off").settings.console.enabled
    assert not _translated().settings.console.enabled


def test_several_directories_are_a_problem_until_it_is_acknowledged(monkeypatch) -> None:
    def unprotected_count(directory: str) -> float:
        sources = build_metric_sources(_translated(directory).settings)
        (source,) = (each for each in sources if isinstance(each, RedundancyMetrics))
        return next(source.collect()).samples[0].value

    assert (unprotected_count("data"), unprotected_count("data{1...4}")) == (0, 4)
    with monkeypatch.context() as patch:
        patch.setenv("RUCKET__STORAGE__WARN_WITHOUT_REDUNDANCY", "false")
        assert unprotected_count("data{1...4}") == 0
    Path("rucket.toml").write_text("storage.warn_without_redundancy = false")
    assert unprotected_count("data{1...4}") == 0


def test_explicit_settings_override_the_profile_of_either_command() -> None:
    Path("rucket.toml").write_text(
        '[server]\nprofile = "minio"\nexpire_uploads = false\nmax_session_s = "12h"'
    )
    assert load_settings(None, {}).notifications.record_requesters
    for server in (_translated().settings.server, load_settings(None, {}).server):
        assert server.strip_leading_slashes
        assert (server.expire_uploads, server.max_session_s) == (False, 43_200)


@pytest.mark.parametrize(("interval", "interval_s"), [("1.5s", 1.5), ("6h0m0s", 3600)])
def test_the_variables_for_stale_uploads_apply(interval: str, interval_s: float) -> None:
    translation = _translated(
        MINIO_API_STALE_UPLOADS_EXPIRY="1h30m", MINIO_API_STALE_UPLOADS_CLEANUP_INTERVAL=interval
    )
    lifecycle = translation.settings.storage.lifecycle
    assert (lifecycle.idle_upload_s, lifecycle.interval_s) == (5400, interval_s)
    assert translation.warnings == ()


def test_the_images_default_variables_apply_only_if_their_files_exist(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    secrets = tmp_path / "secrets"
    secrets.mkdir()
    monkeypatch.setattr("rucket.config.from_minio.minio._SECRETS_DIRECTORY", secrets)
    image = {
        "MINIO_ROOT_USER_FILE": "access_key",
        "MINIO_ROOT_PASSWORD_FILE": "secret_key",
        "MINIO_CONFIG_ENV_FILE": "config.env",
        "MINIO_KMS_SECRET_KEY_FILE": "kms_master_key",
    }
    command = MinioCommand(["data"])
    older = {"MINIO_ACCESS_KEY": "older", "MINIO_SECRET_KEY": "older-secret"}
    assert translate(command, image | older).warnings == ()
    for name in ("access_key", "secret_key"):
        (secrets / name).write_text("from-a-secret\n")
    assert translate(command, {}).settings.auth.access_key == "from-a-secret"
    assert _translated().settings.auth.access_key == "minio"
    (secrets / "kms_master_key").write_text("key")
    with pytest.raises(ConfigurationError, match="MINIO_KMS_SECRET_KEY must have the form"):
        translate(command, image)


def test_serve_keeps_its_own_defaults(monkeypatch: pytest.MonkeyPatch) -> None:
    assert has_only_minio_credentials(_ROOT)
    assert not has_only_minio_credentials({"MINIO_REGION": "eu"})
    monkeypatch.setenv("RUCKET__AUTH__SECRET_KEY", "a-secret-key")
    monkeypatch.setenv("MINIO_API_CORS_ALLOW_ORIGIN", "*")

    server = load_settings(None, {}).server

    assert (server.cors_origins, server.any_region) == ((), False)
    assert not has_only_minio_credentials(_ROOT)


def test_variables_become_settings_and_the_rest_is_listed_without_values() -> None:
    translation = _translated(
        MINIO_REGION="eu-west-1",
        MINIO_DOMAIN="s3.example.com, minio",
        MINIO_API_CORS_ALLOW_ORIGIN="https://a.example.com,http://localhost:*",
        MINIO_ADDRESS=":9100",
        MINIO_DEFAULT_BUCKETS="one, two:public;three:download",
        MINIO_NOTIFY_WEBHOOK_ENABLE_PRIMARY="on",
        MINIO_NOTIFY_WEBHOOK_ENDPOINT_PRIMARY="http://127.0.0.1:1/",
        MINIO_PROMETHEUS_AUTH_TYPE="hidden-value",
        MINIO_KMS_AUTO_ENCRYPTION="off",
    )

    settings = translation.settings
    assert (settings.server.region, settings.server.bind) == ("eu-west-1", "0.0.0.0:9100")
    assert settings.server.domains == ("s3.example.com", "minio")
    assert settings.server.cors_origins == ("https://a.example.com", "http://localhost:*")
    buckets = [(each.name, each.anonymous) for each in settings.declare.buckets]
    assert buckets == [("one", "none"), ("two", "public"), ("three", "download")]
    assert [each.target.id for each in settings.notifications.targets] == ["PRIMARY:webhook"]
    assert "anyone to write and delete objects in bucket two" in translation.warnings[0]
    assert translation.warnings[1].endswith("ignored: MINIO_PROMETHEUS_AUTH_TYPE")


@pytest.mark.parametrize(
    "variables",
    [
        {"MINIO_ROOT_USER": "me@example.com", "MINIO_ROOT_PASSWORD": " pä$$ 'wort\"#"},
        {"MINIO_ACCESS_KEY": "me@example.com", "MINIO_SECRET_KEY": " pä$$ 'wort\"#"},
        {"MINIO_CONFIG_ENV_FILE": "env"},
    ],
)
def test_credentials_are_taken_as_they_are(variables: dict[str, str]) -> None:
    Path("env").write_text(
        '# root\nexport MINIO_ROOT_USER=me@example.com\nMINIO_ROOT_PASSWORD=" pä$$ \'wort"#"\n'
    )

    root = translate(MinioCommand(["data"]), variables).settings.auth.configured_users()[0]

    assert (root.access_key_id, root.secret_access_key) == ("me@example.com", " pä$$ 'wort\"#")


def test_a_file_takes_precedence_over_the_variable(tmp_path: Path) -> None:
    Path("password").write_text("from-the-file\r\n")

    auth = _translated(MINIO_ROOT_PASSWORD_FILE=str(tmp_path / "password")).settings.auth

    assert auth.secret_key.get_secret_value() == "from-the-file"


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"MINIO_ROOT_USER": "", "MINIO_ROOT_PASSWORD": ""}, "does not fall back to minioadmin"),
        ({"MINIO_ROOT_USER": ""}, "MINIO_ROOT_USER is not"),
        ({"MINIO_ROOT_PASSWORD": "hidden"}, "at least 8"),
        ({"MINIO_ROOT_PASSWORD": "", "MINIO_ROOT_PASSWORD_FILE": "/absent"}, "_FILE: /absent"),
        ({"MINIO_KMS_SECRET_KEY": "key:hidden"}, "MINIO_KMS_SECRET_KEY must have the form"),
        ({"MINIO_KMS_KES_ENDPOINT": "hidden"}, "encryption.*MINIO_KMS_KES_ENDPOINT"),
        ({"MINIO_KMS_AUTO_ENCRYPTION": '"on"'}, "has no key"),
        ({"MINIO_IDENTITY_LDAP_SERVER_ADDR": "hidden"}, "identity.*MINIO_IDENTITY_LDAP"),
        ({"MINIO_POLICY_PLUGIN_URL": "hidden"}, "MINIO_POLICY_PLUGIN_URL"),
        ({"MINIO_API_ROOT_ACCESS": "off"}, "MINIO_API_ROOT_ACCESS"),
        ({"MINIO_DISTRIBUTED_MODE_ENABLED": "yes"}, "distributed"),
        ({"MINIO_ADDRESS": ":http"}, "MINIO_ADDRESS"),
    ],
)
def test_a_refusal_names_the_variable(variables: dict[str, str], message: str) -> None:
    with pytest.raises(ConfigurationError, match=message) as raised:
        _translated(**variables)

    assert "hidden" not in str(raised.value)


@pytest.mark.parametrize("name", TOLERATED)
def test_a_value_that_minio_tolerates_causes_only_a_warning(name: str) -> None:
    default = _translated().settings

    translation = _translated(**TOLERATED[name])

    assert name in translation.warnings[0]
    assert "hidden" not in str(translation.warnings)
    assert translation.settings.model_dump() == default.model_dump()


def test_invalid_cors_origins_do_not_fall_back_to_all_origins() -> None:
    for text, origins in (('"*"', ()), ("a.example,https://b.example", ("https://b.example",))):
        assert _translated(MINIO_API_CORS_ALLOW_ORIGIN=text).settings.server.cors_origins == origins


def test_the_static_key_joins_the_configured_keys_instead_of_replacing_them() -> None:
    static, own = bytes(range(32)), "ab" * 32
    variables = {"MINIO_KMS_SECRET_KEY": f"my.key:{base64.b64encode(static).decode()}"}
    alone = _translated(**variables, MINIO_KMS_AUTO_ENCRYPTION="on").settings.storage.encryption
    assert (alone.enabled, alone.named_keys()) == (True, {"my.key": static})
    Path("keys").write_text(own)
    Path("keys").chmod(0o600)

    for setting in (f'master_key = "{own}"', 'key_file = "keys"'):
        Path("rucket.toml").write_text(f'[storage.encryption]\n{setting}\nkms_keys = ["a:{own}"]')
        both = _translated(**variables).settings.storage.encryption.with_key_file()

        assert (both.enabled, list(both.named_keys())) == (False, ["a", "my.key"])
        assert both.key_ring().key_ids[1:] == alone.key_ring().key_ids

    Path("rucket.toml").write_text(f'[storage.encryption]\nkms_keys = ["my.key:{own}"]')
    with pytest.raises(ConfigurationError, match="different keys with the name"):
        _translated(**variables)


def test_a_target_without_its_library_does_not_stop_the_server(monkeypatch) -> None:
    monkeypatch.setitem(sys.modules, "redis", None)
    values = {"ENABLE": "on", "ADDRESS": "redis.invalid:6379", "KEY": "events"}

    translation = _translated(**{f"MINIO_NOTIFY_REDIS_{n}": text for n, text in values.items()})

    assert translation.settings.notifications.targets == ()
    assert "rucket[redis]" in translation.warnings[0]


@pytest.mark.parametrize(
    ("directory", "message"),
    [
        ("data{1..4}", "three dots"),
        ("data{4...1}", "invalid range"),
        ("data{1...999999999}", "limit is 64"),
    ],
)
def test_unusable_directory_arguments_are_refused(directory: str, message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        _translated(directory)


def test_several_directories_become_devices_with_a_warning(tmp_path: Path) -> None:
    translation = _translated("disk{09...11}")

    devices = [each.path.relative_to(tmp_path) for each in translation.settings.storage.devices]
    assert list(map(str, devices)) == ["disk09/blobs", "disk10", "disk11"]
    assert "without redundancy" in translation.warnings[0]


def test_only_empty_foreign_directories_become_buckets() -> None:
    for name in ("uploads", "lost+found", "quarantine", "files/old"):
        Path("data", name).mkdir(parents=True)

    translation = _translated()

    assert [each.name for each in translation.settings.declare.buckets] == ["uploads"]
    assert "data/files is ignored" in translation.warnings[0]


def test_a_directory_of_minio_is_refused_and_left_untouched(tmp_path: Path) -> None:
    Path("data2/.minio.sys").mkdir(parents=True)
    before = sorted(tmp_path.rglob("*"))
    flags = {"storage": {"data_dir": "data2"}, "auth": {"secret_key": "a-secret-key"}}

    with pytest.raises(DataDirectoryError, match="data2 contains MinIO's data"):
        _translated("data{1...2}")
    with pytest.raises(DataDirectoryError, match="data2 contains MinIO's data"):
        check_machine(load_settings(None, flags))

    assert sorted(tmp_path.rglob("*")) == before


def test_a_certificate_in_minios_directory_turns_on_tls() -> None:
    Path(".minio/certs").mkdir(parents=True)
    assert _translated().settings.server.endpoint.startswith("http:")
    Path(".minio/certs/public.crt").touch()
    assert _translated().settings.server.endpoint.startswith("https:")


def test_the_name_of_minios_program_may_precede_the_command() -> None:
    assert translate_minio_arguments(["minio", "server", "/data"]) == ["server", "/data"]
    assert translate_minio_arguments(["minio", "--json", "server", "/d"]) == [
        "server",
        "--json",
        "/d",
    ]
    assert translate_minio_arguments(["admin", "minio"]) == ["admin", "minio"]
    with pytest.raises(ConfigurationError, match="the only MinIO command"):
        translate_minio_arguments(["minio", "gateway", "s3"])
