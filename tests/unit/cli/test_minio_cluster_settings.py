"""The translation of MinIO's distributed command line."""

from __future__ import annotations

import functools
import socket
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rucket.config.from_minio import minio, minio_cluster
from rucket.config.from_minio.minio import MinioCommand, has_only_minio_credentials, translate
from rucket.config.tables.discovery import parse_source
from rucket.daemon.membership.discovery import build_finder
from rucket.daemon.wiring.replicated_log import shared_sealing_key
from rucket.datadir.member_registry import MemberRegistry
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError, DataDirectoryError
from rucket.net.cluster import host_members
from rucket.net.cluster.member_identity import derive_secret
from rucket.store.blobs.device_records import DEVICE_OWNER, OwnerRecord
from tests.support.paths import REPOSITORY

if TYPE_CHECKING:
    from rucket.config.settings import Settings

_PASSWORD = "a-root-password-of-32-characters"
_ROOT = {"MINIO_ROOT_USER": "minio", "MINIO_ROOT_PASSWORD": _PASSWORD}
_SHORT = {"MINIO_ROOT_PASSWORD": "minio123"}
_SECRET = "a-secret-of-32-characters-for-tests"
_cached_secret = functools.cache(derive_secret)


@pytest.fixture(autouse=True)
def addresses(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """The names that resolve. The tests run on minio2, with the image's settings file."""
    known = {f"minio{n}": f"192.0.2.{n}" for n in range(1, 9)} | {"minio2": "127.0.0.1"}

    def resolve(host: str) -> list[str]:
        return [host] if host[0].isdecimal() else [known[host]] if host in known else []

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    Path("rucket.toml").write_text((REPOSITORY / "platform/image/rucket.toml").read_text())
    monkeypatch.setattr(minio_cluster, "resolve", resolve)
    monkeypatch.setattr(minio_cluster, "is_local_address", lambda each: each.startswith("127."))
    monkeypatch.setattr(host_members, "resolve", resolve)
    monkeypatch.setattr(minio, "derive_secret", _cached_secret)
    return known


def _settings(urls: str, address: str | None = None, **variables: str) -> Settings:
    """Translates the URLs, in which ``/~`` stands for the test's directory."""
    words = urls.replace("/~", str(Path.cwd())).split()
    translation = translate(MinioCommand(words, address), _ROOT | variables)
    assert not [each for each in translation.warnings if "MINIO_" in each or "redundancy" in each]
    return translation.settings


def _hosts(settings: Settings) -> dict[str, tuple[str, int]]:
    return parse_source(settings.cluster.discover).hosts


def test_the_usual_command_makes_a_node_with_its_drives_as_devices(tmp_path: Path) -> None:
    settings = _settings("http://minio{1...4}/~/data{1...2}")

    assert (settings.cluster.node_id, settings.cluster.expect_nodes) == ("minio2", 4)
    assert _hosts(settings) == {f"minio{n}": (f"minio{n}", 19000) for n in range(1, 5)}
    assert settings.storage.data_dir == tmp_path / "data1"
    devices = [each.path for each in settings.storage.devices]
    assert devices == [tmp_path / "data1/blobs", tmp_path / "data2"]
    assert not settings.storage.warn_without_redundancy
    assert settings.cluster.location == ""


def test_lists_and_variables_mean_the_same_as_ranges(tmp_path: Path) -> None:
    listed = [f"http://minio{n}:9000{tmp_path}/data{d}/" for d in (1, 2) for n in (1, 2, 3)]
    expected = _settings("http://minio{1...3}/~/data{1...2}")

    assert _settings(" ".join(listed)) == expected
    assert _settings("", MINIO_VOLUMES=" ".join(listed)) == expected


def test_a_new_pool_changes_neither_the_names_nor_the_secret() -> None:
    before = _settings("http://minio{1...4}/~/data")
    after = _settings("http://minio{1...4}/~/data http://minio{5...8}/disk{1...32}")

    assert _hosts(before).items() < _hosts(after).items()
    assert (after.cluster.secret, after.storage) == (before.cluster.secret, before.storage)


@pytest.mark.parametrize("first_port", [9000, 22000])
def test_nodes_on_one_host_with_consecutive_ports_share_no_port(first_port: int) -> None:
    ports = range(first_port, first_port + 4)
    urls = " ".join(f"http://127.0.0.1:{port}/~/{port}" for port in ports)
    used = list(ports)
    for port in ports:
        settings = _settings(urls, f":{port}")
        cluster_port = _hosts(settings)[settings.cluster.node_id][1]
        used += [cluster_port, cluster_port + 1, settings.metrics_address.port]
        assert settings.storage.data_dir.name == str(port)

    assert len(set(used)) == len(used)


def test_nodes_that_share_one_of_several_hosts_share_a_failure_domain() -> None:
    cluster = _settings("http://minio{1...3}:{9000...9001}/~/data", ":9001").cluster

    assert (cluster.node_id, cluster.location) == ("minio2-9001", "host=minio2")


def test_the_address_the_host_name_or_the_setting_resolves_an_ambiguity(monkeypatch) -> None:
    pods = "http://minio-{0...2}.minio.a-long-namespace.svc.cluster.local/~/data"
    monkeypatch.setattr(socket, "gethostname", lambda: "minio-1")

    assert _settings("http://127.0.0.{1...3}/~/d", "127.0.0.3:9000").cluster.node_id == "127-0-0-3"
    assert _settings(pods).cluster.node_id.startswith("minio-1-minio-")
    monkeypatch.setenv("RUCKET__CLUSTER__NODE_ID", "minio3")
    assert _settings("http://minio{1...3}/~/data").cluster.node_id == "minio3"


def test_the_setting_selects_a_changed_url_without_renaming_the_node(monkeypatch) -> None:
    Path("data/state").mkdir(parents=True)
    MemberRegistry(OsDisk(), str(Path.cwd() / "data/state/members.json")).write_own_name("old")
    with pytest.raises(ConfigurationError, match="node_id to one of minio4, minio5"):
        _settings("http://minio{4...6}/~/data")

    monkeypatch.setenv("RUCKET__CLUSTER__NODE_ID", "minio5")

    settings = _settings("http://minio{4...6}/~/data")
    assert (settings.cluster.node_id, _hosts(settings)["old"]) == ("old", ("minio5", 19000))


@pytest.mark.parametrize(
    ("owner", "configured", "name"),
    [("old", "", "old"), ("minio1", "", "minio2"), ("minio1", "minio1", "minio1")],
    ids=["moved", "perhaps on the wrong node", "swapped, as the operator confirms"],
)
def test_a_further_drive_names_a_node_without_its_first_drive(monkeypatch, owner, configured, name):
    Path("data2").mkdir()
    record = OwnerRecord(owner, "cluster", (), (), 0)
    DEVICE_OWNER.write(OsDisk(), str(Path.cwd() / "data2/owner.json"), record)
    if configured:
        monkeypatch.setenv("RUCKET__CLUSTER__NODE_ID", configured)

    settings = _settings("http://minio{1...3}/~/data{1...2}")

    assert (settings.cluster.node_id, _hosts(settings)[name]) == (name, ("minio2", 19000))


def test_a_swapped_node_with_empty_drives_uses_its_own_paths_as_advised(monkeypatch) -> None:
    hosts = "hosts:minio2=minio1:19000,minio1=minio2:19000,minio3=minio3:19000"
    monkeypatch.setenv("RUCKET__CLUSTER__NODE_ID", "minio1")
    monkeypatch.setenv("RUCKET__CLUSTER__DISCOVER", hosts)

    settings = _settings("http://minio1/~/one http://minio2/~/two http://minio3/~/three")

    assert (settings.cluster.node_id, settings.storage.data_dir.name) == ("minio1", "two")


def test_the_urls_of_one_server_are_its_directories(tmp_path: Path) -> None:
    settings = _settings("http://minio2/~/data")

    assert (settings.cluster.is_enabled, settings.storage.data_dir) == (False, tmp_path / "data")


@pytest.mark.parametrize(
    ("urls", "message"),
    [
        ("http://minio{1...2}/~/data{1...2}", "name 2 servers"),
        ("http://minio{3...6}/~/data", "cannot determine which of the URLs"),
        ("http://minio{1...3}:9100/~/data", "cannot determine which of the URLs"),
        ("http://127.0.0.{1...3}/~/data", "cannot determine which of the URLs"),
        ("https://minio{1...3}/~/data", "has no certificate"),
        ("http://minio{1...3}/~/data https://minio4/data", "different schemes"),
        ("http://minio{1...3}/~/data http://minio1:9000/~/data", "listed twice"),
        ("http://minio{1...3}/~/data /data", "not a valid URL"),
        ("http://minio{1...3}", "not a valid URL"),
        ("http://minio{1...3}:0/data", "not a valid URL"),
        ("ftp://minio{1...3}/data", "not a valid URL"),
        ("http://me:hidden@minio{1...3}/data", "contains credentials"),
        ("http://minio{1..3}/data", "three dots"),
        ("http://minio{1...3}/~/data{1...65}", "limit is 64"),
    ],
)
def test_unusable_urls_are_refused(urls: str, message: str) -> None:
    with pytest.raises(ConfigurationError, match=message) as raised:
        _settings(urls)

    assert "hidden" not in str(raised.value)


def test_a_drive_with_minios_data_is_refused_before_the_default_password() -> None:
    Path("data2/.minio.sys").mkdir(parents=True)

    with pytest.raises(DataDirectoryError, match="data2 contains MinIO's data"):
        _settings("http://minio{1...4}/~/data{1...2}", MINIO_ROOT_PASSWORD="minioadmin")


def test_a_new_cluster_derives_no_secret_from_a_short_password(monkeypatch) -> None:
    urls = "http://minio{1...3}/~/data"
    with pytest.raises(ConfigurationError, match=r"offline.*RUCKET__CLUSTER__SECRET"):
        _settings(urls, **_SHORT)

    monkeypatch.setenv("RUCKET__CLUSTER__SECRET", _SECRET)
    assert _settings(urls, **_SHORT).cluster.secrets == (_SECRET,)


@pytest.mark.parametrize("trace", ["data1/rucket.json", "data2/owner.json", None])
def test_an_existing_cluster_keeps_its_derived_secret_with_a_warning(monkeypatch, trace) -> None:
    if trace is None:
        monkeypatch.setenv("RUCKET__CLUSTER__ALLOW_SHORT_PASSWORD", "true")
    else:
        Path(trace).parent.mkdir()
        Path(trace).touch()
    command = MinioCommand([f"http://minio{{1...3}}{Path.cwd()}/data{{1...2}}"])

    translation = translate(command, _ROOT | _SHORT)

    assert translation.settings.cluster.secrets == (
        "7210932cf0a19e494fce13a351500e9d43b6d601d23f54c9fa2ce2ff7a8d3959",
    )
    assert any("guess that password offline" in each for each in translation.warnings)


@pytest.mark.parametrize(
    ("urls", "bind", "is_accepted"),
    [
        ("http://127.0.0.1:{9000...9002}/~/data", None, True),
        ("http://minio2:{9000...9002}/~/data", None, True),
        ("http://minio{1...3}/~/data", "127.0.0.1:19000", True),
        ("http://127.0.0.1:{9000...9002}/~/data", "0.0.0.0:19000", False),
        ("http://minio2/~/data http://unknown{1...2}/~/data", None, False),
    ],
)
def test_a_short_password_is_accepted_only_on_loopback(monkeypatch, urls, bind, is_accepted):
    if bind is not None:
        monkeypatch.setenv("RUCKET__CLUSTER__BIND", bind)
    command = MinioCommand(urls.replace("/~", str(Path.cwd())).split())

    if is_accepted:
        assert not any("offline" in it for it in translate(command, _ROOT | _SHORT).warnings)
    else:
        with pytest.raises(ConfigurationError, match="RUCKET__CLUSTER__ALLOW_SHORT_PASSWORD=true"):
            translate(command, _ROOT | _SHORT)


def test_a_random_secret_can_replace_the_derived_secret(monkeypatch) -> None:
    urls = "http://minio{1...3}/~/data"
    derived = _settings(urls).cluster.secrets
    Path("data/keys").mkdir(parents=True)
    Path("data/keys/sealing.key").write_bytes(shared_sealing_key(_settings(urls).cluster))

    monkeypatch.setenv("RUCKET__CLUSTER__ACTIVE_SECRETS", f'["{_SECRET}", "initial"]')
    cluster = _settings(urls).cluster
    assert cluster.secrets == (_SECRET, *derived)

    Path("data/keys/sealing.key").write_bytes(shared_sealing_key(cluster))
    monkeypatch.setenv("RUCKET__CLUSTER__ACTIVE_SECRETS", f'["{_SECRET}"]')
    assert _settings(urls, **_SHORT).cluster.secrets == (_SECRET,)


def test_the_default_password_needs_a_configured_secret(monkeypatch) -> None:
    urls, password = "http://minio{1...3}/~/data", {"MINIO_ROOT_PASSWORD": "minioadmin"}
    with pytest.raises(ConfigurationError, match=r"publicly known.*RUCKET__CLUSTER__SECRET"):
        _settings(urls, **password)

    Path("rucket.toml").write_text(f'cluster.secret = "{_SECRET}-file"')
    assert _settings(urls, **password).cluster.secret.get_secret_value() == f"{_SECRET}-file"
    monkeypatch.setenv("RUCKET__CLUSTER__SECRET", _SECRET)
    assert _settings(urls, **password).cluster.secret.get_secret_value() == _SECRET
    assert has_only_minio_credentials(_ROOT)


def test_a_default_password_that_is_left_over_from_minio_never_becomes_the_secret() -> None:
    with pytest.raises(ConfigurationError, match="MINIO_ROOT_PASSWORD_OLD is a publicly known"):
        _settings("http://minio{1...3}/~/data", MINIO_ROOT_PASSWORD_OLD="minioadmin")


def test_a_new_password_needs_the_first_one_and_locks_it_out() -> None:
    urls, new = "http://minio{1...3}/~/data", {"MINIO_ROOT_PASSWORD": "another-password"}
    first = _settings(urls).cluster
    Path("data/keys").mkdir(parents=True)
    Path("data/keys/sealing.key").write_bytes(shared_sealing_key(first))

    with pytest.raises(ConfigurationError, match="MINIO_ROOT_PASSWORD_OLD"):
        _settings(urls, **new)
    changed = _settings(urls, **new, MINIO_ROOT_PASSWORD_OLD=_PASSWORD).cluster

    assert changed.secret == first.secret
    assert not set(changed.peer_keys) & {*first.peer_keys, first.secret}


def test_discovery_reports_unknown_hosts_and_replaces_the_loopback_alias(
    addresses: dict[str, str], monkeypatch
) -> None:
    finder = build_finder(_settings("http://minio{1...3}/~/data").cluster)
    monkeypatch.setattr(host_members, "_source_address", lambda _: "192.0.2.2")
    del addresses["minio3"]

    found = finder.find()

    assert found.members == {"minio1": ("192.0.2.1", 19000), "minio2": ("192.0.2.2", 19000)}
    assert found.problems == ("the lookup found no address for minio3",)
