"""An operator sees, downloads and resolves the conflicts between two regions."""

import os
from contextlib import ExitStack

import pytest
from playwright.sync_api import expect

from tests.browser.chromium import PHONE, open_tab
from tests.console.client import ConsoleClient
from tests.console.people import allow, new_user, policy
from tests.console.servers import client_of, console_url, with_console
from tests.support.clients import code_of
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions, rucket_output

_LOSER = os.urandom(300_000)


def _write(s3, body, denied):
    for key in ("keep", "restore"):
        s3.put_object(Bucket="data", Key=key, Body=body)
    denial = allow("s3:GetObject", f"arn:aws:s3:::data/{denied}", Effect="Deny", Principal="*")
    code_of(s3.put_bucket_policy, Bucket="data", Policy=policy(denial))


@pytest.fixture
def regions(tmp_path):
    """Two regions that have each accepted changes while the other region was down."""
    pair = Regions(tmp_path)
    first, second = pair.servers.values()
    with_console(first)
    with ExitStack() as stack:
        eu, us = pair.start(stack)
        eu.create_bucket(Bucket="data")
        second.kill()
        rucket_output("geo", "away", NAMES[1], "--yes", "-e", first.endpoint)
        _write(eu, _LOSER, "a")
        first.kill()
        pair.start_closed(NAMES[1], stack)
        rucket_output("geo", "away", NAMES[0], "--yes", "-e", second.endpoint)
        second.wait_ready()
        _write(us, b"winner", "b")
        first.start()

        def has_all_conflicts():
            found = pair.geo_command(NAMES[0], "conflicts")
            return len(found["versions"]) == 2 and found["settings"]

        wait_until(has_all_conflicts, "the regions have met")
        yield pair


def _click(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


@pytest.mark.slow
def test_conflicts_are_seen_downloaded_and_resolved(browser, regions, check_accessibility):
    server = regions.servers[NAMES[0]]
    with open_tab(browser, console_url(server), viewport=PHONE) as tab:
        tab.goto("/operations/conflicts")
        check_accessibility(tab)
        link = tab.get_by_label("Download the losing version of data/keep")
        with tab.expect_download() as download:
            link.click()
        assert download.value.path().read_bytes() == _LOSER
        with ConsoleClient(console_url(server)) as reader:
            reader.sign_in(*new_user(client_of(server, "iam"), allow("admin:ListConflicts")))
            assert reader.get(link.get_attribute("href")).status_code == 403

        _click(tab, "Restore the losing version of data/restore")
        expect(tab.locator("#confirm")).to_contain_text("6 B")
        with tab.expect_navigation():
            _click(tab.locator("#confirm"), "Restore")
        _click(tab, "Discard the losing versions of data/keep")
        with tab.expect_navigation():
            _click(tab.locator("#confirm"), "Discard")
        tab.get_by_label("Review and save the policy of data").click()
        with tab.expect_navigation():
            _click(tab, "Save policy")

        tab.goto("/operations/conflicts")
        expect(tab.get_by_text("No conflicts")).to_be_visible()
    s3 = regions.client(NAMES[0])
    for key, body in (("keep", b"winner"), ("restore", _LOSER)):
        assert s3.get_object(Bucket="data", Key=key)["Body"].read() == body
