"""The cleanup of a run in an existing bucket."""

from types import SimpleNamespace

import pytest
from rich.console import Console

from loadtests.bucket import run_bucket
from loadtests.workload import Workload
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.emptying import empty_bucket
from rucket_platform.tools.progress import Progress


@pytest.mark.parametrize("versioning_status", [403, 501])
def test_only_the_runs_objects_are_deleted_even_if_listings_ignore_the_prefix(
    store, versioning_status
):
    store.versioning_status, store.ignores_prefixes = versioning_status, True
    connection = Connection(store.url, "us-east-1", "key", "secret")
    with run_bucket(connection, Workload(bucket="old"), Progress(Console(quiet=True))) as bucket:
        store.objects |= {"precious": b"", f"{bucket.prefix}0": b""}
    assert list(store.objects) == ["precious"]


def test_governance_retention_is_bypassed_on_minio():
    deleted = []

    def delete_objects(**request):
        if not request.get("BypassGovernanceRetention"):
            return {"Errors": [{"Key": "a", "Code": "InvalidRequest"}]}
        deleted.extend(request["Delete"]["Objects"])
        return {}

    versions = [{"Key": "a", "VersionId": "1"}]
    client = SimpleNamespace(
        list_object_versions=lambda **_: {"Versions": versions},
        list_multipart_uploads=lambda **_: {},
        delete_objects=delete_objects,
    )
    empty_bucket(client, "locked")
    assert deleted == versions
