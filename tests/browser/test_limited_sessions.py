"""The console for restricted users, and for operators who arrive during an outage."""

import pytest
from playwright.sync_api import expect

from tests.browser.chromium import open_tab
from tests.console.client import ConsoleClient
from tests.console.people import allow, new_user
from tests.console.servers import client_of, console_url, running_cluster
from tests.support.cluster import await_health
from tests.support.server import ROOT


def _sign_in(tab, access_key, secret_key):
    tab.goto("/sign-in")
    tab.locator("[name=access_key]").fill(access_key)
    tab.locator("[name=secret_key]").fill(secret_key)
    tab.get_by_role("button", name="Sign in", exact=True).click()
    expect(tab.get_by_role("button", name="Sign out")).to_be_visible()


def test_a_write_only_user_uploads(browser, console_server, iam, s3, bucket, check_accessibility):
    key = new_user(iam, allow("s3:PutObject", f"arn:aws:s3:::{bucket}/inbox/*"))
    with open_tab(browser, console_url(console_server), is_signed_in=False) as tab:
        _sign_in(tab, *key)
        tab.goto(f"/buckets/{bucket}/objects")

        file = {"name": "a.txt", "mimeType": "text/plain", "buffer": b"data"}
        tab.locator("#pick-files").set_input_files(file)

        expect(tab.get_by_role("heading", name="Upload complete")).to_be_visible()
        check_accessibility(tab)
    assert s3.get_object(Bucket=bucket, Key="inbox/a.txt")["Body"].read() == b"data"


@pytest.mark.slow
def test_the_first_sign_in_ever_works_without_a_quorum(tmp_path, browser, check_accessibility):
    with running_cluster(tmp_path) as cluster:
        url = console_url(cluster.servers["one"])
        user = new_user(client_of(cluster.servers["one"], "iam"), allow("s3:*"))
        for name in ("two", "three"):
            cluster.servers[name].kill()
        await_health(cluster, "cluster", 503)

        with open_tab(browser, url, is_signed_in=False) as tab:
            _sign_in(tab, ROOT.access_key, ROOT.secret_key)

            expect(tab.get_by_role("heading", name="This node has no quorum")).to_be_visible()
            entries = tab.get_by_role("navigation", name="Main").get_by_role("link")
            expect(entries).to_have_text(["Overview", "Nodes", "Problems", "Metrics"])
            check_accessibility(tab)
        with ConsoleClient(url) as client:
            assert client.try_sign_in(ROOT.access_key, "wrong").status_code == 403
            assert client.try_sign_in(*user).status_code == 503
