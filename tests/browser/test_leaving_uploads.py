"""An upload survives browsing, and leaves no parts behind if its page is closed."""

import re

import pytest
from playwright.sync_api import expect

from tests.support.polling import wait_until


@pytest.fixture
def network(tab, s3, bucket, tmp_path):
    """Starts an upload over a slow connection, and returns a function that sets its speed."""
    session = tab.context.new_cdp_session(tab)

    def limit(bytes_per_s):
        rates = {"downloadThroughput": -1, "uploadThroughput": bytes_per_s}
        session.send("Network.emulateNetworkConditions", {"offline": False, "latency": 0, **rates})

    s3.put_object(Bucket=bucket, Key="reports/old.txt")
    (tmp_path / "a.bin").write_bytes(bytes(9 * 1024**2))
    tab.goto(f"/buckets/{bucket}/objects")
    session.send("Network.enable")
    limit(20_000)
    with tab.expect_request(re.compile("part=1")):
        tab.locator("#pick-files").set_input_files(tmp_path / "a.bin")
    return limit


def test_opening_a_folder_does_not_cancel_an_upload(tab, network, check_accessibility):
    with tab.context.expect_page() as opened:
        tab.get_by_role("link", name="reports", exact=True).click()
    expect(opened.value.get_by_role("link", name="old.txt", exact=True)).to_be_visible()
    check_accessibility(tab)

    network(-1)

    expect(tab.get_by_role("heading", name="Upload complete")).to_be_visible()


@pytest.mark.usefixtures("network")
def test_leaving_the_page_aborts_the_upload(tab, s3, bucket):
    assert s3.list_multipart_uploads(Bucket=bucket)["Uploads"]
    tab.on("dialog", lambda dialog: dialog.accept())

    tab.goto("/buckets")

    wait_until(lambda: "Uploads" not in s3.list_multipart_uploads(Bucket=bucket), "the abort")
