"""The main journeys through the object pages."""

import os
import re
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from playwright.sync_api import Page, Route, expect

from tests.browser.samples.objects import png
from tests.console.servers import client_of
from tests.support.cluster import Cluster


def _button(tab: Page, name: str) -> Any:
    return tab.get_by_role("button", name=name, exact=True)


def _drop(tab: Page, *paths: Path) -> None:
    """Drags files and folders onto the page, as the operating system does."""
    data = {"items": [], "files": list(map(str, paths)), "dragOperationsMask": 1}
    session = tab.context.new_cdp_session(tab)
    for kind in ("dragEnter", "dragOver", "drop"):
        session.send("Input.dispatchDragEvent", {"type": kind, "x": 700, "y": 400, "data": data})


def test_a_dropped_folder_is_uploaded_in_parts_and_downloaded_as_a_zip(
    cluster_tab: Page, cluster: Cluster, tmp_path: Path
) -> None:
    tab, s3 = cluster_tab, client_of(next(iter(cluster.servers.values())), "s3")
    s3.create_bucket(Bucket="dropped")
    files = {"large.bin": os.urandom(9 * 1024**2), "sub/100% a+b #1.txt": b"small"}
    (tmp_path / "folder/sub/empty").mkdir(parents=True)
    for name, body in files.items():
        (tmp_path / "folder" / name).write_bytes(body)
    tab.goto("/buckets/dropped/objects")

    _drop(tab, tmp_path / "folder")
    expect(tab.get_by_role("heading", name="Upload complete")).to_be_visible()
    tab.get_by_role("link", name="folder", exact=True).click()
    tab.wait_for_url("**prefix=folder/")
    tab.get_by_label("More actions").click()
    with tab.expect_download() as download:
        tab.get_by_role("link", name="Download as ZIP").click()

    archive = zipfile.ZipFile(download.value.path())
    assert {name: archive.read(name) for name in archive.namelist()} == {**files, "sub/empty/": b""}
    assert s3.head_object(Bucket="dropped", Key="folder/large.bin")["ETag"].endswith('-2"')


def test_an_upload_resumes_after_a_failure_and_asks_before_replacing(
    tab: Page, s3: Any, bucket: str, tmp_path: Path, check_accessibility: Callable[[Page], None]
) -> None:
    s3.put_object(Bucket=bucket, Key="a.bin", Body=b"old")
    body = os.urandom(8 * 1024**2 + 10)
    (tmp_path / "a.bin").write_bytes(body)
    failures = [Route.abort, lambda route: route.fulfill(status=413)]

    def fail_twice(route: Route) -> None:
        respond = failures.pop(0) if failures else Route.continue_
        respond(route)

    tab.route(re.compile("part=2"), fail_twice)
    tab.goto(f"/buckets/{bucket}/objects")

    tab.locator("#pick-files").set_input_files(tmp_path / "a.bin")
    _button(tab, "Replace").click()
    expect(tab.get_by_text("client_max_body_size")).to_be_visible()
    check_accessibility(tab)
    assert s3.get_object(Bucket=bucket, Key="a.bin")["Body"].read() == b"old"
    _button(tab, "Retry").click()

    expect(tab.get_by_role("cell", name="8 MiB")).to_be_visible()
    assert s3.get_object(Bucket=bucket, Key="a.bin")["Body"].read() == body


def test_an_upload_whose_response_was_lost_is_not_reported_as_a_plain_conflict(
    tab: Page, s3: Any, bucket: str, tmp_path: Path
) -> None:
    (tmp_path / "a.txt").write_bytes(b"data")

    def lose_response(route: Route) -> None:
        s3.put_object(Bucket=bucket, Key="a.txt", Body=b"data")
        route.abort()

    tab.goto(f"/buckets/{bucket}/objects")
    tab.route(re.compile("/upload[?]"), lose_response, times=1)

    tab.locator("#pick-files").set_input_files(tmp_path / "a.txt")

    expect(tab.get_by_text("It may be this file.")).to_be_visible()


def test_an_object_is_previewed_tagged_shared_and_restored(
    tab: Page, s3: Any, bucket: str, check_accessibility: Callable[[Page], None]
) -> None:
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for width in (100, 200):
        s3.put_object(Bucket=bucket, Key="a/../b.png", Body=png(width))
    tab.goto(f"/buckets/{bucket}/objects/details?key=a/../b.png")
    expect(tab.locator(".preview img")).to_have_js_property("naturalWidth", 200)

    _button(tab, "Edit tags").click()
    _button(tab, "Add tag").click()
    tab.keyboard.type("team")
    tab.keyboard.press("Tab")
    tab.keyboard.type("red")
    check_accessibility(tab)
    with tab.expect_navigation():
        tab.keyboard.press("Enter")
    expect(tab.locator(".tag-list")).to_have_text("teamred")
    with tab.expect_navigation():
        _button(tab, "Restore").click()
    expect(tab.locator(".preview img")).to_have_js_property("naturalWidth", 100)
    _button(tab, "Share").click()
    _button(tab, "Create link").click()
    link = tab.get_by_label("Share link").input_value()
    tab.keyboard.press("Escape")
    _button(tab, "Sign out").click()
    tab.wait_for_url("**/sign-in*")

    assert tab.request.get(link).body() == png(100)


def test_an_uploaded_script_does_not_run(tab: Page, s3: Any, bucket: str) -> None:
    script = "<script>document.documentElement.id = 'ran'</script>"
    svg = f'<svg xmlns="http://www.w3.org/2000/svg">{script}</svg>'
    for key, body in (("a.svg", svg), ("a.html", script)):
        s3.put_object(Bucket=bucket, Key=key, Body=body)
        other = tab.context.new_page()
        other.goto(f"/buckets/{bucket}/objects/download?key={key}&inline=1")
        assert other.evaluate("[document.documentElement.id, origin]") == ["", "null"]


def test_a_search_can_be_stopped_and_continued(tab: Page, s3: Any, bucket: str) -> None:
    s3.put_object(Bucket=bucket, Key="deep/down/<b>needle")
    tab.goto(f"/buckets/{bucket}/objects")
    # Until the route is removed, the search never reaches the end of the bucket.
    endless = {"matches": [], "scanned_count": 1, "next_token": "more"}
    tab.route("**/search/step?*", lambda route: route.fulfill(json=endless))
    tab.get_by_role("searchbox").fill("NEEDLE")
    tab.keyboard.press("Enter")

    _button(tab, "Stop").click()
    expect(_button(tab, "Continue")).to_be_visible()
    tab.unroute_all()
    tab.route("**/search/step?*", lambda it: it.continue_(url=it.request.url.split("&token")[0]))
    _button(tab, "Continue").click()

    expect(tab.get_by_text("Search complete")).to_be_visible()
    expect(tab.get_by_role("link", name="deep/down/<b>needle")).to_be_visible()


def test_selected_objects_are_deleted_and_emptying_shows_the_count_first(
    tab: Page, s3: Any, bucket: str
) -> None:
    for key in ("two\r\nlines", "b", "c/d"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"data")
    tab.goto(f"/buckets/{bucket}/objects")
    tab.get_by_label("Select two").check()
    _button(tab, "Delete selected").click()
    expect(tab.get_by_role("heading", name="Delete 1 object?")).to_be_visible()
    with tab.expect_navigation():
        _button(tab, "Delete").click()

    tab.goto(f"/buckets/{bucket}/objects/empty")
    expect(tab.locator(".stat strong")).to_have_text(["2", "8 B"])
    s3.put_object(Bucket=bucket, Key="later")
    tab.locator("#typed").fill(bucket)
    _button(tab, "Empty bucket").click()

    expect(tab.get_by_text("Deleted 2 of 2 (8 B). Kept 1.")).to_be_visible()
    assert [each["Key"] for each in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["later"]
