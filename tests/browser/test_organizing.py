"""Renaming, moving, deleting and restoring objects and folders."""

import json
import zipfile

import pytest
from playwright.sync_api import expect

from tests.console.people import allow

_KEYS = ["docs/a", "docs/b", "logs/c", "note", "taken"]


@pytest.fixture
def keys(tab, s3, bucket):
    """Opens a versioned bucket, and returns a function that lists its keys."""
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key in _KEYS:
        s3.put_object(Bucket=bucket, Key=key, Body=key)
    tab.goto(f"/buckets/{bucket}/objects")
    return lambda: [each["Key"] for each in s3.list_objects_v2(Bucket=bucket)["Contents"]]


def _click(scope, name, role="button"):
    scope.get_by_role(role, name=name, exact=True).click()


def test_an_object_is_renamed_and_moved_with_a_folder(tab, keys, check_accessibility):
    dialog = tab.get_by_role("dialog")
    tab.get_by_label("Actions for note").click()
    _click(tab, "Rename")
    tab.get_by_label("New name").fill("taken")
    _click(dialog, "Rename")
    expect(dialog).to_contain_text("already has an object")
    check_accessibility(tab)
    tab.get_by_label("New name").fill("<b>")
    _click(dialog, "Rename")
    with tab.expect_navigation():
        _click(dialog, "Done")

    tab.get_by_label("Select <b>").check()
    tab.get_by_label("Select the folder docs").check()
    check_accessibility(tab)
    _click(tab, "Move")
    expect(dialog).to_contain_text("3 objects in total")
    tab.get_by_label("Destination folder").fill("old")
    check_accessibility(tab)
    _click(dialog, "Move")
    _click(dialog, "Open destination", "link")

    expect(tab.locator("td.name")).to_have_text(["docs", "<b>"])
    assert keys() == ["logs/c", "old/<b>", "old/docs/a", "old/docs/b", "taken"]


def test_a_folder_deletion_is_undone_and_so_is_the_restore(tab, bucket, keys, check_accessibility):
    tab.goto(f"/buckets/{bucket}/objects/empty?prefix=docs/")
    tab.locator("#typed").fill(bucket)
    _click(tab, "Delete folder")

    for counts, expected in (("0200", _KEYS), ("0020", _KEYS[2:])):
        with tab.expect_navigation():
            _click(tab, "Undo", "link")
        expect(tab.locator(".stat strong")).to_have_text(list(counts))
        _click(tab, "Restore")
        expect(tab.get_by_role("heading", name="The restore has finished")).to_be_visible()
        assert keys() == expected
    check_accessibility(tab)


def test_a_selection_with_folders_is_deleted_and_exactly_that_is_undone(
    tab, s3, bucket, keys, check_accessibility
):
    dialog = tab.get_by_role("dialog")
    tab.get_by_label("Select everything").check()
    _click(tab, "Delete selected")
    expect(dialog).to_contain_text("5 objects in total")
    s3.put_object(Bucket=bucket, Key="logs/later")
    tab.locator("#typed").fill(bucket)
    _click(dialog, "Delete")
    expect(dialog).to_contain_text("Deleted 5 of 5 objects. Kept 1 newer object.")
    check_accessibility(tab)
    for key in ("docs/a", "taken"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"newer")
    s3.delete_object(Bucket=bucket, Key="logs/later")
    _click(dialog, "Undo the deletion")
    expect(dialog).to_contain_text("Undeleted 3 objects")
    expect(dialog.get_by_role("button", name="Done")).to_be_visible()

    assert keys() == _KEYS
    for key in ("docs/a", "taken"):
        assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == b"newer"


def test_deleted_folders_and_objects_are_marked_and_undeleted(tab, s3, bucket, keys):
    for key in ("docs/a", "logs/c", "note"):
        s3.delete_object(Bucket=bucket, Key=key)
    tab.goto(f"/buckets/{bucket}/objects?deleted=1")
    expect(tab.locator("td.name")).to_have_text(["docs", "logs Deleted", "note Deleted", "taken"])

    _click(tab, "Undelete the folder logs")
    _click(tab.get_by_role("dialog"), "Undelete")
    with tab.expect_navigation():
        _click(tab, "Done")
    tab.get_by_label("Select note").check()
    with tab.expect_navigation():
        _click(tab, "Undelete selected")

    assert tab.url.endswith("deleted=1")
    assert keys() == _KEYS[1:]


def test_the_undo_of_a_folder_deletion_keeps_a_later_write(tab, s3, bucket, keys):
    tab.goto(f"/buckets/{bucket}/objects/empty?prefix=docs/")
    tab.locator("#typed").fill(bucket)
    _click(tab, "Delete folder")
    expect(tab.get_by_role("heading", name="Finished")).to_be_visible()
    s3.put_object(Bucket=bucket, Key="docs/a", Body=b"newer")

    _click(tab, "Undo", "link")
    _click(tab, "Restore")

    expect(tab.get_by_role("heading", name="The restore has finished")).to_be_visible()
    assert keys() == _KEYS
    assert s3.get_object(Bucket=bucket, Key="docs/a")["Body"].read() == b"newer"


def test_a_rename_counts_the_objects_of_a_lost_response(tab, keys):
    dialog, lost = tab.locator("#selection-dialog"), []

    def lose_the_first_step(route):
        if route.request.post_data_json.get("is_previewed") and not lost:
            lost.append(route.fetch())
            route.abort()
        else:
            route.continue_()

    tab.route("**/selection*", lose_the_first_step)
    tab.get_by_label("Actions for the folder docs").click()
    _click(tab, "Rename")
    tab.get_by_label("New name").fill("files")
    _click(dialog, "Rename")
    _click(dialog, "Retry")

    expect(dialog).to_contain_text("Renamed 2 of 2 objects.")
    assert keys()[:2] == ["files/a", "files/b"]


def test_a_full_page_of_long_names_is_downloaded(tab, s3, bucket):
    names = [f"{number:03} {'é' * 60}" for number in range(100)]
    for name in names:
        s3.put_object(Bucket=bucket, Key=name)
    tab.goto(f"/buckets/{bucket}/objects")
    tab.get_by_label("Select everything").check()

    with tab.expect_download() as download:
        _click(tab, "Download selected")

    with zipfile.ZipFile(download.value.path()) as archive:
        assert archive.namelist() == names


def test_a_move_asks_before_it_publishes_and_suggests_its_destination(tab, s3, bucket, keys):
    public = allow("s3:GetObject", f"arn:aws:s3:::{bucket}/logs/*") | {"Principal": "*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [public]}))
    dialog, question = tab.locator("#selection-dialog"), tab.locator("#confirm")
    tab.get_by_label("Select note").check()
    _click(tab, "Move")
    expect(tab.locator("#folder-options option")).to_have_text(["docs/", "logs/"])
    tab.get_by_label("Destination folder").fill("logs/")

    for answer, expected in (("Cancel", "note"), ("Move and make public", "logs/note")):
        _click(dialog, "Move")
        expect(question).to_contain_text("Make 1 object public?")
        _click(question, answer)
        expect(dialog).to_contain_text("Checked 1" if answer == "Cancel" else "Moved 1")
        assert expected in keys()


def test_a_rename_asks_before_it_splits_a_folder(tab, s3, bucket, keys):
    s3.put_object(Bucket=bucket, Key="logs/b")
    dialog, question = tab.locator("#selection-dialog"), tab.locator("#confirm")
    tab.get_by_label("Actions for the folder docs").click()
    _click(tab, "Rename")
    tab.get_by_label("New name").fill("logs")
    _click(dialog, "Rename")
    expect(question).to_contain_text("Rename only 1 of 2 objects?")
    _click(question, "Cancel")

    expect(dialog).to_contain_text("docs/b: The destination already has")
    assert keys()[:2] == ["docs/a", "docs/b"]


@pytest.mark.usefixtures("keys")
def test_a_selection_is_downloaded_and_a_rename_keeps_the_extension(tab, s3, bucket):
    s3.put_object(Bucket=bucket, Key="note.txt")
    tab.reload()
    tab.get_by_label("Select note", exact=True).check()
    tab.get_by_label("Select the folder docs").check()
    with tab.expect_download() as download:
        _click(tab, "Download selected")
    with zipfile.ZipFile(download.value.path()) as archive:
        assert archive.namelist() == ["docs/a", "docs/b", "note"]

    tab.get_by_label("Actions for note.txt").click()
    _click(tab, "Rename")
    tab.keyboard.type("memo")
    expect(tab.get_by_label("New name")).to_have_value("memo.txt")
