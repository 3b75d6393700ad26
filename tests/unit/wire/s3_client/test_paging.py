"""The marker that follows a page."""

import pytest

from rucket.wire.s3_client.paging import ListingCursor


@pytest.mark.parametrize(
    ("fields", "key"),
    [
        ({"NextKeyMarker": "a%253Ab+c", "NextVersionIdMarker": "2"}, "a%3Ab c"),
        ({"NextKeyMarker": "a%3Ab+c", "NextVersionIdMarker": "2"}, "a%3Ab+c"),
        ({"NextKeyMarker": "a%2Bb"}, "a+b"),
    ],
    ids=["encoded", "plain as in Ceph", "without a version"],
)
def test_the_next_page_starts_after_the_last_version(fields, key):
    cursor = ListingCursor(has_versions=True)
    page = {"IsTruncated": "true", "EncodingType": "url"} | fields
    cursor.advance(page, [(key, "1"), (key, "2")], has_new_entries=True)

    assert cursor.marker == {"key-marker": key, "version-id-marker": "2"}
