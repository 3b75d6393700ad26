"""`rucket geo` reports neither a false success nor a false zero."""

import pytest

from tests.unit.cli.admin_server import admin_server

ERASED = {
    "region": "eu",
    "state": "done",
    "version_count": 2,
    "size_bytes": 1500,
    "locked_count": 0,
}
FAILED = {**ERASED, "region": "us", "state": "failed", "version_count": 0, "reason": "no response"}


@pytest.fixture
def server(command_line):
    command_line.monkeypatch.setenv("RUCKET_ACCESS_KEY", "rucket")
    command_line.monkeypatch.setenv("RUCKET_SECRET_KEY", "root-secret")
    with admin_server({"rucket": "root-secret"}) as server:
        yield server


@pytest.mark.parametrize(
    ("options", "regions", "exit_code", "text"),
    [
        ([], [ERASED], 1, "pass --yes"),
        (["--yes"], [ERASED], 0, "1,500"),
        (["--yes"], [ERASED, FAILED], 1, "us may still hold hidden versions"),
    ],
)
def test_an_erasure_succeeds_only_if_it_is_confirmed_and_complete(
    command_line, server, options, regions, exit_code, text
):
    server.answer = {"regions": regions, "next_after": {}}
    result = command_line.run("geo", "erase", "photos", *options, "-e", server.endpoint)
    assert (result.exit_code, text in result.output) == (exit_code, True)
    assert server.received[0].body["dry_run"] is not bool(options)


def test_an_empty_key_does_not_erase_the_whole_bucket(command_line, server):
    result = command_line.run("geo", "erase", "photos", "", "--yes", "-e", server.endpoint)
    assert (result.exit_code, server.received) == (2, [])


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"hidden_bytes": 1500, "is_conflict_count_exact": True}, " 1,500 bytes"),
        ({"hidden_bytes": 1500, "is_conflict_count_exact": False}, "at least 1,500 bytes"),
    ],
)
def test_the_status_shows_the_hidden_data(command_line, server, fields, text):
    server.answer = {
        "region": "eu",
        "is_joined": True,
        "conflict_count": 3,
        "regions": [],
        "guarantees": None,
        **fields,
    }
    assert text in command_line.run("geo", "status", "-e", server.endpoint).output
