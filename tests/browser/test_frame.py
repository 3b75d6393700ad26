"""Signing in, the navigation and the shared scripts."""

from playwright.sync_api import expect

from tests.browser.chromium import PHONE, open_tab
from tests.console.servers import client_of, console_url
from tests.support.server import ROOT

_BACKGROUND = "getComputedStyle(document.body).backgroundColor"


def _add(tab, html):
    """Adds markup to the page, as a fragment from the server would."""
    tab.evaluate(
        "html => htmx.swap('#modal', html, { swapStyle: 'innerHTML', settleDelay: 0 })", html
    )


def test_a_user_signs_in_and_out_with_the_keyboard(browser, console_server, check_accessibility):
    with open_tab(browser, console_url(console_server), is_signed_in=False) as tab:
        tab.goto("/")
        expect(tab.get_by_label("Access key")).to_be_focused()
        tab.keyboard.type(ROOT.access_key)
        tab.keyboard.press("Tab")
        tab.keyboard.type("wrong\n")
        expect(tab.get_by_role("alert")).to_contain_text("is wrong")
        check_accessibility(tab)
        expect(tab.get_by_label("Secret key")).to_be_focused()
        tab.keyboard.type(f"{ROOT.secret_key}\n")
        tab.wait_for_url("**/buckets")

        tab.keyboard.press("Tab")
        expect(tab.get_by_role("link", name="Skip to content")).to_be_focused()
        assert tab.evaluate("document.cookie") == ""
        tab.get_by_role("button", name="Sign out").press("Enter")
        expect(tab.get_by_role("heading", name="Sign in to Rucket")).to_be_visible()


def test_a_session_works_on_every_node_and_ends_on_all_of_them(cluster, cluster_tab):
    first, second, third = cluster.servers.values()
    client_of(first, "s3").create_bucket(Bucket="seen-everywhere")

    for server in (first, second, third):
        cluster_tab.goto(f"{console_url(server)}/buckets")
        expect(cluster_tab.get_by_role("main")).to_contain_text("seen-everywhere")
    cookies = cluster_tab.context.cookies()
    cluster_tab.get_by_role("button", name="Sign out").click()
    cluster_tab.wait_for_url("**/sign-in")

    cluster_tab.context.add_cookies(cookies)
    cluster_tab.goto(f"{console_url(first)}/buckets")
    expect(cluster_tab.get_by_role("main")).to_contain_text("Your session has ended")


def test_the_theme_is_remembered_and_a_phone_has_a_menu(tab, check_accessibility):
    tab.set_viewport_size(PHONE)
    tab.goto("/no-such-page")
    light = tab.evaluate(_BACKGROUND)
    expect(tab.get_by_role("navigation", name="Main")).to_be_hidden()

    tab.get_by_role("button", name="Menu").click()
    tab.get_by_role("button", name="Use the dark theme").click()
    check_accessibility(tab)
    tab.get_by_role("link", name="Buckets", exact=True).click()

    tab.wait_for_url("**/buckets")
    assert tab.evaluate(_BACKGROUND) != light


def test_failures_are_shown_where_they_happen_and_can_be_retried(tab):
    tab.goto("/no-such-page")
    tab.route("**/fragment", lambda route: route.abort(), times=1)
    _add(
        tab,
        '<div id="lazy" hx-get="/fragment" hx-trigger="load" hx-target="this"></div>'
        '<form id="form" hx-post="/missing"><input name="a" value="kept">'
        "<button>Save</button></form>",
    )

    expect(tab.locator("#lazy")).to_contain_text("The server did not respond")
    tab.route("**/fragment", lambda route: route.fulfill(body="Loaded"))
    tab.get_by_role("button", name="Retry").click()
    expect(tab.locator("#lazy")).to_have_text("Loaded")
    tab.get_by_role("button", name="Save").click()
    expect(tab.locator("#form").get_by_role("alert")).to_contain_text("There is no page")
    expect(tab.locator("#form input")).to_have_value("kept")


def test_a_button_works_as_soon_as_its_fragment_is_shown(tab):
    tab.goto("/no-such-page")
    tab.route("**/fragment", lambda route: route.fulfill(body='<button hx-get="/next">Go</button>'))
    tab.route("**/next", lambda route: route.fulfill(body="Pressed"))
    tab.evaluate(
        """() => {
            const modal = document.getElementById("modal");
            const press = () => modal.querySelector("button").click();
            new MutationObserver(press).observe(modal, { childList: true });
            htmx.ajax("get", "/fragment", modal);
        }"""
    )

    expect(tab.locator("#modal button")).to_have_text("Pressed")


def test_a_dangerous_action_waits_for_the_typed_name(tab, check_accessibility):
    tab.goto("/no-such-page")
    _add(tab, '<button hx-post="/sign-out" hx-confirm="Sure?" data-confirm-text="me">Go</button>')

    tab.get_by_role("button", name="Go", exact=True).click()

    expect(tab.get_by_role("button", name="Confirm")).to_be_disabled()
    check_accessibility(tab)
    tab.get_by_label("to confirm").fill("me")
    tab.keyboard.press("Enter")
    tab.wait_for_url("**/sign-in")


def test_an_ended_session_leads_to_the_sign_in_page_and_remembers_the_page(tab):
    tab.goto("/buckets?a=b")
    tab.context.clear_cookies()

    _add(tab, '<button hx-get="/buckets">Refresh the list</button>')
    tab.get_by_role("button", name="Refresh the list").click()

    expect(tab.locator("input[name=next]")).to_have_value("/buckets?a=b")
