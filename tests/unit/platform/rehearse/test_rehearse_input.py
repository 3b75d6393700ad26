"""The input and output of `rucketctl rehearse`, without a scratch server."""

import json
import random
import tomllib
from contextlib import suppress

import pytest

from rucket_platform.errors import UnreadableFile
from rucket_platform.rehearse.__main__ import main
from rucket_platform.rehearse.outcome import Outcome, Versions, describe
from rucket_platform.rehearse.secrets_file import read_secrets

_PLAIN = {"s3_region": "eu-1", "access_key_id": "root", "secret_access_key": "top-secret"}
_SETTINGS = {"backup": {"target": "/saved", "ca_pem": "a\nb"}, "geo": {"secret": "s"}}
_SAVED = {**_PLAIN, "settings": _SETTINGS}
_FILE = {"format_version": 1, "stack": "s", "regions": {"eu": _SAVED, "us": _SAVED, "ap": _PLAIN}}


@pytest.mark.parametrize(
    ("change", "options", "message"),
    [
        ({"format_version": 2, "regions": []}, [], "has format version 2"),
        ({"regions": {"eu": "top-secret"}}, [], "not a valid secrets file"),
        ({"regions": {"ap": _PLAIN}}, [], "no region in"),
        ({}, ["--region", "ap"], "Choose from: eu, us"),
        ({}, ["--backup", "name"], "need one --region"),
        ({}, ["--scratch-dir", "missing"], "Choose another --scratch-dir"),
        ({}, ["--region", "eu", "--write-settings", "file"], "File exists"),
        ({}, ["--region", "eu", "--write-settings", "new", "--json"], "runs no rehearsal"),
    ],
)
def test_invalid_input_is_refused(tmp_path, monkeypatch, capsys, change, options, message):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "file").write_text(json.dumps(_FILE | change))

    assert main(["file", *options]) == 2

    errors = capsys.readouterr().err
    assert message in errors
    assert "top-secret" not in errors


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_written_settings_are_private_and_name_no_destination(tmp_path, encoding):
    file, written = tmp_path / "file", tmp_path / "rucket.toml"
    file.write_text(json.dumps(_FILE, indent=1), encoding, newline="\r\n")

    assert main([str(file), "--region", "us", "--write-settings", str(written)]) == 0

    assert written.stat().st_mode & 0o077 == 0
    assert tomllib.loads(written.read_text()) == {
        "server": {"region": "eu-1"},
        "auth": {"access_key": "root", "secret_key": "top-secret"},
        "backup": {"ca_pem": "a\nb"},
    }


def test_a_mutated_file_is_refused_or_yields_valid_toml(tmp_path):
    generator, file = random.Random(1), tmp_path / "file"
    for _ in range(300):
        content = bytearray(json.dumps(_FILE).encode())
        content[generator.randrange(len(content))] = generator.randrange(256)
        file.write_bytes(content)
        with suppress(UnreadableFile):
            for region in read_secrets(file).regions.values():
                assert (
                    tomllib.loads(region.restore_settings())["server"]["region"] == region.s3_region
                )


def test_an_object_key_cannot_forge_a_line_of_the_report():
    versions = Versions(failed_count=3, problems=["key\nus: passed"])

    assert describe("eu", Outcome([], versions=versions)).splitlines() == [
        "eu: failed after 0.0 s",
        "  FAILED       key\\nus: passed",
        "  FAILED       2 more versions",
    ]
