"""`rucket admin objects`, against the server that the console's tests share."""

import json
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
