"""`rucketctl rehearse`, with the backups of real servers."""

import json
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import threading
import tomllib
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import msgspec
import psutil
import pytest

from rucket.disk.os_disk import OsDisk
from rucket.ports.index import Table
from rucket.state.rows import STATISTICS
from rucket.store.backups.blob_pieces import decode_piece, encode_piece
from rucket.store.backups.directory_target import DirectoryTarget
from rucket.store.backups.manifest import read_backup, write_backup_manifest
from rucket.store.backups.row_chunks import describe_chunk, encode_chunk, read_chunk
from rucket_platform.rehearse.__main__ import main
from tests.support.certificates import write_certificate
from tests.support.clients import boto_client, client_of, code_of
from tests.support.forked_rucket import run_rucket
from tests.support.notification_receiver import Receiver, metric, notify
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions
from tests.support.rehearsal import rehearse, save_secrets
from tests.support.server import ALICE, ROOT, RucketProcess
from tests.support.stub_server import StubHandler, StubServer, server_tls
from tests.support.transcripts import Procedure
from tests.support.vault_server import vault_server

_ENCRYPTION = {"master_key": "1a" * 32, "kms_keys": ["named:" + "2b" * 32]}
_KEYS = {"storage.encryption": _ENCRYPTION, "auth": {"sealing_key": "3c" * 32}}
_ACCESS = {"access_key": ROOT.access_key, "secret_key": ROOT.secret_key}
_BODY = os.urandom(100_000)
_PART = os.urandom(5 * 1024 * 1024)
_READABLE_COUNT = 8
_AUDIT = """
import sys

def record(event, arguments):
    if event in ("socket.connect", "socket.bind", "socket.sendto", "os.fork", "subprocess.Popen"):
        with open(__file__ + ".log", "a") as log:
            print(event, *arguments[1:2], file=log)

sys.addaudithook(record)
"""


class _BackupEndpoint(StubServer):
    """Serves a directory as a bucket over TLS, and records the methods of all requests."""

    def __init__(self, directory):
        write_certificate(directory.parent, "127.0.0.1")
        super().__init__(_BackupHandler, tls=server_tls(directory.parent))
        self.directory, self.methods, self.before_blob = directory, set(), lambda: None
        access = {**_ACCESS, "ca_pem": (directory.parent / "cert.pem").read_text()}
        self.settings = {**_KEYS, "backup": {"target": "s3://saved", "url": self.url, **access}}

    def handle_error(self, *_):
        """Ignores the broken connections of an interrupted rehearsal."""


class _BackupHandler(StubHandler):
    def parse_request(self):
        is_valid = super().parse_request()
        self.server.methods.add(self.command)
        return is_valid

    def do_GET(self):
        url, root = urlsplit(self.path), self.server.directory
        if "/blobs/" in url.path:
            self.server.before_blob()
        if url.query:
            (prefix,) = parse_qs(url.query)["prefix"]
            keys = sorted(each.relative_to(root) for each in root.glob(f"{prefix}*"))
            page = "".join(f"<Contents><Key>{key}</Key></Contents>" for key in keys)
            page += "<IsTruncated>false</IsTruncated>"
            self.respond(200, f"<ListBucketResult>{page}</ListBucketResult>".encode())
        elif (file := root / url.path.removeprefix("/saved/")).exists():
            self.respond(200, file.read_bytes())
        else:
            self.respond(404, b"<Error><Code>NoSuchKey</Code></Error>")


def _rucket(server, *words):
    ran = run_rucket(*map(str, words), "-c", str(server.config_path))
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def _store_examples(server):
    s3, alice = client_of(server), boto_client(server, "s3", ALICE)
    s3.create_bucket(Bucket="kept", ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket="kept", Key="versions", Body=b"")
    s3.put_object(Bucket="kept", Key="versions", Body=b"inline", Tagging="a=b")
    s3.delete_object(Bucket="kept", Key="versions")
    for key, options in {
        "held": {"ObjectLockLegalHoldStatus": "ON"},
        "archived": {"StorageClass": "DEEP_ARCHIVE"},
        "sse-s3": {"ServerSideEncryption": "AES256"},
        "sse-kms": {"ServerSideEncryption": "aws:kms"},
        "sse-c": {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32},
    }.items():
        s3.put_object(Bucket="kept", Key=key, Body=_BODY, **options)
    upload = {"Bucket": "kept", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [
        {"PartNumber": n, "ETag": s3.upload_part(**upload, PartNumber=n, Body=body)["ETag"]}
        for n, body in enumerate((_PART, _BODY), 1)
    ]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    alice.create_bucket(Bucket="private")
    alice.put_object(Bucket="private", Key="denied", Body=_BODY)
    deny = {
        "Effect": "Deny",
        "Principal": "*",
        "Action": "s3:*",
        "Resource": "arn:aws:s3:::private/*",
    }
    alice.put_bucket_policy(Bucket="private", Policy=json.dumps({"Statement": [deny]}))
    assert code_of(s3.get_object, Bucket="private", Key="denied") == "AccessDenied"
    _rucket(server, "admin", "user", "create", "carol")


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """A target with a backup of an empty server, and a newer backup with all kinds of objects."""
    directory = tmp_path_factory.mktemp("original")
    storage = {"encryption": {**_ENCRYPTION, "customer_keys_without_tls": True}}
    (directory / "archive").mkdir()
    storage["devices"] = [
        {"path": str(directory / "data/blobs")},
        {"path": str(directory / "archive"), "storage_classes": ["DEEP_ARCHIVE"]},
    ]
    with RucketProcess(directory, {"storage": storage, "auth": _KEYS["auth"]}) as server:
        _rucket(server, "backup", directory / "target", "--keep", 2)
        _store_examples(server)
        _rucket(server, "backup", directory / "target")
    return directory / "target"


@pytest.fixture
def target(original, tmp_path):
    return shutil.copytree(original, tmp_path / "target", ignore=shutil.ignore_patterns("LOCK"))


@pytest.fixture
def saved(target):
    return {**_KEYS, "backup": {"target": str(target)}}


def _problems(report):
    assert report["status"] == "failed"
    return "\n".join(report["problems"] + report["versions"]["problems"])


def test_every_version_is_verified_or_reported_as_not_checked(tmp_path, target, saved, monkeypatch):
    """The caller's settings have no effect, and the backup is not touched."""
    monkeypatch.chdir(tmp_path)
    Path("rucket.toml").write_text("invalid")
    for name in ("RUCKET__AUTH__SEALING_KEY", "RUCKET_SERVER", "MINIO_VOLUMES", "AWS_CA_BUNDLE"):
        monkeypatch.setenv(name, "invalid")
    before = {each: each.stat().st_mtime_ns for each in (target, *target.rglob("*"))}

    report = rehearse(tmp_path, saved, "--max-age", "1d")

    assert report["status"] == "incomplete"
    assert report["versions"] == {
        "verified_count": _READABLE_COUNT,
        "verified_bytes": len(b"inline") + 6 * len(_BODY) + len(_PART),
        "delete_marker_count": 1,
        "failed_count": 0,
        "not_checked": {"only the client has the encryption key (SSE-C)": 1},
        "problems": [],
    }
    assert (report["bucket_count"], report["user_count"], report["access_key_count"]) == (2, 1, 1)
    assert 0 < report["restore_s"] < report["total_s"]
    assert {each: each.stat().st_mtime_ns for each in before} == before


@pytest.mark.slow
def test_an_older_backup_without_objects_proves_nothing(tmp_path, target, saved, capsys):
    oldest = min(target.glob("backups/*")).name

    assert main([*save_secrets(tmp_path, saved), "--backup", oldest]) == 1

    output = capsys.readouterr().out
    assert oldest in output
    assert "not checked  the backup contains no objects" in output
    assert rehearse(tmp_path, saved, "--backup", oldest, "--allow-empty")["status"] == "incomplete"


@pytest.mark.slow
def test_an_outdated_backup_fails_unless_its_age_or_its_name_is_given(tmp_path, target, saved):
    files, backup = _newest(target)
    write_backup_manifest(files, replace(backup, created_ms=backup.created_ms - 49 * 3_600_000))

    assert "older than 48 h" in _problems(rehearse(tmp_path, saved, code=1))
    rehearse(tmp_path, saved, "--max-age", "3d")
    rehearse(tmp_path, saved, "--backup", backup.name)


@pytest.mark.slow
def test_a_backup_is_outdated_after_two_intervals_of_its_schedule(tmp_path, target, saved):
    files, backup = _newest(target)
    aged = replace(backup, created_ms=backup.created_ms - 3 * 3_600_000, interval_s=3600.0)
    write_backup_manifest(files, aged)

    assert "older than 2 h" in _problems(rehearse(tmp_path, saved, code=1))
    saved["backup"]["interval_s"] = 1800
    assert "older than 1 h" in _problems(rehearse(tmp_path, saved, code=1))


@pytest.mark.slow
def test_a_key_file_counts_only_if_a_copy_is_supplied(tmp_path, saved):
    original, copy = tmp_path / "nodes.key", tmp_path / "saved.key"
    for file in (original, copy):
        file.touch(0o600)
        file.write_text(_ENCRYPTION["master_key"])
    saved["storage.encryption"] = {"key_file": str(original), "kms_keys": _ENCRYPTION["kms_keys"]}

    assert "--key-file" in _problems(rehearse(tmp_path, saved, code=1))
    assert main([*save_secrets(tmp_path, saved), "--key-file", str(original)]) == 2
    report = rehearse(tmp_path, saved, "--key-file", str(copy))
    assert report["versions"]["verified_count"] == _READABLE_COUNT
    copy.write_text("4d" * 32)
    assert "not configured" in _problems(rehearse(tmp_path, saved, "--key-file", str(copy), code=1))


@pytest.mark.slow
def test_a_backup_that_is_too_old_fails(tmp_path, saved):
    assert "older than" in _problems(rehearse(tmp_path, saved, "--max-age", "0s", code=1))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"auth": {}}, "cannot decrypt 1 access keys"),
        ({"storage.encryption": {"master_key": "4d" * 32}}, "which is not configured"),
        ({"storage.encryption": {**_ENCRYPTION, "kms_keys": []}}, "add the KMS key"),
        ({"storage.encryption": {"master_key": "x"}}, "secrets file: storage.encryption.master"),
    ],
)
def test_a_missing_key_fails(tmp_path, saved, change, message):
    assert message in _problems(rehearse(tmp_path, saved | change, code=1))


def _largest_piece(target):
    return max(target.glob("blobs/*/*"), key=lambda path: path.stat().st_size)


def _replace_data_and_checksum(target):
    piece = _largest_piece(target)
    name = str(piece.relative_to(target))
    size_bytes, data = decode_piece(name, piece.read_bytes())
    piece.write_bytes(encode_piece(name, size_bytes, data[::-1]))


def _newest(target):
    files = DirectoryTarget(OsDisk(), str(target))
    return files, read_backup(files, max(target.glob("backups/*")).name)


def _record_skipped_blob(target):
    files, backup = _newest(target)
    write_backup_manifest(files, replace(backup, missing_blobs=("ab" * 16,)))


def _claim_a_petabyte(target):
    files, backup = _newest(target)
    (old,) = backup.chunks_of(Table.BUCKET_STATISTICS)
    table, key, value, attachment = read_chunk(files, old)[0]
    statistics = msgspec.structs.replace(STATISTICS.decode(value), size_bytes=10**15)
    rows = [(table, key, STATISTICS.encode(statistics), attachment)]
    files.write(f"rows/{describe_chunk(rows).digest}", encode_chunk(rows))
    write_backup_manifest(files, replace(backup, chunks=(*backup.chunks, describe_chunk(rows))))


_DAMAGE = {
    "missing from the restored store": lambda target: _largest_piece(target).unlink(),
    "checksum mismatch": lambda target: os.truncate(_largest_piece(target), 1000),
    "does not match its": _replace_data_and_checksum,
    "rows/": lambda target: shutil.rmtree(target / "rows"),
    "backups/": lambda target: max(target.glob("backups/*")).write_text("{"),
    "skipped 1 damaged blobs": _record_skipped_blob,
    "no complete backup": shutil.rmtree,
    "more free space": _claim_a_petabyte,
}


@pytest.mark.slow
@pytest.mark.parametrize("message", _DAMAGE)
def test_a_backup_that_cannot_be_restored_completely_fails(tmp_path, target, saved, message):
    _DAMAGE[message](target)

    assert message in _problems(rehearse(tmp_path, saved, code=1))


@pytest.mark.slow
def test_an_endpoint_with_an_unknown_ca_is_refused(tmp_path, target):
    with _BackupEndpoint(target) as endpoint:
        del endpoint.settings["backup"]["ca_pem"]
        assert "certificate" in _problems(rehearse(tmp_path, endpoint.settings, code=1))
    assert not endpoint.methods


def _back_up_connected_region(directory, hook, replica):
    """Backs up a set-aside event, a pending replica and an overdue lifecycle rule."""
    hook.statuses["due"] = 400
    connections = {
        "notifications": {"webhook": [{"name": "hook", "url": hook.url}]},
        "replication": {"targets": [{"name": "far", "url": replica.url, **_ACCESS}]},
    }
    regions = Regions(directory, dict.fromkeys(NAMES, connections))
    with ExitStack() as stack:
        (s3, _), server = regions.start(stack), regions.servers[NAMES[0]]
        for each in regions.servers.values():
            _rucket(each, "admin", "job", "pause", "lifecycle")
        notify(s3, "hook:webhook")
        s3.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
        everything = {"Status": "Enabled", "Prefix": ""}
        rule = {**everything, "Destination": {"Bucket": "arn:aws:s3:far::copy"}}
        s3.put_bucket_replication(
            Bucket="bucket", ReplicationConfiguration={"Role": "any", "Rules": [rule]}
        )
        s3.put_object(Bucket="bucket", Key="due", Body=_BODY)
        wait_until(lambda: metric(server, "set_aside_events", "hook:webhook"), "a set-aside event")
        s3.create_bucket(Bucket="aging")
        s3.put_object(Bucket="aging", Key="due", Body=_BODY)
        rule = {**everything, "Expiration": {"Date": datetime(2020, 1, 1, tzinfo=UTC)}}
        s3.put_bucket_lifecycle_configuration(
            Bucket="aging", LifecycleConfiguration={"Rules": [rule]}
        )
        _rucket(server, "backup", directory / "target", "--keep", 1)
    return {**connections, "geo": regions.geo}


@pytest.mark.slow
def test_the_scratch_server_only_reads_the_backup_and_runs_no_rules(tmp_path, monkeypatch):
    with ExitStack() as stack:
        with Receiver() as hook, Receiver() as replica:
            connections = _back_up_connected_region(tmp_path, hook, replica)
            listeners = [stack.enter_context(each.socket.dup()) for each in (hook, replica)]
        while pending := select.select(listeners, [], [], 0)[0]:  # The live regions opened these.
            pending[0].accept()[0].close()
        # The peer moves, because another process may already have taken its old port.
        listeners.append(stack.enter_context(socket.create_server(("127.0.0.1", 0))))
        places = connections["geo"]["regions"]
        places[1] = f"{NAMES[1]}=127.0.0.1:{listeners[-1].getsockname()[1]}"
        (tmp_path / "sitecustomize.py").write_text(_AUDIT)
        monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
        monkeypatch.setenv("RUCKET__GEO__REGIONS", json.dumps(places))
        monkeypatch.setenv("HTTPS_PROXY", hook.url)
        endpoint = stack.enter_context(_BackupEndpoint(tmp_path / "target"))
        settings = endpoint.settings | connections

        report = rehearse(tmp_path, settings, s3_region=NAMES[0])
        # The server isolates itself too, even if it gets all settings of the live region.
        options = (
            "-c",
            str(tmp_path / NAMES[0] / "rucket.toml"),
            f"--rehearse-in={tmp_path / 'scratch'}",
        )
        command = [sys.executable, "-m", "rucket", "restore", endpoint.directory, *options]
        subprocess.run(command, check=True, timeout=120)

        assert select.select(listeners, [], [], 0)[0] == []
    assert (report["status"], report["versions"]["verified_count"]) == ("passed", 2)
    assert endpoint.methods == {"GET"}
    calls = (tmp_path / "sitecustomize.py.log").read_text().splitlines()
    assert {each for each in calls if "node.sock" not in each} == {
        f"socket.connect {endpoint.server_address}"
    }
    assert not list((tmp_path / "scratch").iterdir())


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_the_scratch_data_is_private_and_is_removed_after_a_signal(tmp_path, target, number):
    reached, released = threading.Event(), threading.Event()
    with _BackupEndpoint(target) as endpoint, ExitStack() as stack:
        stack.callback(released.set)
        endpoint.before_blob = lambda: (reached.set(), released.wait())
        arguments = save_secrets(tmp_path, endpoint.settings)
        command = [sys.executable, "-m", "rucket_platform.ctl", "rehearse", *arguments]
        process = stack.enter_context(subprocess.Popen(command))
        stack.callback(process.terminate)
        assert reached.wait(120)
        (server,) = psutil.Process(process.pid).children(recursive=True)
        (directory,) = (tmp_path / "scratch").iterdir()
        assert directory.stat().st_mode & 0o077 == 0
        assert psutil.CONN_LISTEN not in {each.status for each in server.net_connections()}
        assert _ENCRYPTION["master_key"] not in f"{server.cmdline()} {server.environ()}"

        process.send_signal(number)

        assert process.wait(120) == 130
        assert not server.is_running()
        assert not directory.exists()


@pytest.mark.slow
def test_a_backup_that_the_schedule_expires_is_replaced_by_the_newest(tmp_path):
    target, once = tmp_path / "target", threading.Lock()
    schedule = {"backup": {"target": str(target), "keep": 1}}
    with RucketProcess(tmp_path / "live", schedule) as live, _BackupEndpoint(target) as endpoint:
        wait_until(lambda: list(target.glob("backups/*Z")), "the first backup")
        s3 = client_of(live)
        s3.create_bucket(Bucket="data")

        def overwrite_and_back_up(body):
            old = [*target.glob("backups/*Z"), *target.glob("blobs/*/*")]
            s3.put_object(Bucket="data", Key="key", Body=body)
            _rucket(live, "admin", "job", "start", "backup")
            wait_until(lambda: not any(map(Path.exists, old)), "the old backup has expired")

        overwrite_and_back_up(_BODY)
        endpoint.before_blob = lambda: once.acquire(blocking=False) and overwrite_and_back_up(_PART)

        report = rehearse(tmp_path, endpoint.settings)

    assert (report["status"], report["versions"]["verified_bytes"]) == ("passed", len(_PART))


@pytest.mark.slow
def test_a_locked_target_can_be_rehearsed(tmp_path, target, saved):
    with DirectoryTarget(OsDisk(), str(target)).lock():
        assert rehearse(tmp_path, saved)["versions"]["verified_count"] == _READABLE_COUNT


@pytest.mark.slow
def test_a_backup_in_a_bucket_is_decrypted_with_vault(tmp_path):
    with vault_server("key") as vault, RucketProcess(tmp_path / "other") as other:
        client_of(other).create_bucket(Bucket="saved")
        kms = {"url": vault.url, "token": vault.token, "keys": ["key"]}
        backup = {"url": other.endpoint, **_ACCESS}
        config = {"backup": backup, "storage": {"encryption": {"vault": kms}}}
        with RucketProcess(tmp_path / "live", config) as live:
            s3 = client_of(live)
            s3.create_bucket(Bucket="data")
            s3.put_object(Bucket="data", Key="key", Body=_BODY, ServerSideEncryption="aws:kms")
            _rucket(live, "backup", "s3://saved/eu")
        saved = {"backup": {**backup, "target": "s3://saved/eu"}, "storage.encryption.vault": kms}

        assert rehearse(tmp_path, saved)["status"] == "passed"
        vault.is_sealed = True
        assert "Vault" in _problems(rehearse(tmp_path, saved, code=1))


@pytest.mark.slow
def test_the_written_settings_restore_a_real_server(tmp_path, target, saved):
    file = tmp_path / "written.toml"
    assert main([*save_secrets(tmp_path, saved), "--write-settings", str(file)]) == 0

    with RucketProcess(tmp_path / "new", tomllib.loads(file.read_text())) as server:
        ran = run_rucket("restore", str(target), "-c", str(file), "-d", str(server.data_dir))

        assert "1 access keys" in ran.stdout, ran.stderr
        assert client_of(server).get_object(Bucket="kept", Key="sse-s3")["Body"].read() == _BODY


@pytest.mark.slow
def test_the_loser_of_a_conflict_is_read_back_even_if_its_key_has_changed(tmp_path):
    regions, keys = Regions(tmp_path), ("kept", "overwritten", "deleted")
    first, second = regions.servers.values()
    with ExitStack() as stack:
        eu, us = regions.start(stack)
        eu.create_bucket(Bucket="data")
        wait_until(lambda: code_of(us.head_bucket, Bucket="data") == "ok", "the bucket replicates")
        second.stop()
        for key in keys:
            eu.put_object(Bucket="data", Key=key, Body=_BODY)
        first.stop()
        second.start()
        for key in keys:
            us.put_object(Bucket="data", Key=key, Body=b"winner")
        first.start()
        regions.await_same("data")
        eu.put_object(Bucket="data", Key="overwritten", Body=b"later")
        eu.delete_object(Bucket="data", Key="deleted")
        _rucket(first, "backup", tmp_path / "target", "--keep", 1)

    report = rehearse(tmp_path, {"backup": {"target": str(tmp_path / "target")}})

    assert (report["status"], report["versions"]["verified_count"]) == ("passed", len(keys) + 2)
    assert report["versions"]["not_checked"] == {}


@pytest.mark.slow
def test_the_manual_shows_the_real_report(tmp_path, target, saved, monkeypatch):
    *_, scratch = save_secrets(tmp_path, saved)
    monkeypatch.setenv("TMPDIR", scratch)
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    examples = {"/mnt/backup": target, "/var/tmp": scratch}
    durations = r"\d+\.\d s|\d+:\d\d:\d\d"

    with Procedure("backup.md#rehearsing-a-restore", examples) as procedure:
        procedure.run("rucketctl rehearse", RucketProcess(tmp_path), varying=durations)
