"""The sealing keys in the manifests of cluster backups."""

from dataclasses import replace

import pytest

from rucket.backup.cluster_keys import key_ids_of, recover_keys, with_keys, wrap_plain_keys
from rucket.backup.key_wrapping import (
    NO_SECRETS,
    OperatorSecrets,
    describe_lost_keys,
    operator_secrets,
)
from rucket.config.settings import Settings
from rucket.disk.os_disk import OsDisk
from rucket.store.backups.directory_target import DirectoryTarget
from rucket.store.backups.manifest import (
    COMPLETE,
    UNFINISHED,
    ClusterBackup,
    backup_name_at,
    read_backup,
    write_backup_manifest,
)
from rucket.store.wrapped_keys import WrappedKeys

_KEYS = [b"a" * 32, b"b" * 32]
_SECRETS = OperatorSecrets(("a root secret",), (b"m" * 32,))
_EMPTY = ClusterBackup(backup_name_at(0), 0, "store", 1, ())
_PLAIN = replace(_EMPTY, sealing_key=_KEYS[0].hex(), other_sealing_keys=(_KEYS[1].hex(),))
_PINNED = WrappedKeys(
    ("3ae67323eb832305", "e968d87a1a59dbaf"),
    "a9b19ebd664fa0f614c55c0eacbbcf440ce158163715c8a7782610262892adf3c100231f"
    "225450b3be541ddbd1eef550ccc0851b0bb9a9f61b76b4e19820ed8b1710d2f4edd4a091",
    "ea988d64df546daa58802b8cc76c7e9c46398ae9951815abc0394c7f1687d1bf7cde1358"
    "f8f8bab8bf6f84035d1e53aa146b3906ce0bccc3ab7ed22bf6dcd20aa0c3a1f1771df45b",
)


def test_the_wrapped_form_never_changes():
    backup = replace(_EMPTY, wrapped_keys=_PINNED)

    assert with_keys(_EMPTY, _KEYS, _SECRETS) == backup
    assert recover_keys(backup, replace(_SECRETS, master_keys=())) == _KEYS
    assert recover_keys(backup, replace(_SECRETS, root_secrets=())) == _KEYS
    assert recover_keys(backup, OperatorSecrets(("another secret",), (b"n" * 32,))) == []


@pytest.mark.parametrize("folder", [COMPLETE, UNFINISHED])
def test_the_plain_keys_of_earlier_backups_are_wrapped_but_never_dropped(tmp_path, folder):
    target = DirectoryTarget(OsDisk(), str(tmp_path))
    write_backup_manifest(target, _PLAIN, folder)

    with target.lock():
        assert "auth.secret_key" in wrap_plain_keys(target, NO_SECRETS)
        assert recover_keys(read_backup(target, _PLAIN.name, folder), NO_SECRETS) == _KEYS
        assert wrap_plain_keys(target, _SECRETS) == ""

    backup = read_backup(target, _PLAIN.name, folder)
    assert backup == replace(_EMPTY, wrapped_keys=_PINNED)
    assert key_ids_of(backup) == key_ids_of(_PLAIN)


def test_a_published_root_secret_protects_no_backup():
    settings = Settings.model_validate({"auth": {"secret_key": "minioadmin"}})

    backup = with_keys(_EMPTY, _KEYS, operator_secrets(settings))

    assert recover_keys(backup, OperatorSecrets(("minioadmin",))) == []


def test_the_advice_for_lost_keys_covers_accounts_and_iam_users():
    advice = describe_lost_keys(_PINNED)

    assert "rucket admin access-key create" in advice
    assert "aws iam create-access-key" in advice
