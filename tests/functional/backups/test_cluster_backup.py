"""Backups of a cluster, and what clients see once they are restored into another one."""

from __future__ import annotations

import itertools
import json
import os
import threading
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import pytest
from botocore.config import Config

from tests.support.clients import boto_client
from tests.support.cluster import Cluster
from tests.support.forked_rucket import ForkedRucket, run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT, Credentials, RucketProcess

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from pathlib import Path

    from tests.support.toml_text import Toml

LARGE_PART_SIZE_BYTES = 5 * 1024 * 1024


def _rucket(
    server: RucketProcess,
    *words: str,
    is_good: bool = True,
    environment: Mapping[str, str] | None = None,
) -> str:
    ran = run_rucket(*words, "-c", str(server.config_path), environment=environment)
    assert (ran.returncode == 0) == is_good, ran.stdout + ran.stderr
    return ran.stdout + ran.stderr


@contextmanager
def _killed_afterwards(
    server: RucketProcess, *words: str, environment: Mapping[str, str] | None = None
) -> Iterator[None]:
    """Has a command run meanwhile."""
    arguments = (*words, "-c", str(server.config_path))
    process = ForkedRucket(arguments, 1, 2, environment=environment)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def _client(server: RucketProcess, user: Credentials = ROOT) -> Any:
    return boto_client(
        server,
        "s3",
        user,
        region_name="us-east-1",
        config=Config(retries={"total_max_attempts": 5, "mode": "standard"}),
    )


def _write_some_of_all(client: Any) -> None:
    """Whatever a client can see of a store."""
    client.create_bucket(Bucket="plain")
    client.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    client.put_bucket_tagging(Bucket="plain", Tagging={"TagSet": [{"Key": "team", "Value": "one"}]})
    client.put_bucket_lifecycle_configuration(
        Bucket="plain",
        LifecycleConfiguration={
            "Rules": [
                {
                    "ID": "old",
                    "Status": "Enabled",
                    "Filter": {"Prefix": "tmp/"},
                    "Expiration": {"Days": 300},
                }
            ]
        },
    )
    for number, size in enumerate((0, 10, 9000, 70_000, 1_300_000)):
        client.put_object(
            Bucket="plain",
            Key=f"some/{number}",
            Body=os.urandom(size),
            ContentType="text/x-test",
            Metadata={"number": str(number)},
            Tagging=f"size={size}",
        )
        client.put_object(Bucket="locked", Key="versions", Body=os.urandom(size))
    client.delete_object(Bucket="locked", Key="versions")
    client.put_object(
        Bucket="locked",
        Key="kept",
        Body=b"kept",
        ObjectLockMode="GOVERNANCE",
        ObjectLockRetainUntilDate=datetime(2099, 1, 2, tzinfo=UTC),
        ObjectLockLegalHoldStatus="ON",
    )
    upload = client.create_multipart_upload(Bucket="plain", Key="parts")["UploadId"]
    place = {"Bucket": "plain", "Key": "parts", "UploadId": upload}
    parts = [
        {
            "PartNumber": number,
            "ETag": client.upload_part(**place, PartNumber=number, Body=os.urandom(size))["ETag"],
        }
        for number, size in ((1, LARGE_PART_SIZE_BYTES), (2, 700))
    ]
    client.complete_multipart_upload(**place, MultipartUpload={"Parts": parts})


def _seen(client: Any) -> dict[str, Any]:
    """All that a client sees of a store, but for what is about single requests."""
    seen: dict[str, Any] = {}
    for bucket in client.list_buckets()["Buckets"]:
        name = bucket["Name"]
        listed = client.list_object_versions(Bucket=name)
        markers = listed.get("DeleteMarkers", [])
        seen[name] = bucket["CreationDate"], listed.get("Versions", []), markers
        for ask in ("tagging", "lifecycle_configuration", "versioning"):
            try:
                answer = getattr(client, f"get_bucket_{ask}")(Bucket=name)
            except client.exceptions.ClientError as error:
                answer = {"Error": error.response["Error"]["Code"]}
            seen[f"{name} {ask}"] = {**answer, "ResponseMetadata": None}
        for version in listed.get("Versions", []):
            place = {"Bucket": name, "Key": version["Key"], "VersionId": version["VersionId"]}
            got = client.get_object(**place)
            body = got.pop("Body").read()
            seen[f"{place}"] = {**got, "ResponseMetadata": None}, body
            seen[f"{place} tags"] = client.get_object_tagging(**place)["TagSet"]
            if "-" in version["ETag"]:
                part = client.head_object(**place, PartNumber=2)
                seen[f"{place} part"] = part["ContentLength"], part["PartsCount"]
    return seen


def _make_user(server: RucketProcess, name: str) -> Credentials:
    made = json.loads(_rucket(server, "admin", "user", "create", name, "-f", "json"))
    return Credentials(name, made["access_key_id"], made["secret_access_key"])


class _Writer(threading.Thread):
    """Overwrites and deletes, so that there is garbage all the time."""

    def __init__(self, client: Any) -> None:
        super().__init__()
        self._client = client
        self.is_ended = threading.Event()

    def run(self) -> None:
        """Until it is ended."""
        for number in itertools.count():
            key = f"busy/{number % 12}"
            if self.is_ended.is_set():
                return
            self._client.put_object(Bucket="plain", Key=key, Body=os.urandom(1_100_000))
            if not number % 5:
                self._client.delete_object(Bucket="plain", Key=key)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    with ExitStack() as stack:
        cluster.start(stack)
        _write_some_of_all(cluster.client("one"))
        yield cluster


def test_a_cluster_is_restored_into_a_single_server(cluster: Cluster, tmp_path: Path) -> None:
    """With all that clients see, users, too. A backup is whole though clients write meanwhile, and
    one before it was killed.
    """
    backups, one = str(tmp_path / "backups"), cluster.servers["one"]
    user = _make_user(one, "carol")
    _client(one, user).create_bucket(Bucket="carols")
    writer = _Writer(cluster.client("two"))
    writer.start()
    try:
        environment = {"RUCKET__BACKUP__MAX_BYTES_PER_S": str(512 * 1024)}
        with _killed_afterwards(one, "backup", backups, environment=environment):
            wait_until(lambda: list((tmp_path / "backups").glob("blobs/*/*")), "a blob is copied")
        assert not (tmp_path / "backups" / "backups").exists()
        # Slow enough for blobs to be garbage before their turn comes.
        slow = {"RUCKET__BACKUP__MAX_BYTES_PER_S": "3MB"}
        _rucket(one, "backup", backups, environment=slow)
    finally:
        writer.is_ended.set()
        writer.join()
    assert "nothing is damaged" in _rucket(one, "verify", backups)
    cluster.client("two").put_object(Bucket="plain", Key="later", Body=os.urandom(20_000))
    assert "removed" in _rucket(cluster.servers["two"], "backup", backups, "--keep", "1")
    with RucketProcess(tmp_path / "single") as single:
        assert "1 users" in _rucket(single, "restore", backups)
        assert _seen(_client(single)) == _seen(cluster.client("three"))
        _client(single, user).put_object(Bucket="carols", Key="hers", Body=b"still")
        assert "isn't empty" in _rucket(single, "restore", backups, is_good=False)
    assert "nothing is damaged" in _rucket(single, "verify")


def _newest_backup_s(server: RucketProcess) -> float:
    name = "rucket_backup_last_completed_timestamp_seconds "
    found = [line for line in server.metrics().splitlines() if line.startswith(name)]
    return max((float(line.split()[-1]) for line in found), default=0)


def _await_backup(server: RucketProcess) -> None:
    before = _newest_backup_s(server)
    wait_until(lambda: _newest_backup_s(server) > before, "a new backup")


def test_backups_by_schedule_go_to_another_store(cluster: Cluster, tmp_path: Path) -> None:
    """From an encrypted server, whose objects a cluster of another size can read with its key."""
    cluster.client("one").create_bucket(Bucket="backups")
    there: dict[str, Toml] = {
        "url": cluster.servers["one"].endpoint,
        "access_key": ROOT.access_key,
        "secret_key": ROOT.secret_key,
    }
    place = "s3://backups/of/one"
    encryption: dict[str, Toml] = {"enabled": True, "master_key": os.urandom(32).hex()}
    schedule: dict[str, Toml] = {**there, "target": place, "interval_s": 1, "keep": 2}
    configured: dict[str, Toml] = {"storage": {"encryption": encryption}, "backup": schedule}
    with RucketProcess(tmp_path / "single", configured) as single:
        _write_some_of_all(_client(single))
        seen = _seen(_client(single))
        _await_backup(single)
        _await_backup(single)  # the first one may have begun before
    listed = cluster.client("one").list_objects_v2(Bucket="backups", Prefix="of/one/backups/")
    assert 1 <= listed["KeyCount"] <= 3
    larger = Cluster(tmp_path / "larger", names=("a", "b", "c", "d"))
    for server in larger.servers.values():
        server.config["backup"] = there
        storage: dict[str, Toml] = {"data_dir": str(server.data_dir), "encryption": encryption}
        server.config["storage"] = storage
    with ExitStack() as stack:
        larger.start(stack)
        listing = larger.servers["c"], "admin", "bucket", "list"  # S3 requests get 503 meanwhile.
        with _killed_afterwards(larger.servers["b"], "restore", place):
            wait_until(lambda: "locked" in _rucket(*listing), "it has begun", pause_s_max=0.01)
        again = run_rucket("restore", place, "-c", str(larger.servers["a"].config_path))
        # On a busy machine the kill may come after the end; all has to be there either way.
        assert "isn't empty" in again.stderr if again.returncode else "backup" in again.stdout
        assert _seen(larger.client("d")) == seen


def test_backups_go_into_a_bucket_with_object_lock(cluster: Cluster, tmp_path: Path) -> None:
    """Expiry creates delete markers, and the lock leaves two versions per backup."""
    client = cluster.client("one")
    client.create_bucket(Bucket="vault", ObjectLockEnabledForBucket=True)
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
    client.put_object_lock_configuration(
        Bucket="vault", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule}
    )
    there: dict[str, Toml] = {
        "url": cluster.servers["one"].endpoint,
        "access_key": ROOT.access_key,
        "secret_key": ROOT.secret_key,
    }
    with RucketProcess(tmp_path / "single", {"backup": there}) as single:
        _client(single).create_bucket(Bucket="data")
        for _ in range(2):
            _client(single).put_object(Bucket="data", Key="key", Body=os.urandom(300_000))
            output = _rucket(single, "backup", "s3://vault", "--keep", "1")
            assert "cannot delete older backups" not in output
        assert "removed backup" in output
        assert "nothing is damaged" in _rucket(single, "verify", "s3://vault")
        wrong = {"RUCKET__BACKUP__REGION": "eu-west-3"}
        refused = _rucket(single, "backup", "s3://vault", is_good=False, environment=wrong)
        assert 'Set backup.region to "us-east-1"' in refused
    assert client.list_objects_v2(Bucket="vault", Prefix="blobs/")["KeyCount"] == 1
    assert len(client.list_object_versions(Bucket="vault", Prefix="LOCK")["Versions"]) == 4


def test_wrong_keys_and_damage_are_named(cluster: Cluster, tmp_path: Path) -> None:
    """Before a backup is needed, and when it is."""
    one = cluster.servers["one"]
    wrong = {"URL": one.endpoint, "ACCESS_KEY": ROOT.access_key, "SECRET_KEY": "wrong-secret"}
    environment = {f"RUCKET__BACKUP__{name}": value for name, value in wrong.items()}
    refused = _rucket(one, "backup", "s3://backups/x", is_good=False, environment=environment)
    assert "SignatureDoesNotMatch" in refused
    assert "wrong-secret" not in refused
    backups = tmp_path / "backups"
    _rucket(one, "backup", str(backups))
    damaged = max(backups.glob("blobs/*/*"), key=lambda path: path.stat().st_size)
    content = bytearray(damaged.read_bytes())
    content[len(content) // 2] ^= 1
    damaged.write_bytes(content)
    found = _rucket(one, "verify", str(backups), is_good=False)
    assert damaged.name.partition(".")[0] in found
    with RucketProcess(tmp_path / "single") as single:
        assert "no buckets" in _rucket(single, "backup", str(backups), is_good=False)
        restored = _rucket(single, "restore", str(backups), is_good=False)
        assert "1 versions were not restored" in restored
        assert "LEFT OUT" in restored
    damaged.unlink()
    _rucket(one, "backup", "--recheck", str(backups))
    assert "nothing is damaged" in _rucket(one, "verify", str(backups))
