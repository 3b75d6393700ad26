"""How two regions are compared, over real servers."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from chaos.clients.bodies import body_of
from chaos.clients.convergence import await_bucket, await_convergence, versions_of
from chaos.clients.workload import connect
from rucket_platform.clients.connection import Connection
from tests.support.server import ROOT, RucketProcess

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from mypy_boto3_s3 import S3Client

_BUCKET = "compared"


@pytest.fixture(scope="module")
def regions(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[S3Client, S3Client]]:
    """Two servers that don't know of each other, with the same bucket."""
    folder: Path = tmp_path_factory.mktemp("regions")
    with RucketProcess(folder / "one") as one, RucketProcess(folder / "two") as two:
        clients = []
        for server in (one, two):
            keys = (ROOT.access_key, ROOT.secret_key)
            client = connect(Connection(server.endpoint, server.region, *keys), server.endpoint)
            client.create_bucket(Bucket=_BUCKET)
            client.put_bucket_versioning(
                Bucket=_BUCKET, VersioningConfiguration={"Status": "Enabled"}
            )
            clients.append(client)
        yield clients[0], clients[1]
        for client in clients:
            client.close()


def test_what_is_the_same_is_found_to_be(regions: tuple[S3Client, S3Client]) -> None:
    """Old versions and delete markers included; each version is told with its write."""
    one, _ = regions
    await_bucket([one, one], _BUCKET, is_versioned=True)
    made = [
        one.put_object(Bucket=_BUCKET, Key="k", Body=body_of(f"w/{number}", 100))["VersionId"]
        for number in range(3)
    ]
    one.delete_object(Bucket=_BUCKET, Key="k")

    found = await_convergence([one, one], _BUCKET, timeout_s=0)

    assert found.differences == ()
    assert found.entry_count == 4
    assert found.writes == {("k", version): f"w/{n}" for n, version in enumerate(made)}
    assert versions_of(one, _BUCKET) == set(found.writes)


def test_what_differs_is_told(regions: tuple[S3Client, S3Client]) -> None:
    """With both regions' endpoints."""
    one, two = regions
    two.put_object(Bucket=_BUCKET, Key="alone", Body=b"")

    found = await_convergence([one, two], _BUCKET, timeout_s=0)

    (line,) = (
        line
        for line in found.differences
        if line.startswith("the regions have different values for alone:")
    )
    assert f"endpoint {one.meta.endpoint_url} returned nothing" in line
    assert two.meta.endpoint_url in line


def test_a_region_that_can_t_be_read_is_like_no_other(
    regions: tuple[S3Client, S3Client],
) -> None:
    """Though both say the same: that there is no such bucket."""
    found = await_convergence(regions, "nowhere", timeout_s=0)

    assert "NoSuchBucket" in found.differences[0]
