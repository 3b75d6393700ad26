"""The differences that `rucketctl compare` finds between a bucket and its copy."""

from types import SimpleNamespace

import pytest
from botocore.exceptions import EndpointConnectionError

from rucket_platform.errors import StackError
from rucket_platform.stacks.copy_comparison import differences


def region(*entries):
    """A client that lists two (key, ETag, is latest) entries per page. No ETag means deleted."""

    def list_object_versions(**request):
        start = int(request.get("KeyMarker", 0))
        page = {"IsTruncated": start + 2 < len(entries), "NextKeyMarker": str(start + 2)}
        for key, etag, is_latest in entries[start : start + 2]:
            entry = {
                "Key": key,
                "IsLatest": is_latest,
                **({"ETag": etag, "Size": 1} if etag else {}),
            }
            page.setdefault("Versions" if etag else "DeleteMarkers", []).append(entry)
        return page

    return SimpleNamespace(list_object_versions=list_object_versions)


def test_revived_lost_and_outdated_objects_are_found():
    eu = region(("outdated", "1", True), ("revived", "1", True), ("same", "1", True))
    us = region(
        ("gone", None, True),
        ("lost", "1", True),
        ("outdated", "2", True),
        ("outdated", "1", False),
        ("revived", None, True),
        ("same", "1", True),
    )

    assert list(differences("photos", {"eu": eu, "us": us})) == [
        ("lost", "exists in us, missing in eu"),
        ("outdated", "differs between eu and us"),
        ("revived", "exists in eu, deleted in us"),
    ]


def test_a_failed_listing_is_not_an_empty_bucket():
    def fail(**_):
        raise EndpointConnectionError(endpoint_url="us")

    clients = {"eu": region(), "us": SimpleNamespace(list_object_versions=fail)}

    with pytest.raises(StackError, match=r"incomplete.*in region us"):
        list(differences("photos", clients))
