"""The import commands, with a second bucket of the same server as the source."""

import sys

import pytest

from rucket.cli.main import main
from tests.support.clients import client_of, code_of
from tests.support.server import ROOT, RucketProcess
from tests.unit.importer.exports import SECRET, iam_files, write_zip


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


def test_missing_versions_are_compared_previewed_and_copied_after_the_import(store, run, tmp_path):
    s3, file = client_of(store), tmp_path / "missing.jsonl"
    s3.create_bucket(Bucket="lake", ObjectLockEnabledForBucket=True)
    ids = {key: s3.put_object(Bucket="lake", Key=key)["VersionId"] for key in ("a/1", "b", "c")}
    assert "Estimated downtime" in run("objects URL lake:part --prefix a/")
    run("objects URL lake:part --prefix a/ --finish --accept-partial")

    output = run(f"compare URL lake:part --save {file}", 1)
    assert "missing     part/b (version" in output
    assert "deleted on purpose" in output
    file.write_text(file.read_text().splitlines()[0])
    assert "would copy: 1 " in run(f"copy URL lake:part --from {file}")
    assert s3.list_objects_v2(Bucket="part")["KeyCount"] == 1
    assert "copied: 1 " in run(f"copy URL lake:part --from {file} --apply")
    assert s3.head_object(Bucket="part", Key="b")["VersionId"] == ids["b"]
    run("copy URL lake:part --key c --apply")
    assert "equal           3" in run("compare URL lake:part")
    file.write_text("{")
    assert "line 1" in run(f"copy URL lake:part --from {file}", 2)


def test_a_comparison_of_settings_fails_for_a_key_that_was_revoked(run, tmp_path):
    key = {
        "parent": "admin",
        "secretKey": SECRET,
        "status": "on",
        "expiration": "1970-01-01T00:00Z",
    }
    first = write_zip(tmp_path / "first.zip", iam_files(svcaccts={"revoked": key}))
    second = write_zip(tmp_path / "second.zip", iam_files())
    run(f"settings {first} --root-user admin --compare", 1)
    run(f"settings {first} --root-user admin")
    run(f"settings {first} --root-user admin --compare")

    assert "surplus       service account revoked" in run(f"settings {second} --compare", 1)
    assert "Warning: service account revoked" in run(f"settings {second}")


@pytest.mark.parametrize(
    ("line", "exit_code", "message"),
    [
        ("objects URL/photos", 2, "Name the buckets after the URL"),
        ("objects URL photos/2020", 2, "--prefix"),
        ("objects URL one:same two:same", 2, "repeats a bucket"),
        ("objects URL photos", 2, "both the source and the destination"),
        ("objects URL --bandwidth-limit fast", 2, "such as 50MiB"),
        ("objects URL --accept-missing", 2, "requires --finish"),
        ("objects URL one:two --finish --prefix a/", 2, "--accept-partial"),
        ("objects URL one:two --accept-partial", 2, "requires --finish and --prefix"),
        ("compare URL one:missing", 1, "has no bucket"),
        ("compare URL one --save /missing/file", 1, "cannot write --save"),
        ("copy URL one:two", 2, "Pass --key or --from"),
        ("copy URL one:two --version-id 1", 2, "exactly one --key"),
        ("copy URL one:two --from /missing/file", 2, "not a regular file"),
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
