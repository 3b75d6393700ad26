"""Runs the commands of docs/getting-started/moving-from-minio.md against a real MinIO server."""

from __future__ import annotations

import json
import os
import random
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import boto3
import pytest
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.minio.object_imports import history
from tests.minio.programs import running_minio
from tests.support.markdown_text import BLOCK
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess

if TYPE_CHECKING:
    from tests.minio.programs import Mc

pytestmark = pytest.mark.timeout(900)

_GUIDE = (
    Path(__file__).parents[2] / "docs" / "getting-started" / "moving-from-minio.md"
).read_text()
_PREVIEW = """\
would create  policy photos-rw
                Statement 3: admin:Heal has no equivalent in Rucket.
would create  user alice
would create  bucket photos
would create  versioning photos
                Rucket cannot exclude tmp/ from versioning, so these objects will also be \
versioned. A lifecycle rule can remove their old versions.
"""
_REPORT = """\
photos
  source          versions: 575 (1.1 MiB), delete markers: 59
  unchanged       485
  copied          149 (255.9 KiB)
  verified        132 by ETag or checksum
  tags and locks  compared for 443 of the unchanged versions
  updated         12
  removed         4
  final listing   634 of 634 equal in key, ID, order, date, size and ETag

The pass took 2.8 s. The import is finished, and the buckets accept writes.
"""
_SECRET = "unchanged-secret"
_KEYS = ("alice", "bob", "carol", "dave", "reader", "paused", "of-root", None)
_PHOTOS = ["arn:aws:s3:::photos/*"]
_POLICIES = {
    "photos-rw": [
        {"Effect": "Allow", "Action": ["s3:*"], "Resource": _PHOTOS},
        {"Effect": "Deny", "Action": ["s3:DeleteObject"], "Resource": ["arn:aws:s3:::*/keep/*"]},
        {"Effect": "Allow", "Action": ["admin:Heal"]},
    ],
    "read": [{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": _PHOTOS}],
    # Rucket stores a translation of this bucket policy.
    "anonymous": [
        {"Effect": effect, "Principal": "*", "Action": ["s3:GetObject"], "Resource": [resource]}
        for effect, resource in (
            ("Allow", "arn:aws:s3:::records/*"),
            ("Deny", "arn:aws:s3:::records/record"),
        )
    ],
}
_SETUP = f"""
admin policy create m photos-rw photos-rw.json
admin user add m alice {_SECRET}
admin user add m bob {_SECRET}
admin user add m carol {_SECRET}
admin user add m dave {_SECRET}
admin policy attach m photos-rw --user alice
admin group add m staff bob dave
admin policy attach m readonly writeonly --group staff
admin user disable m bob
admin group add m former carol
admin policy attach m readwrite --group former
admin group disable m former
admin user svcacct add m alice --access-key reader --secret-key {_SECRET} --policy read.json
admin user svcacct add m alice --access-key paused --secret-key {_SECRET} --policy read.json
admin user svcacct disable m paused
admin user svcacct add m minio-root --access-key of-root --secret-key {_SECRET} --policy read.json
mb m/photos
mb --with-lock m/records
retention set --default governance 1d m/records
version enable m/photos --excluded-prefixes tmp/
anonymous set download m/photos/public
anonymous set-json anonymous.json m/records
tag set m/photos team=web
quota set m/photos --size 1GiB
ilm rule add m/photos --prefix logs/ --expire-days 30 --noncurrent-expire-days 5
ilm rule add m/photos --tags a=b&c=d --size-gt 1MiB --expire-days 3
ilm rule add m/photos --prefix tmp/ --expire-days 9 --expire-all-object-versions
"""


def _client(endpoint: str, key: str | None, secret: str = _SECRET) -> Any:
    config = Config(signature_version=UNSIGNED if key is None else "s3v4")
    return boto3.client(
        "s3",
        "us-east-1",
        endpoint_url=endpoint,
        aws_access_key_id=key or "unused",
        aws_secret_access_key=secret,
        config=config,
    )


def _fill(mc: Mc, s3: Any) -> None:
    for name, statements in _POLICIES.items():
        document = {"Version": "2012-10-17", "Statement": statements}
        (mc.directory / f"{name}.json").write_text(json.dumps(document))
    for line in _SETUP.strip().splitlines():
        mc(*line.split())
    for key in ("public/a", "private", "changed", "deleted"):
        s3.put_object(Bucket="photos", Key=key, Body=b"first")
    s3.put_object(Bucket="records", Key="record", Body=b"old version")
    s3.put_object(Bucket="records", Key="folder/", Body=b"")
    s3.put_object(
        Bucket="records",
        Key="record",
        Body=b"current version",
        CacheControl="max-age=5",
        Metadata={"author": "alice"},
        Tagging="a=b",
        StorageClass="REDUCED_REDUNDANCY",
        ChecksumAlgorithm="SHA256",
        ObjectLockMode="GOVERNANCE",
        ObjectLockRetainUntilDate=datetime(2200, 1, 1, tzinfo=UTC),
        ObjectLockLegalHoldStatus="ON",
    )


def _permissions(endpoint: str) -> set[tuple[str | None, str]]:
    """Returns which keys may perform which of some typical requests."""
    allowed = set()
    for key in _KEYS:
        s3 = _client(endpoint, key)
        for method, name in (
            ("get_object", "public/a"),
            ("get_object", "private"),
            ("put_object", "probe"),
            ("delete_object", "probe"),
            ("delete_object", "keep/a"),
            ("list_objects_v2", ""),
        ):
            try:
                response = getattr(s3, method)(Bucket="photos", **({"Key": name} if name else {}))
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403  # noqa: PT017
                continue
            if "Body" in response:
                response["Body"].close()
            allowed.add((key, f"{method} {name}"))
    return allowed


class _Application:
    """Writes, tags and deletes versions in a thread, and records what each version ID contains."""

    def __init__(self, s3):
        self.recorded = {}
        self._s3 = s3
        self._stopping = threading.Event()

    @contextmanager
    def running(self):
        with ThreadPoolExecutor(1) as pool:
            writing = pool.submit(self._write)
            try:
                yield
            finally:
                self._stopping.set()
                writing.result()

    def await_versions(self, count):
        goal = len(self.recorded) + count
        wait_until(lambda: len(self.recorded) >= goal)

    def _write(self):
        s3, generator = self._s3, random.Random(1)
        while not self._stopping.is_set():
            key, body = f"app/{generator.randrange(50)}", generator.randbytes(2000)
            self.recorded[key, s3.put_object(Bucket="photos", Key=key, Body=body)["VersionId"]] = (
                body
            )
            key, version_id = generator.choice(list(self.recorded))
            version = {"Bucket": "photos", "Key": key, "VersionId": version_id}
            match generator.randrange(10):
                case 0:
                    s3.delete_object(Bucket="photos", Key=key)
                case 1:
                    s3.delete_object(**version)
                    del self.recorded[key, version_id]
                case 2:
                    tags = [{"Key": "state", "Value": body[:4].hex()}]
                    s3.put_object_tagging(**version, Tagging={"TagSet": tags})


def _shapes(report):
    """Returns the lines of a report without their numbers and units."""
    return set(re.sub(r"\d[\d,.]*( \w*B)?", "N", report).splitlines())


def test_the_guide_moves_keys_settings_and_objects(tmp_path: Path, mc: Mc) -> None:
    blocks = [block for _, language, block in BLOCK.findall(_GUIDE) if language == "sh"]
    _, export, dry_run, real_run, copy, final_copy, compare, clean_up, find_hidden = blocks
    (tmp_path / "minio").mkdir()
    config = {"server": {"workers": 1}}
    with (
        running_minio(tmp_path / "minio") as minio,
        RucketProcess(tmp_path / "r", config) as rucket,
    ):
        environment = mc.environment | {
            "PATH": os.pathsep.join([str(Path(sys.executable).parent), mc.environment["PATH"]]),
            "HOME": str(tmp_path),
            "MINIO_URL": minio.endpoint,
            "MINIO_ROOT_USER": minio.access_key,
            "MINIO_ROOT_PASSWORD": minio.secret_key,
            "RUCKET_URL": rucket.endpoint,
            "RUCKET_ACCESS_KEY": ROOT.access_key,
            "RUCKET_SECRET_KEY": ROOT.secret_key,
        }
        environment.pop("AWS_CA_BUNDLE", None)

        def run(script: str) -> str:
            done = subprocess.run(
                ["/bin/sh", "-ec", script],
                env=environment,
                cwd=tmp_path,
                capture_output=True,
                text=True,
                timeout=300,
                check=False,
            )
            assert done.returncode == 0, script + done.stdout + done.stderr
            assert _SECRET not in done.stdout + done.stderr
            return done.stdout

        old, new = _client(*minio), _client(rucket.endpoint, ROOT.access_key, ROOT.secret_key)
        mc.alias("m", *minio)
        _fill(mc, old)

        run(export)
        preview = run(dry_run)
        assert set(_PREVIEW.splitlines()) <= set(preview.splitlines()), preview
        assert "This disabled key has no policy of its own." in preview
        assert new.list_buckets()["Buckets"] == []
        assert "ExpiredObjectAllVersions was left out" in run(real_run)
        purged = old.put_object(Bucket="photos", Key="purged")
        application = _Application(_client(*minio))
        with application.running():
            application.await_versions(200)
            run(copy)
            old.put_object(Bucket="photos", Key="changed", Body=b"changed later")
            old.delete_object(Bucket="photos", Key="deleted")
            old.delete_object(Bucket="photos", Key="purged", VersionId=purged["VersionId"])
            tags = {"TagSet": [{"Key": "a", "Value": "b"}]}
            old.put_object_tagging(Bucket="photos", Key="private", Tagging=tags)
            application.await_versions(50)
        stopped_s = time.perf_counter()
        drive = next((tmp_path / "minio").rglob(".minio.sys")).parent
        run(f"(cd {drive}; {find_hidden.strip()}) > hidden.txt")
        report = run(f"{copy.splitlines()[0]}\n{final_copy}")
        print(f"{report}Writers stopped for {time.perf_counter() - stopped_s:.1f} s.")
        assert _shapes(_REPORT) <= _shapes(report)
        for (key, version_id), body in application.recorded.items():
            found = new.get_object(Bucket="photos", Key=key, VersionId=version_id)
            assert found["Body"].read() == body
        for bucket in ("photos", "records"):
            assert history(new, bucket) == history(old, bucket)
        assert "surplus: 0" in run(compare)
        assert "\ncreated: 0," in run(f"{clean_up}\n{export}\n{real_run}")

        assert new.get_object(Bucket="photos", Key="changed")["Body"].read() == b"changed later"
        assert new.list_objects_v2(Bucket="photos", Prefix="deleted")["KeyCount"] == 0
        allowed = _permissions(minio.endpoint)
        assert {key for key, _ in allowed} == {"alice", "dave", "reader", "of-root", None}
        # As the guide says, public data is also readable with the key of any enabled user.
        assert _permissions(rucket.endpoint) == allowed | {("carol", "get_object public/a")}
        with pytest.raises(ClientError, match="AccessDenied"):
            _client(rucket.endpoint, None).get_object(Bucket="records", Key="record")
        assert len(new.get_bucket_lifecycle_configuration(Bucket="photos")["Rules"]) == 3
        lock = new.get_object_lock_configuration(Bucket="records")["ObjectLockConfiguration"]
        assert lock["Rule"]["DefaultRetention"] == {"Mode": "GOVERNANCE", "Days": 1}

        mc("admin", "user", "svcacct", "rm", "m", "reader")
        mc("tag", "remove", "m/photos")
        mc("quota", "clear", "m/photos")
        output = run(f"{compare.strip()} || test $? = 1")
        assert "surplus: 3" in output
        for command in re.findall(r"run `(mc .*)` against", output):
            run(command.replace("ALIAS", "new"))
        assert "surplus: 0" in run(compare)
        assert "reader" not in {key for key, _ in _permissions(rucket.endpoint)}


def test_the_guides_command_finds_the_objects_that_minio_hides(tmp_path, mc):
    (command,) = re.findall(r"^find .*", _GUIDE, re.MULTILINE)
    (tmp_path / "file").write_text("data")
    (tmp_path / "minio").mkdir()
    with running_minio(tmp_path / "minio") as minio:
        mc.alias("m", *minio)
        mc("mb", "m/nested")
        for key in ("a", "a.b", "a/b", "a/c/d", "ab", "b/c"):
            mc("put", "file", f"m/nested/{key}")
    drive = next(tmp_path.rglob(".minio.sys")).parent

    found = subprocess.check_output(["/bin/sh", "-c", command], cwd=drive, text=True)
    assert found.split() == ["nested/a/b/", "nested/a/c/d/"]
