"""An operator's journeys through the Operations pages."""

import re

from playwright.sync_api import Page, expect

from tests.browser.chromium import PHONE, wait_until_loaded
from tests.browser.samples import operations
from tests.console.servers import START_TIMEOUT_S
from tests.support.polling import wait_until


def test_a_job_is_paused_by_keyboard_although_the_list_refreshes_meanwhile(tab):
    tab.goto("/operations/jobs")
    pause = tab.get_by_role("button", name="Pause: orphans")
    pause.press("Enter")
    dialog = tab.get_by_role("dialog", name="Pause orphans?")
    expect(dialog).to_contain_text("interrupted uploads keep using space.")
    tab.evaluate("htmx.ajax('get', '/operations/jobs/list', '.lazy')")
    dialog.get_by_role("button", name="Pause job").press("Enter")

    expect(tab.get_by_role("row").filter(has_text=re.compile(r"^\s*orphans"))).to_contain_text(
        "Paused"
    )
    tab.get_by_role("button", name="Resume: orphans").press("Enter")
    expect(pause).to_be_visible()


def test_a_chart_is_read_by_keyboard_in_the_chosen_range(tab, console_server):
    operations.seed(console_server)
    tab.goto("/operations/metrics")
    tab.get_by_role("link", name="24h").click()
    expect(tab.get_by_text("Last 24 hours of all nodes")).to_be_visible()
    chart = tab.locator("#chart-requests")
    time = chart.locator(".u-value").first
    expect(time).to_contain_text(":")
    latest = time.inner_text()

    def shows_an_earlier_time() -> bool:
        chart.press("Home")  # A refresh of the chart resets the selection.
        return time.inner_text() != latest

    wait_until(shows_an_earlier_time, "the legend follows the keyboard")


def test_a_failed_refresh_withdraws_the_summary_until_a_refresh_succeeds(tab):
    tab.clock.install()
    tab.goto("/operations")
    expect(tab.locator(".health")).to_be_visible()
    tab.route("**/operations/status", lambda route: route.abort())
    tab.clock.fast_forward(5000)
    expect(tab.get_by_text("The server did not respond.")).to_be_visible()
    expect(tab.locator(".health")).to_be_hidden()

    tab.unroute("**/operations/status")
    tab.clock.fast_forward(5000)
    expect(tab.locator(".health")).to_be_visible()


def test_a_view_shows_its_age_while_its_node_does_not_respond(tab):
    tab.clock.install()
    tab.goto("/operations")
    expect(tab.locator(".health")).to_be_visible()
    held = []
    tab.route("**/operations/status", lambda route: held.append(route))  # noqa: PLW0108

    tab.clock.fast_forward(60_000)

    expect(tab.locator("[data-age]").first).to_contain_text(re.compile(r"updated \d+ (s|min) ago"))
    expect(tab.locator(".health")).to_be_hidden()
    tab.unroute("**/operations/status")
    tab.clock.fast_forward(5000)
    expect(tab.locator(".health")).to_be_visible()


def _await_verdict(tab: Page, verdict: str) -> None:
    """Repeats the check, because an election or a busy machine can change its result briefly."""

    def is_shown() -> bool:
        tab.goto("/operations/nodes/two")
        tab.get_by_role("button", name="Check now").press("Enter")
        expect(tab.locator("#stop-check .alert")).to_be_visible()
        return tab.get_by_text(verdict).is_visible()

    wait_until(is_shown, verdict)


def test_a_killed_node_has_a_runbook_and_makes_the_others_unsafe_to_stop(
    cluster_tab, cluster, check_accessibility
):
    tab, victim = cluster_tab, cluster.servers["three"]
    _await_verdict(tab, "Node two is safe to stop")
    victim.kill()
    try:
        tab.set_viewport_size(PHONE)
        tab.goto("/operations")
        expect(tab.locator(".tile").filter(has=tab.locator("#tile-three"))).to_contain_text(
            "Unreachable"
        )
        wait_until_loaded(tab)
        check_accessibility(tab)

        # A refresh could replace the link in the middle of a click.
        tab.goto(tab.get_by_role("link", name="Node three is down").get_attribute("href"))
        problem = tab.get_by_role("article").filter(has_text="Node three is down")
        expect(problem).to_contain_text("rucket serve --check")
        check_accessibility(tab)
        _await_verdict(tab, "Node two is not safe to stop")
    finally:
        victim.start(ready_timeout_s=START_TIMEOUT_S)
