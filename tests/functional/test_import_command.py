"""The import commands, with a second bucket of the same server as the source."""

import sys

import pytest

from rucket.cli.main import main
from tests.support.clients import client_of, code_of
from tests.support.server import ROOT, RucketProcess


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    settings = {"server": {"workers": 1}}
    with RucketProcess(tmp_path_factory.mktemp("import"), settings) as running:
        yield running


@pytest.fixture
def run(store, monkeypatch, capsys):
    for prefix in ("RUCKET", "RUCKET_SOURCE"):
        monkeypatch.setenv(f"{prefix}_ACCESS_KEY", ROOT.access_key)
        monkeypatch.setenv(f"{prefix}_SECRET_KEY", ROOT.secret_key)

    def run_command(line, exit_code=0):
        words = f"rucket import {line} -e URL".replace("URL", store.endpoint).split()
        monkeypatch.setattr(sys, "argv", words)
        with pytest.raises(SystemExit) as stopped:
            main()
        output = "".join(capsys.readouterr())
        assert stopped.value.code == exit_code, output
        return output

    return run_command


def test_a_bucket_is_closed_until_its_import_is_finished_or_abandoned(store, run):
    s3, body = client_of(store), bytes(range(256)) * 8192
    s3.create_bucket(Bucket="old", ObjectLockEnabledForBucket=True)
    version_id = s3.put_object(Bucket="old", Key="a +é", Body=body)["VersionId"]

    assert "would copy      1 (2 MiB)" in run("objects URL old:new --dry-run")
    assert "1 by ETag or checksum" in run("objects URL old:new --source-region elsewhere")
    assert "running" in run("status new")
    assert code_of(s3.put_object, Bucket="new", Key="b") == "InvalidBucketState"
    assert "1 of 1 equal" in run("objects URL old:new --finish")
    assert s3.get_object(Bucket="new", Key="a +é", VersionId=version_id)["Body"].read() == body
    assert "refuses further passes" in run("objects URL old:new", 1)
    run("objects URL old:other")
    run("abandon other")
    assert code_of(s3.put_object, Bucket="other", Key="b") == "ok"


@pytest.mark.parametrize(
    ("line", "exit_code", "message"),
    [
        ("objects URL/photos", 2, "Name the buckets after the URL"),
        ("objects URL photos/2020", 2, "--prefix"),
        ("objects URL one:same two:same", 2, "repeats a bucket"),
        ("objects URL photos", 2, "both the source and the destination"),
        ("objects URL --bandwidth-limit fast", 2, "such as 50MiB"),
        ("objects URL --accept-missing", 2, "requires --finish"),
        ("objects URL missing:copy", 1, "NoSuchBucket"),
        ("abandon missing", 1, "has no bucket"),
    ],
)
def test_wrong_input_is_explained(run, line, exit_code, message):
    assert message in run(line, exit_code)


@pytest.mark.parametrize("variable", ["RUCKET_SECRET_KEY", "RUCKET_SOURCE_SECRET_KEY"])
def test_a_wrong_secret_names_its_variable(run, monkeypatch, variable):
    monkeypatch.setenv(variable, "wrong-secret")

    assert variable in run("objects URL one:two", 1)
