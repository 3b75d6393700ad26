import json
import random
import shutil
import stat

import pytest

from rucket_platform.errors import HostUnreachable, ResourceRefused, SubstrateError
from rucket_platform.provider.guards.master_keys import (
    IMPORT_KEYS,
    MasterKeysKind,
    require_encryption_field,
)
from rucket_platform.provider.guards.sites import LocalSite
from rucket_platform.provider.properties import UNKNOWN
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.topology.encryption import declared_key_digests

KIND, NODES, OWN_KEY = MasterKeysKind(), ("a", "b", "c"), "5e" * 32


def declared(directory, version=1):
    layout = {"name": "eu", "s3_region": "eu", "nodes": list(NODES), "directory": str(directory)}
    return {"layouts": [layout], "key_version": version, "stored": True}


def up(state, inputs):
    if not state:
        return KIND.create(inputs)[1]
    state = KIND.read("", state, inputs).state
    return KIND.update("", state, inputs) if KIND.diff(state, inputs) else state


def keys_of(state):
    return [key["master_key"] for key in state["keys"]]


def test_a_preview_writes_nothing_and_a_second_run_changes_nothing(tmp_path):
    inputs = declared(tmp_path)
    assert KIND.preview({}, inputs)["keys"] == UNKNOWN
    assert list(tmp_path.iterdir()) == []

    state = up({}, inputs)

    assert KIND.diff(KIND.read("", state, inputs).state, inputs) == {}
    assert stat.S_IMODE((tmp_path / "a/master-keys.json").stat().st_mode) == 0o600


@pytest.mark.parametrize("seed", range(5))
def test_only_a_rotation_changes_the_keys_whatever_else_is_lost(tmp_path, seed):
    chance, states = random.Random(seed), [{}, up({}, declared(tmp_path))]
    for _ in range(12):
        before, node = keys_of(states[-1]), tmp_path / chance.choice(NODES)
        if chance.random() < 0.5:
            shutil.rmtree(node)
        else:
            copy = node / "master-keys.json"
            copy.write_bytes(copy.read_bytes()[: chance.randrange(200)])
        added = chance.randrange(2)

        states.append(up(chance.choice(states), declared(tmp_path, len(before) + added)))

        assert keys_of(states[-1])[added:] == before
        assert json.loads((node / "master-keys.json").read_text())["keys"] == states[-1]["keys"]


def test_an_earlier_version_is_refused_even_without_the_state(tmp_path):
    up({}, declared(tmp_path, 3))

    with pytest.raises(ResourceRefused, match="Set the field to 3, or to 4"):
        up({}, declared(tmp_path))


def test_a_key_in_the_settings_of_a_node_is_adopted(tmp_path):
    (tmp_path / "b").mkdir()
    (tmp_path / "b/rucket.toml").write_text(f'[storage.encryption]\nmaster_key = "{OWN_KEY}"')

    assert keys_of(up({}, declared(tmp_path)))[1:] == [OWN_KEY]


def test_a_key_in_the_key_file_of_a_node_is_adopted(tmp_path):
    (tmp_path / "b").mkdir()
    (tmp_path / "own").write_text(f"{OWN_KEY} # active\r\n", encoding="utf-8-sig")
    (tmp_path / "b/rucket.toml").write_text(f'[storage.encryption]\nkey_file = "{tmp_path}/own"')

    assert keys_of(up({}, declared(tmp_path)))[1:] == [OWN_KEY]


def test_own_keys_replace_the_field_only_if_they_include_every_generated_key(tmp_path, monkeypatch):
    monkeypatch.setattr(LocalSite, "inspect", lambda _: {"has_data": True})
    new, old = keys_of(up(up({}, declared(tmp_path)), declared(tmp_path, 2)))

    def check(**keys):
        region = {"name": "eu", "nodes": [{"name": "a", "port": 9000, "metrics_port": 9001}]}
        topology = read_topology({"regions": [region], "settings": {"storage.encryption": keys}})
        digests = declared_key_digests(topology)
        require_encryption_field(declared(tmp_path) | {"declared_keys": digests})

    check(master_key=OWN_KEY, previous_keys=[new.upper(), old])
    for key in (OWN_KEY, new):
        with pytest.raises(ResourceRefused, match="previous_keys"):
            check(master_key=key)
    with pytest.raises(ResourceRefused, match="key_version: 2"):
        check()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize(
    "text",
    [
        f"# old\r\n{OWN_KEY.upper()}\r\n",
        json.dumps(
            {"regions": {"eu": {"settings": {"storage.encryption": {"master_key": OWN_KEY}}}}}
        ),
    ],
)
def test_an_imported_key_follows_the_active_key(tmp_path, monkeypatch, text, encoding):
    state = up({}, declared(tmp_path))
    (tmp_path / "keys").write_bytes(text.encode(encoding))
    monkeypatch.setenv(IMPORT_KEYS, str(tmp_path / "keys"))

    assert keys_of(up(state, declared(tmp_path))) == [*keys_of(state), OWN_KEY]


@pytest.mark.parametrize("text", ["", "{}", OWN_KEY[:-1]])
def test_a_file_without_valid_keys_is_refused(tmp_path, monkeypatch, text):
    (tmp_path / "keys").write_text(text)
    monkeypatch.setenv(IMPORT_KEYS, str(tmp_path / "keys"))

    with pytest.raises(ResourceRefused, match="cannot import master keys"):
        KIND.check(declared(tmp_path))


def test_an_unreachable_host_blocks_only_the_first_key(tmp_path, monkeypatch):
    state, read = up({}, declared(tmp_path / "old")), LocalSite.read_master_keys

    def read_unless_first(site):
        if site.directory.endswith("/a"):
            raise HostUnreachable("host a is down")
        return read(site)

    monkeypatch.setattr(LocalSite, "read_master_keys", read_unless_first)

    assert len(keys_of(up(state, declared(tmp_path / "old", 2)))) == 2
    with pytest.raises(SubstrateError, match="host a is down"):
        up({}, declared(tmp_path / "new"))


def test_a_deletion_keeps_the_copies_of_installed_nodes(tmp_path):
    state = up({}, declared(tmp_path))
    (tmp_path / "b/rucket.toml").touch()

    KIND.delete("", state)

    assert list(tmp_path.glob("*/master-keys.json")) == [tmp_path / "b/master-keys.json"]


def test_the_state_keeps_the_keys_if_the_field_is_removed_after_all_nodes_were_lost(tmp_path):
    state = up({}, declared(tmp_path / "eu"))
    shutil.rmtree(tmp_path / "eu")

    with pytest.raises(ResourceRefused, match="the keys stay in the stack's state"):
        KIND.delete("", state)
