"""The generated root key, and the settings that accept weak keys."""

import pytest
from pydantic import ValidationError

from rucket.config.from_minio.minio import MinioCommand, translate
from rucket.config.root_key import machine_secret
from rucket.config.settings import Settings
from rucket.config.sources import load_settings
from rucket.daemon.startup.root_key import check_root_key, prepare_root_key
from rucket.datadir.machine_records import (
    DiskRecord,
    KnownDisk,
    Store,
    decode_record,
    encode_record,
)
from rucket.datadir.root_secret import root_secret_path
from rucket.model import layout
from rucket.model.encoding.client_address import is_direct_from_loopback
from rucket.model.errors import ConfigurationError, DataDirectoryError
from rucket.validation.weak_secrets import PUBLISHED_SECRETS, is_weak_secret
from rucket_platform.topology import Credentials

PEERS = [f"n{number}=127.0.0.1:{7000 + 2 * number}" for number in (1, 2, 3)]
CLUSTER = {"node_id": "n1", "peers": PEERS, "secret": "s" * 32}


def _load(path, **sections):
    return load_settings(None, {"storage": {"data_dir": path}, **sections})


def _secret(settings):
    return settings.auth.secret_key.get_secret_value()


def test_each_store_generates_its_own_private_key_once(tmp_path):
    assert _secret(_load(tmp_path / "a")) == ""
    first, other = (_secret(prepare_root_key(_load(tmp_path / name))) for name in "ab")
    file = root_secret_path(tmp_path / "a")

    assert len(first) == 40
    assert first != other
    assert file.stat().st_mode & 0o777 == 0o600
    assert not layout.KEYS.has_file(file.name)
    assert _secret(_load(tmp_path / "a")) == first
    file.chmod(0o644)
    assert _secret(prepare_root_key(_load(tmp_path / "a"))) == first
    assert file.stat().st_mode & 0o777 == 0o600


def test_a_replaced_key_does_not_return(tmp_path):
    leaked = _secret(prepare_root_key(_load(tmp_path)))
    configured = prepare_root_key(_load(tmp_path, auth={"secret_key": "my-own-secret"}))

    assert _secret(configured) == "my-own-secret"
    assert _secret(prepare_root_key(_load(tmp_path))) not in {leaked, "my-own-secret"}


def test_a_damaged_key_is_refused_with_advice(tmp_path):
    prepare_root_key(_load(tmp_path))
    root_secret_path(tmp_path).write_bytes(b"\0" * 41)

    with pytest.raises(DataDirectoryError, match="Delete the file"):
        check_root_key(_load(tmp_path))


def test_the_nodes_of_a_cluster_have_the_same_key(tmp_path):
    first, second, foreign = (
        _secret(prepare_root_key(_load(tmp_path / name, cluster=CLUSTER | changes)))
        for name, changes in (("a", {}), ("b", {"node_id": "n2"}), ("c", {"secret": "t" * 32}))
    )

    assert first == second != foreign


def test_a_key_that_cannot_be_shared_is_refused(tmp_path):
    regions = ["us-east-1=127.0.0.1:7100", "eu-west-1=127.0.0.1:7102"]
    rotation = {"active_secrets": ["initial", "n" * 32]}
    machine = {"disks": [str(tmp_path / name) for name in "abc"]}
    prepare_root_key(_load(tmp_path / "former"))
    for name, sections, advice in (
        ("new", {"geo": {"regions": regions, "secret": "g" * 32}}, "in all regions"),
        ("new", {"cluster": CLUSTER | rotation}, "active_secrets replaces"),
        ("new", {"cluster": rotation, "machine": machine}, "active_secrets replaces"),
        ("former", {"cluster": CLUSTER}, "root.secret"),
    ):
        with pytest.raises(ConfigurationError, match=advice):
            check_root_key(_load(tmp_path / name, **sections))
        check_root_key(_load(tmp_path / name, **sections, auth={"secret_key": "my-own-secret"}))


@pytest.mark.parametrize("converted", ["", "ab" * 20])
def test_every_disk_of_a_machine_determines_the_key(converted):
    store = Store("id", "cd" * 32, (KnownDisk(1, "/disk", "/"),) * 3, root_secret=converted)
    records = [decode_record(encode_record(DiskRecord(n, store)), "disk") for n in range(3)]

    assert {machine_secret(each.store) for each in records} == {converted or machine_secret(store)}


@pytest.mark.parametrize(
    "auth",
    [
        *({"secret_key": secret} for secret in ("test", *PUBLISHED_SECRETS)),
        {"users": [{"name": "suite", "access_key": "test", "secret_key": "test"}]},
    ],
)
@pytest.mark.parametrize(
    "exposure",
    [
        {"server": {"bind": "0.0.0.0:9000"}},
        {"server": {"public_url": "https://s3.example.com"}},
        {"console": {"enabled": True, "bind": "0.0.0.0:9080"}},
        {"console": {"enabled": True, "public_url": "https://console.example.com"}},
    ],
)
def test_a_reachable_server_needs_an_explicit_choice_for_a_weak_key(auth, exposure):
    with pytest.raises(ValidationError, match=r"auth\.allow_weak_keys"):
        Settings(auth=auth, **exposure)

    chosen = Settings(auth=auth | {"allow_weak_keys": True}, **exposure)
    assert not any(user.is_local_only for user in chosen.auth.configured_users())
    assert any(user.is_local_only for user in Settings(auth=auth).auth.configured_users())


def test_minios_password_in_minios_variable_is_an_explicit_choice(tmp_path, monkeypatch):
    variables = {"MINIO_ROOT_USER": "minioadmin", "MINIO_ROOT_PASSWORD": "minioadmin"}

    def is_local_only():
        settings = translate(MinioCommand([str(tmp_path)]), variables).settings
        return settings.auth.configured_users()[0].is_local_only

    assert not is_local_only()
    monkeypatch.setenv("RUCKET__AUTH__ALLOW_WEAK_KEYS", "false")
    assert is_local_only()


@pytest.mark.parametrize("secret", [*PUBLISHED_SECRETS, "seven77", "eight888"])
def test_stacks_and_servers_agree_on_weak_secrets(secret):
    assert Credentials("rucket", secret).are_weak == is_weak_secret(secret)


def test_only_a_loopback_address_counts_as_local():
    local = "127.0.0.1:1", "127.3.2.1:1", "::1:1", "::ffff:127.0.0.1:1"
    remote = "", ":0", "172.17.0.1:1", "2001:db8::1:1"

    assert all(is_direct_from_loopback(each, ["host"]) for each in local)
    assert not any(is_direct_from_loopback(each, ["host"]) for each in remote)
