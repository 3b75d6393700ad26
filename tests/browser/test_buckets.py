"""Creating and configuring a bucket in a browser."""

from collections.abc import Callable
from typing import Any

from playwright.sync_api import Page, expect

from tests.console.people import unique


def _expect_toast(tab: Page, text: str) -> None:
    """Checks the attribute, because the toast itself disappears after a few seconds."""
    expect(tab.locator("#toasts")).to_have_attribute("data-toast", text)


def test_a_bucket_is_created_by_keyboard_and_deleted_in_a_cluster(
    cluster_tab: Page, check_accessibility: Callable[[Page], None]
) -> None:
    tab, name = cluster_tab, unique("keyboard")
    tab.goto("/buckets")
    tab.locator(".page-header").get_by_role("button", name="Create bucket").press("Enter")
    field = tab.get_by_role("dialog").get_by_label("Name", exact=True)
    expect(field).to_be_focused()
    tab.keyboard.type("Not Valid\n")
    expect(tab.get_by_role("alert")).to_contain_text("lowercase letters")
    expect(field).to_have_value("Not Valid")
    check_accessibility(tab)
    field.fill(name)
    field.press("Enter")
    tab.wait_for_url(f"**/buckets/{name}/objects*")

    tab.goto(f"/buckets/{name}/settings/delete")
    tab.get_by_role("button", name="Delete bucket").click()
    tab.get_by_label("to confirm").fill(name)
    tab.get_by_label("to confirm").press("Enter")
    _expect_toast(tab, f"Deleted the bucket {name}.")


def test_a_policy_is_built_from_a_template_simulated_and_saved(
    tab: Page, s3: Any, bucket: str, check_accessibility: Callable[[Page], None]
) -> None:
    tab.goto(f"/buckets/{bucket}/settings/policy")
    editor = tab.get_by_label("Policy document")
    editor.fill('{"Statement": [')
    tab.get_by_role("button", name="Save policy").click()
    expect(tab.get_by_role("alert")).to_contain_text("line 1")
    expect(editor).to_have_value('{"Statement": [')

    editor.fill("")
    tab.get_by_label("Prefix (optional)").fill("public/")
    tab.get_by_role("button", name="Add statement").click()
    expect(tab.get_by_label("Prefix (optional)")).to_have_value("")
    tab.get_by_role("button", name="Validate").click()
    expect(tab.locator("#policy-check")).to_contain_text("makes the bucket public")
    tab.get_by_label("Object key").fill("public/cat.jpg")
    tab.get_by_role("button", name="Simulate").click()
    expect(tab.locator("#simulation")).to_contain_text("Allowed")
    check_accessibility(tab)
    tab.get_by_role("button", name="Save policy").click()
    expect(tab.get_by_role("dialog")).to_contain_text(f"{bucket}/public/*")
    tab.get_by_role("button", name="Allow public access").click()
    _expect_toast(tab, "Saved the policy.")
    assert f"{bucket}/public/*" in s3.get_bucket_policy(Bucket=bucket)["Policy"]


def test_a_rule_that_expires_everything_needs_a_confirmation(
    tab: Page, s3: Any, bucket: str
) -> None:
    tab.goto(f"/buckets/{bucket}/settings/lifecycle/rule")
    tab.get_by_label("Expire after days").fill("30")
    tab.get_by_role("button", name="Save rule").click()
    dialog = tab.get_by_role("dialog", name="Expire all objects?")
    dialog.get_by_role("button", name="Cancel").click()
    tab.get_by_label("Prefix").fill("logs/")
    tab.get_by_role("button", name="Save rule").click()
    expect(tab.get_by_text("Expire after 30 days")).to_be_visible()
    (rule,) = s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
    assert rule["Filter"] == {"Prefix": "logs/"}


def test_tag_rows_are_added_and_removed(tab: Page, s3: Any, bucket: str) -> None:
    tab.goto(f"/buckets/{bucket}/settings/tags")
    tab.get_by_label("Tag key").fill("removed")
    tab.get_by_role("button", name="Add tag").click()
    tab.keyboard.type("team")
    tab.get_by_role("button", name="Remove this tag").first.click()
    tab.get_by_role("button", name="Save tags").click()
    _expect_toast(tab, "Saved the tags.")
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == [{"Key": "team", "Value": ""}]
