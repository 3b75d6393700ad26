"""`rucket admin objects`, against the server that the console's tests share."""

import json
import shlex
from typing import Any

import httpx
import pytest
from typer.testing import CliRunner, Result

from rucket.cli.admin.objects import app
from tests.support.server import ROOT, RucketProcess


def test_objects_are_counted_shared_and_deleted(
    console_server: RucketProcess, s3: Any, bucket: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("RUCKET_ACCESS_KEY", ROOT.access_key)
    monkeypatch.setenv("RUCKET_SECRET_KEY", ROOT.secret_key)
    for key in ("a b/1+?", "a b/2", "c"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"data")

    def run(*arguments: str, answer: str = "") -> Result:
        return CliRunner().invoke(app, [*arguments, "-e", console_server.endpoint], answer)

    assert run("usage", f"{bucket}/a b/").stdout.split() == ["objects", "2", "bytes", "8"]
    link = run("share", f"{bucket}/a b/1+?").stdout.strip()
    assert httpx.get(link, trust_env=False, timeout=60).content == b"data"
    assert "NoSuchKey" in str(run("share", f"{bucket}/missing").exception)
    assert "nothing was deleted" in str(run("empty", bucket, answer="n\n").exception)
    assert "Deleted 2 and kept 0 objects." in run("empty", f"{bucket}/a b/", answer="y\n").stdout
    assert json.loads(run("usage", bucket, "-f", "json").stdout)["object_count"] == 1


def test_a_restore_asks_first_and_prints_a_command_that_undoes_it(console_server, s3, bucket):
    def run(*arguments, answer=""):
        keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
        return CliRunner().invoke(app, arguments, answer, keys)

    restore = "restore", f"{bucket}/a b/", "--to", "1h", "-e", console_server.endpoint
    assert "never had versioning" in str(run(*restore).exception)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket=bucket, Key="a b/1", Body=b"data")

    assert "nothing was restored" in str(run(*restore, answer="n\n").exception)
    assert json.loads(run(*restore, "--dry-run", "-f", "json").stdout)["deleted_count"] == 1
    *_, undo, summary = run(*restore, "--yes").stdout.splitlines()
    assert summary == "Reverted 0, undeleted 0 and deleted 1."
    assert run(*shlex.split(undo.partition(" objects ")[2]), answer="y\n").exit_code == 0
    assert s3.get_object(Bucket=bucket, Key="a b/1")["Body"].read() == b"data"
