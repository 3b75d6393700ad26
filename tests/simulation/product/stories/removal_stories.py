"""Shared steps of the stories about deletions behind a backlog."""

import json

import pytest

from rucket.state.grants.pending_grants import reported_progress
from rucket.state.regions.removals import last_removal_hlc
from tests.simulation.product.world.limits import small_limits
from tests.simulation.product.world.ways import Ways

VIDEO = "v" * 40_000

_ALLOW = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}

_POLICY = {"Version": "2012-10-17", "Statement": [{**_ALLOW, "Resource": "arn:aws:s3:::bucket/*"}]}

_VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


@pytest.fixture(autouse=True)
def slow(monkeypatch):
    """Each direction takes 100 ms. Returns further delays, by the bytes that a request contains."""
    delays_s, send = {b"v" * 100: 600.0}, Ways.request

    async def request(ways, source, target, sent):
        await ways._tasks.sleep(0.1 + sum(s for text, s in delays_s.items() if text in sent.body))
        response = await send(ways, source, target, sent)
        await ways._tasks.sleep(0.1)
        return response

    monkeypatch.setattr(Ways, "request", request)
    monkeypatch.setattr("tests.simulation.product.world.ways._DELAYS_S", (0.001,))
    monkeypatch.setattr("rucket.model.messages.region_messages.COMPRESSION_RATIO_MAX", 0)
    with small_limits(0):
        yield delays_s


async def _send(regions, request, body="", region="eu"):
    response = await regions.request(region, request, body)
    assert response.status < 300, response.body


async def _begin(regions, *, is_versioned=False):
    await regions.do("eu", "PUT /bucket", "DELETE /bucket?publicAccessBlock=")
    if is_versioned:
        await _send(regions, "PUT /bucket?versioning=", _VERSIONING)
    await _send(regions, "PUT /bucket/secret", "secret")
    await regions.agree()


async def _read(regions, name, find):
    gateway = regions._gateways[name]
    return await gateway.tasks.run_blocking(gateway.index.read, find)


async def _last_removal(regions):
    return await _read(regions, "eu", lambda rows: last_removal_hlc(rows, "bucket"))


async def _is_reported(regions, hlc):
    return (await _read(regions, "us", reported_progress))["eu"].removals_hlc("bucket") >= hlc


async def _wait_until_reported(regions, hlc, seconds):
    clock = regions.regions["eu"].clock
    deadline_s = clock.monotonic_s() + seconds
    while not await _is_reported(regions, hlc):
        assert clock.monotonic_s() < deadline_s, "the removal has not been reported"
        await regions.sleep(0.02)


async def _grant(regions, seconds=3):
    """Publishes the bucket, and returns once the other region may let the grant take effect."""
    hlc = await _last_removal(regions)
    await _send(regions, "PUT /bucket?policy=", json.dumps(_POLICY))
    await _wait_until_reported(regions, hlc, seconds)


async def _shown(regions, path):
    response = await regions.request("us", f"GET /bucket/{path}")
    return response.body.decode() if response.status == 200 else response.status
