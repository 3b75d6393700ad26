"""A change to an ACL reaches the newest version, although the link between the regions is slow."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests.support.clients import code_of
from tests.support.polling import wait_until
from tests.support.regions import Regions
from tests.support.slow_link import SlowLink

SIZE_BYTES = 1000 * 1024  # A pull includes the data of versions of up to 1 MiB.
PAUSE_S = 0.2  # The data takes 25 s, and a call without data takes less than one second.


def _is_public(client, key):
    grants = client.get_object_acl(Bucket="photos", Key=key)["Grants"]
    return any(grant["Grantee"].get("URI", "").endswith("/AllUsers") for grant in grants)


@pytest.mark.slow
@pytest.mark.parametrize("client_count", [1, 48])
def test_a_retried_acl_change_waits_for_a_version_whose_data_is_late(tmp_path, client_count):
    pair, keys = Regions(tmp_path), [f"photo-{number}" for number in range(client_count)]
    with ExitStack() as stack:
        link = SlowLink(pair, stack)
        eu, us = pair.start(stack)
        clients = stack.enter_context(ThreadPoolExecutor(client_count))
        eu.create_bucket(Bucket="photos", ObjectOwnership="ObjectWriter")
        eu.delete_public_access_block(Bucket="photos")
        eu.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
        for key in keys:
            eu.put_object(Bucket="photos", Key=key, Body=b"old")
        pair.await_same("photos")

        def make_private(key):
            return code_of(us.put_object_acl, Bucket="photos", Key=key, ACL="private")

        link.pause_s = PAUSE_S
        for key in keys:
            eu.put_object(Bucket="photos", Key=key, Body=os.urandom(SIZE_BYTES), ACL="public-read")
        for _ in range(3):
            for key, code in zip(keys, list(clients.map(make_private, keys)), strict=True):
                if code != "ServiceUnavailable":
                    size_bytes = us.head_object(Bucket="photos", Key=key)["ContentLength"]
                    assert (code, size_bytes) == ("ok", SIZE_BYTES), "the old version has changed"

        link.pause_s = 0.0
        for key in keys:
            wait_until(lambda key=key: make_private(key) == "ok", "the newest version has arrived")
            assert us.head_object(Bucket="photos", Key=key)["ContentLength"] == SIZE_BYTES
            assert not _is_public(us, key)
        wait_until(lambda: not any(_is_public(eu, key) for key in keys), "all regions agree")
