"""Paging, sorting, moving and deleting in the object listing."""

import html
import json
import re

import pytest

from tests.console.client import text_of
from tests.console.people import allow
from tests.unit.wire.s3.extensions.requests import AWKWARD_KEYS


@pytest.fixture
def base(bucket):
    return f"/buckets/{bucket}/objects"


@pytest.fixture
def versioning(s3, bucket):
    return lambda status: s3.put_bucket_versioning(
        Bucket=bucket, VersioningConfiguration={"Status": status}
    )


def _rows(response):
    return re.findall(r'form="selection" name="\w+" value="([^"]*)"', response.text)


def _link(response, relation):
    return html.unescape(re.search(f'href="([^"]*)" rel="{relation}"', response.text)[1])


def _keys(s3, bucket):
    return {each["Key"] for each in s3.list_objects_v2(Bucket=bucket).get("Contents", [])}


def _apply(console, base, **selection):
    """Returns the keys that were skipped."""
    token, skipped = "0", []
    while token:
        step = console.post(f"{base}/selection", params={"token": token}, json=selection).json()
        token = step["next_token"]
        skipped += [failure["key"] for failure in step["failures"]]
    return skipped


@pytest.mark.parametrize("action", ["delete?key=k", "delete-selected"])
def test_a_deletion_keeps_an_older_null_version(console, s3, bucket, base, versioning, action):
    for status in ("Enabled", "Suspended"):
        s3.put_object(Bucket=bucket, Key="k", Body=status)
        versioning(status)

    response = console.post(f"{base}/{action}", data={"key": "k"})

    assert s3.get_object(Bucket=bucket, Key="k", VersionId="null")["Body"].read() == b"Enabled"
    assert "older 'null' version" in text_of(response)


def test_deleted_objects_are_paged_by_key_and_undeleted_in_place(
    console, s3, bucket, base, versioning
):
    versioning("Enabled")
    for key in ["a"] * 101 + ["b", "c/d", "e"]:
        s3.put_object(Bucket=bucket, Key=key)
    console.post(f"{base}/delete-selected", data={"key": ["a", "b", "c/d"]})

    assert _rows(console.get(f"{base}?deleted=1")) == ["c/", "a", "b", "e"]
    response = console.post(f"{base}/undelete-selected?deleted=1", data={"deleted": ["a", "b"]})

    assert str(response.url).endswith("objects?deleted=1")
    assert _keys(s3, bucket) == {"a", "b", "e"}


def test_a_large_folder_is_paged_both_ways_sorted_and_renamed(console, s3, bucket, base):
    keys = [f"p/{number:03}" for number in range(201)]
    for size, key in enumerate(keys):
        s3.put_object(Bucket=bucket, Key=key, Body=bytes(size))

    for view, expected in (("", keys), ("&deleted=1", keys), ("&sort=-size", keys[::-1])):
        page = console.get(f"{base}?prefix=p/{view}")
        for relation, start in (("next", 100), ("next", 200), ("prev", 100), ("prev", 0)):
            page = console.get(_link(page, relation))
            assert _rows(page) == expected[start : start + 100]
        assert _rows(console.get(f"{base}?prefix=p/{view}&page=3")) == expected[200:]

    assert _apply(console, base, action="rename", folders=["p/"], name="q") == []
    assert _keys(s3, bucket) == {key.replace("p", "q") for key in keys}


def test_a_move_merges_folders_and_skips_names_that_are_taken(console, s3, bucket, base):
    moved = {"f/", "one", *(f"f/{key}" for key in AWKWARD_KEYS)}
    others = {"f/taken", "to/f/taken", "f2/a"}
    for key in moved | others:
        s3.put_object(Bucket=bucket, Key=key)

    skipped = _apply(
        console, base, action="move", folders=["f/"], keys=["one"], bucket=bucket, destination="/to"
    )

    assert skipped == ["f/taken"]
    assert _keys(s3, bucket) == others | {f"to/{key}" for key in moved}


def test_an_unsafe_selection_changes_nothing(console, s3, bucket, base):
    s3.put_object(Bucket=bucket, Key="f/f/f/a")
    move = {"action": "move", "folders": ["f/f/"], "bucket": bucket}

    for wrong in (
        *({"destination": path} for path in ("f/", "f/f/g", "../g")),
        *({"folders": paths} for paths in ([], [""], ["f"])),
        *({"name": ""}, {"bucket": ""}, {"bucket": "missing"}, {"action": "delete"}),
    ):
        assert console.post(f"{base}/selection", json=move | wrong).is_client_error, wrong
    assert _apply(console, base, **move) == ["f/f/f/a"]
    assert _keys(s3, bucket) == {"f/f/f/a"}


@pytest.mark.slow
def test_a_folder_above_the_limit_is_not_partly_sorted(console, s3, bucket, base):
    for number in range(5000):
        s3.put_object(Bucket=bucket, Key=f"{number:04}")
    assert _rows(console.get(f"{base}?sort=-name"))[0] == "4999"
    s3.put_object(Bucket=bucket, Key="5000")

    page = console.get(f"{base}?sort=-name")

    assert _rows(page)[0] == "0000"
    assert "more than 5,000 entries" in text_of(page)


@pytest.mark.parametrize("action", ["move", "copy"])
def test_a_transfer_without_a_preview_asks_before_it_publishes(console, s3, bucket, base, action):
    public = allow("s3:GetObject", f"arn:aws:s3:::{bucket}/www/*") | {"Principal": "*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [public]}))
    s3.put_object(Bucket=bucket, Key="secret")
    s3.put_object(Bucket=bucket, Key="www/old/page")
    transfer = {"action": action, "bucket": bucket, "destination": "www"}

    asked = console.post(f"{base}/selection", json=transfer | {"keys": ["secret"]})

    assert (asked.status_code, asked.json()["title"]) == (409, "Make objects public?")
    assert _apply(console, base, **transfer, keys=["www/old/page"]) == []
    assert _keys(s3, bucket) - {"www/old/page"} == {"secret", "www/page"}


@pytest.mark.parametrize("status", ["", "Enabled"])
def test_a_folder_with_a_marker_merges_into_another(console, s3, bucket, base, versioning, status):
    if status:
        versioning(status)
    for key in ("a/", "a/1", "old/a/", "old/a/2"):
        s3.put_object(Bucket=bucket, Key=key)
    move = {"action": "move", "folders": ["a/"], "bucket": f"s3://{bucket}", "destination": "/old"}

    assert _apply(console, base, **move, is_preview=True) == []
    assert _apply(console, base, **move) == []
    assert _keys(s3, bucket) == {"old/a/", "old/a/1", "old/a/2"}


@pytest.mark.parametrize("action", ["copy", "move"])
def test_a_repeated_step_tells_its_own_work_from_a_conflict(console, s3, bucket, base, action):
    for key in ("a", "b", "to/b"):
        s3.put_object(Bucket=bucket, Key=key, Body=key)
    selection = {"action": action, "keys": ["a", "b"], "bucket": bucket, "destination": "to"}
    console.post(f"{base}/selection", json=selection)

    step = console.post(f"{base}/selection?retry=true", json=selection).json()

    assert (step["done_count"], [each["key"] for each in step["failures"]]) == (1, ["b"])


@pytest.mark.parametrize(
    ("key", "body", "shown"),
    [("README", b"Read me", "Read me"), ("data", bytes(range(128, 256)), "does not contain text")],
)
def test_a_file_without_a_type_is_previewed_if_it_is_text(
    console, s3, bucket, base, key, body, shown
):
    s3.put_object(Bucket=bucket, Key=key, Body=body)

    assert "/objects/text?" in console.get(f"{base}/details?key={key}").text
    assert shown in console.get(f"{base}/text?key={key}").text
