"""Forms start from the stored values, and report mistakes beside their fields."""

from playwright.sync_api import expect

from tests.browser.chromium import PHONE


def _click(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def test_a_cancelled_edit_is_not_saved_with_the_next_edit(tab, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Tagging="keep=1&other=2")
    tab.goto(f"/buckets/{bucket}/objects/details?key=a")
    dialog = tab.get_by_role("dialog")
    _click(tab, "Edit tags")
    dialog.get_by_label("Value").last.fill("cancelled")
    dialog.get_by_label("Remove this row").first.click()
    _click(dialog, "Cancel")

    _click(tab, "Edit tags")
    _click(dialog, "Add tag")
    dialog.get_by_label("Name").last.fill(" new ")
    with tab.expect_navigation():
        _click(dialog, "Save")

    tags = s3.get_object_tagging(Bucket=bucket, Key="a")["TagSet"]
    assert {tag["Key"]: tag["Value"] for tag in tags} == {"keep": "1", "other": "2", "new": ""}


def test_a_stale_form_is_refused(tab, s3, bucket):
    tab.goto(f"/buckets/{bucket}/settings/tags")
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})

    _click(tab, "Save tags")

    expect(tab.get_by_role("alert")).to_contain_text("nothing was saved")


def test_a_mistake_appears_beside_its_field_until_it_is_corrected(tab, bucket, check_accessibility):
    tab.goto(f"/buckets/{bucket}/settings/cors/rule")
    origins = tab.get_by_label("Allowed origins")
    origins.fill("app.example.com")
    _click(tab, "Save rule")

    expect(tab.locator("#origins + .field-error")).to_contain_text("https://app.example.com")
    expect(origins).to_be_focused()
    check_accessibility(tab)
    origins.fill("https://app.example.com")
    _click(tab, "Save rule")
    expect(tab.locator(".rules")).to_contain_text("https://app.example.com")


def test_a_published_folder_is_simulated_and_has_a_badge_on_a_phone(tab, s3, bucket):
    s3.delete_public_access_block(Bucket=bucket)
    tab.set_viewport_size(PHONE)
    tab.goto(f"/buckets/{bucket}/settings/policy")
    tab.get_by_label("Folder prefix (optional)").fill("public")
    _click(tab, "Add statement")
    expect(tab.get_by_label("Folder prefix (optional)")).to_have_value("")

    for key, verdict in ((f"s3://{bucket}/public/a", "Allowed"), ("public-internal/a", "Denied")):
        tab.get_by_label("Object key").fill(key)
        _click(tab, "Simulate")
        expect(tab.locator("#simulation strong")).to_have_text(verdict)
    _click(tab, "Save policy")
    with tab.expect_navigation():
        _click(tab, "Allow public access")
    tab.goto(f"/buckets?search={bucket}")
    expect(tab.get_by_text("Public", exact=True)).to_be_visible()


def test_choosing_a_folder_says_that_empty_subfolders_are_left_out(tab, bucket, tmp_path):
    (tmp_path / "empty").mkdir()
    (tmp_path / "a").write_text("a")
    tab.goto(f"/buckets/{bucket}/objects")

    tab.locator("#pick-folder").set_input_files(tmp_path)

    expect(tab.get_by_text("Empty subfolders are left out")).to_be_visible()
    expect(tab.get_by_role("heading", name="Upload complete")).to_be_visible()


def test_a_share_link_is_withdrawn_and_its_recipient_is_told(tab, s3, bucket, check_accessibility):
    s3.put_object(Bucket=bucket, Key="a", Body=b"data")
    tab.goto(f"/buckets/{bucket}/objects/details?key=a")
    _click(tab, "Share")
    _click(tab, "Create link")
    url = tab.locator("#link-url").input_value()
    assert tab.request.get(url).body() == b"data"

    tab.get_by_role("dialog").get_by_role("link", name="Share links").click()
    withdraw = tab.get_by_label(f"Withdraw the link to {bucket}/a")
    expect(withdraw).to_be_visible()
    check_accessibility(tab)
    withdraw.click()
    with tab.expect_navigation():
        _click(tab, "Withdraw")

    expect(withdraw).to_have_count(0)
    tab.goto(url)
    expect(tab.get_by_role("heading")).to_have_text("This link no longer works")
