"""A restore needs only the backup and the operator's own settings."""

import json
import os
from contextlib import ExitStack
from pathlib import Path

import pytest

from rucket.store.blobs.blob_ids import BlobKind
from tests.support.clients import boto_client, client_of, code_of
from tests.support.forked_rucket import run_rucket
from tests.support.machine import machine_on
from tests.support.polling import wait_until
from tests.support.server import ROOT, Credentials, RucketProcess

_BODIES = {"small": b"small", "large": os.urandom(1_500_000)}
_SEALED = {"auth": {"sealing_key": "ab" * 32}}
_REMINDER = "does not contain the sealing key"


def _rucket(server, *words, code=0, environment=None):
    ran = run_rucket(*map(str, words), "-c", str(server.config_path), environment=environment)
    assert ran.returncode == code, ran.stdout + ran.stderr
    return ran.stdout + ran.stderr


def _create_key(server, *words):
    key = json.loads(_rucket(server, "admin", *words, "-f", "json"))
    return Credentials("", key["access_key_id"], key["secret_access_key"])


def _write_objects(server):
    s3 = client_of(server)
    code_of(s3.create_bucket, Bucket="kept")
    for key, body in _BODIES.items():
        s3.put_object(Bucket="kept", Key=key, Body=body)


def _has_objects(server):
    s3 = client_of(server)
    return {key: s3.get_object(Bucket="kept", Key=key)["Body"].read() for key in _BODIES} == _BODIES


def _signs_in(server, key):
    return code_of(boto_client(server, "sts", key).get_caller_identity) == "ok"


@pytest.fixture(scope="module")
def converted(tmp_path_factory):
    """A single server with a user and a nightly backup, which now has parity on three disks."""
    directory = tmp_path_factory.mktemp("converted")
    paths = [directory / f"data{number}" for number in range(3)]
    with RucketProcess(directory, {"storage": {"data_dir": str(paths[0])}}) as single:
        _write_objects(single)
        key = _create_key(single, "user", "create", "carol")
        _rucket(single, "backup", directory / "nightly")
    storage = {"assume_separate_disks": True}
    with machine_on(directory, paths, machine={"convert": True}, storage=storage) as machine:

        def is_erasure_coded():
            _write_objects(machine)
            located = _rucket(machine, "cluster", "locate", "kept", "large", "-f", "json")
            return json.loads(located)["blobs"][0]["blob_id"].startswith(f"{BlobKind.CODED:02x}")

        wait_until(is_erasure_coded, "new objects are erasure-coded", retry_on=AssertionError)
        yield machine, key


def test_the_backup_of_a_converted_machine_restores_objects_and_keys(converted, tmp_path):
    machine, key = converted
    assert _REMINDER not in _rucket(machine, "backup", tmp_path / "backup")

    with RucketProcess(tmp_path / "new") as server:
        _rucket(server, "restore", tmp_path / "backup")

        assert _has_objects(server)
        assert _signs_in(server, key)


@pytest.mark.parametrize("options", [(), ("--skip-damaged",)])
def test_one_nodes_fragments_never_replace_a_complete_backup(converted, tmp_path, options):
    machine, _ = converted
    nightly = machine.directory / "nightly"

    refusal = _rucket(machine, "backup", nightly, *options, code=2)

    assert "stores only part of the data" in refusal
    server = RucketProcess(tmp_path)
    secret = {"RUCKET__AUTH__SECRET_KEY": ROOT.secret_key}
    restored = run_rucket("restore", str(nightly), "-d", str(server.data_dir), environment=secret)
    assert restored.returncode == 0, restored.stderr
    with server:
        assert _has_objects(server)


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--keep", "2")], ids=["data directory", "cluster"])
def test_a_backup_gives_its_access_keys_only_to_the_holder_of_the_root_secret(tmp_path, options):
    backup = tmp_path / "backup"
    with RucketProcess(tmp_path / "old") as old:
        _write_objects(old)
        keys = [_create_key(old, "user", "create", "carol")]
        keys.append(_create_key(old, "service-key", "create", "--user", "carol"))
        boto_client(old, "sts").get_session_token()
        plain = {"RUCKET__BACKUP__PLAIN_SEALING_KEY": "true"}  # This writes the format of 0.7.0.
        _rucket(old, "backup", backup, *options, environment=plain)
        assert "needs the root secret key" in _rucket(old, "backup", backup, *options)
    sealing_key = (old.data_dir / "keys/sealing.key").read_bytes()
    for file in filter(Path.is_file, backup.rglob("*")):
        for secret in (sealing_key, sealing_key.hex().encode(), ROOT.secret_key.encode()):
            assert secret not in file.read_bytes(), file

    for name, environment in (("same", {}), ("other", {"RUCKET__AUTH__SECRET_KEY": "x" * 20})):
        with ExitStack() as stack:
            server = RucketProcess(tmp_path / name)
            server.write_config()
            if options:
                stack.enter_context(server)
            if environment:
                _rucket(server, "restore", backup, code=2, environment=environment)
            consent = ("--skip-sealed-keys",) if environment else ()
            output = _rucket(server, "restore", backup, *consent, environment=environment)
            if not options:
                stack.enter_context(server)

            assert _has_objects(server)
            assert ("LEFT OUT  2 access keys" in output) == bool(environment)
            codes = {code_of(boto_client(server, "s3", key).list_buckets) for key in keys}
            assert codes == {"InvalidAccessKeyId" if environment else "ok"}
            assert _signs_in(server, _create_key(server, "access-key", "create", "carol"))
            assert boto_client(server, "sts").get_session_token()["Credentials"]
        assert "nothing is damaged" in _rucket(server, "verify")


@pytest.mark.parametrize("options", [(), ("--keep", "1")], ids=["data directory", "cluster"])
def test_a_restore_without_the_root_secret_is_refused_with_advice_that_works(tmp_path, options):
    backup, variable = tmp_path / "backup", "RUCKET__AUTH__SECRET_KEY"
    with RucketProcess(tmp_path / "old") as old, ExitStack() as stack:
        _write_objects(old)
        key = _create_key(old, "user", "create", "carol")
        assert " 2 objects" in _rucket(old, "backup", backup, *options)  # One object is inline.
        server = RucketProcess(tmp_path / "new")
        server.write_config()
        if options:
            stack.enter_context(server)

        refusal = _rucket(server, "restore", backup, code=2, environment={variable: "x" * 20})
        assert variable in refusal
        _rucket(server, "restore", backup, environment={variable: ROOT.secret_key})

        if not options:
            stack.enter_context(server)
        assert _has_objects(server)
        assert _signs_in(server, key)


def test_a_backup_without_access_keys_needs_no_sealing_key(tmp_path):
    with RucketProcess(tmp_path / "old", _SEALED) as old:
        _write_objects(old)
        boto_client(old, "sts").get_session_token()  # This creates a sealed session key.
        _rucket(old, "backup", tmp_path / "backup", "--keep", "1")

    with RucketProcess(tmp_path / "new") as server:
        assert "LEFT OUT" not in _rucket(server, "restore", tmp_path / "backup")

        assert _has_objects(server)
        assert boto_client(server, "sts").get_session_token()["Credentials"]


def test_a_lost_sealing_key_costs_only_the_access_keys(tmp_path):
    backup = tmp_path / "backup"
    with RucketProcess(tmp_path / "old", _SEALED) as old:
        _write_objects(old)
        keys = [_create_key(old, "user", "create", "carol")]
        keys.append(_create_key(old, "service-key", "create", "--user", "carol"))
        assert _REMINDER in _rucket(old, "backup", backup, "--keep", "1")
        assert _REMINDER in _rucket(old, "verify", backup)

    with ExitStack() as stack:
        complete = stack.enter_context(RucketProcess(tmp_path / "complete", _SEALED))
        assert "LEFT OUT" not in _rucket(complete, "restore", backup, "--skip-sealed-keys")
        assert all(_signs_in(complete, key) for key in keys)

        server = stack.enter_context(RucketProcess(tmp_path / "new"))
        assert "pass --skip-sealed-keys" in _rucket(server, "restore", backup, code=2)
        assert client_of(server).list_buckets()["Buckets"] == []

        assert "LEFT OUT  2 access keys" in _rucket(server, "restore", backup, "--skip-sealed-keys")
        assert _has_objects(server)
        assert not any(_signs_in(server, key) for key in keys)
        assert keys[1].access_key not in _rucket(server, "admin", "service-key", "list", "--all")
        assert _signs_in(server, _create_key(server, "service-key", "create", "--user", "carol"))
    assert "nothing is damaged" in _rucket(server, "verify")
