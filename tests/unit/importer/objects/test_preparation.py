"""A bucket gets its safeguards from a probe of the source, before the import can begin."""

import pytest

from rucket.ports.http_peer import PeerLostError
from tests.unit.importer.objects.stores import error

_PUBLIC = {"x-amz-acl": "public-read"}


async def _behaviour(stores):
    """Returns whether a public upload is readable, and whether leading slashes are stripped."""
    stores.rucket.root.now_ms = stores.clock.now_ms
    assert (await stores.rucket.root.request("PUT", "/data/up", b"x", _PUBLIC)).status == 200
    is_public = (await stores.rucket.nobody.request("GET", "/data/up")).status == 200
    return is_public, (await stores.request("GET", "//up")).status == 200


@pytest.mark.parametrize(
    ("is_minio", "options", "expected"),
    [
        (True, {}, (False, True)),
        (False, {}, (False, False)),
        (True, {"strips_slashes": False, "keeps_acls": True}, (True, False)),
        (False, {"strips_slashes": True}, (False, True)),
    ],
)
async def test_acls_are_ignored_and_slashes_follow_the_probe(stores, is_minio, options, expected):
    stores.source.is_minio = is_minio
    stores.source.alter = lambda _, __, sent: (sent[0], sent[1] | {"server": "MinIO"}, sent[2])
    report = await stores.run(**options)
    assert (await stores.run(finishes=True, hidden_keys={}, **options)).finished

    assert any("Hidden objects" in each for each in report.warnings)
    assert await _behaviour(stores) == expected


async def test_a_pass_that_ends_after_creating_the_bucket_leaves_no_gap(stores):
    def disconnect(target):
        if target == "/data":
            raise PeerLostError("lost")

    stores.source.is_minio, stores.after_request = True, disconnect
    assert (await stores.run()).error
    stores.after_request = lambda _: None

    assert (await stores.run(finishes=True, hidden_keys={})).finished
    assert await _behaviour(stores) == (False, True)


@pytest.mark.parametrize("headers", [_PUBLIC, {"x-amz-object-ownership": "ObjectWriter"}, {}])
async def test_a_configured_or_used_bucket_keeps_its_behaviour(stores, headers):
    stores.source.is_minio = True
    await stores.rucket.root.request("PUT", "/data", b"", headers)
    if not headers:
        await stores.request("PUT", "/own", b"own")
    await stores.run(finishes=True, changes_used_buckets=True, hidden_keys={})

    assert await _behaviour(stores) == (True, False)


async def test_a_failed_probe_stops_the_import(stores):
    stores.source.alter = lambda _, query, __: (
        "//" in query.get("prefix", "") and error(500, "InternalError")
    )

    assert "InternalError" in (await stores.run()).error
    assert (await stores.request("HEAD", "")).status == 404
