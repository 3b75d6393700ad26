"""A change to an ACL reaches the newest version, although the link between the regions is slow."""

import os
from contextlib import ExitStack

import pytest

from tests.support.clients import code_of
from tests.support.polling import wait_until
from tests.support.regions import Regions
from tests.support.slow_link import SlowLink

OBJECT = {"Bucket": "photos", "Key": "photo"}
SIZE_BYTES = 1000 * 1024  # A pull includes the data of versions of up to 1 MiB.
PAUSE_S = 0.2  # The data takes 25 s, and a call without data takes less than one second.


def _is_public(client):
    grants = client.get_object_acl(**OBJECT)["Grants"]
    return any(grant["Grantee"].get("URI", "").endswith("/AllUsers") for grant in grants)


@pytest.mark.slow
def test_a_retried_acl_change_waits_for_a_version_whose_data_is_late(tmp_path):
    pair = Regions(tmp_path)
    with ExitStack() as stack:
        link = SlowLink(pair, stack)
        eu, us = pair.start(stack)
        eu.create_bucket(Bucket="photos", ObjectOwnership="ObjectWriter")
        eu.delete_public_access_block(Bucket="photos")
        eu.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
        eu.put_object(**OBJECT, Body=b"old")
        pair.await_same("photos")

        def make_private():
            return code_of(us.put_object_acl, **OBJECT, ACL="private")

        link.pause_s = PAUSE_S
        eu.put_object(**OBJECT, Body=os.urandom(SIZE_BYTES), ACL="public-read")
        assert make_private() == "ServiceUnavailable"
        assert make_private() == "ServiceUnavailable", "the retry changed the old version"

        link.pause_s = 0.0
        wait_until(lambda: make_private() == "ok", "the newest version has arrived")
        assert us.head_object(**OBJECT)["ContentLength"] == SIZE_BYTES
        assert not _is_public(us)
        wait_until(lambda: not _is_public(eu), "the newest version is private in both regions")
