"""Sessions in a real browser: several tabs, several nodes, single sign-on and TLS."""

import json
from urllib.parse import parse_qsl, urlencode, urlsplit

from playwright.sync_api import expect

from tests.browser.chromium import open_tab
from tests.console.issuer import Issuer, claims_for, sign_on_server
from tests.console.nginx import PROXY, location_of_manual, running_nginx
from tests.console.people import allow, policy
from tests.console.servers import client_of, console_url, running_server
from tests.support.certificates import write_certificate
from tests.support.server import ROOT, free_ports

_FILE = {"name": "a.txt", "mimeType": "text/plain", "buffer": b"data"}


def _click(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def _sign_in(tab):
    tab.locator("[name=access_key]").fill(ROOT.access_key)
    tab.locator("[name=secret_key]").fill(ROOT.secret_key)
    with tab.expect_navigation():
        _click(tab, "Sign in")


def _upload(tab):
    tab.locator("#pick-files").set_input_files(_FILE)
    expect(tab.locator("td.name")).to_have_text(["a.txt"])


def test_an_upload_continues_after_a_sign_in_in_another_tab(tab, bucket):
    tab.goto(f"/buckets/{bucket}/objects")
    tab.context.clear_cookies()
    tab.locator("#pick-files").set_input_files(_FILE)

    with tab.context.expect_page() as opened:
        tab.get_by_role("link", name="Sign in again").click()
    _sign_in(opened.value)
    _click(tab, "Retry")

    expect(tab.locator("td.name")).to_have_text(["a.txt"])


def test_forms_work_after_a_sign_in_in_another_tab(tab, bucket):
    other = tab.context.new_page()

    def sign_in_again():
        other.goto("/sign-in")
        _sign_in(other)

    tab.goto(f"/buckets/{bucket}/settings/versioning")
    sign_in_again()
    _click(tab, "Enable versioning")
    expect(tab.get_by_text("Versioning is enabled.")).to_be_visible()
    sign_in_again()
    _click(tab, "Sign out")
    expect(tab.locator("[name=secret_key]")).to_be_visible()


def test_one_session_works_and_ends_on_every_node(browser, cluster):
    one, two, three = (console_url(server) for server in cluster.servers.values())
    cluster.client("one").create_bucket(Bucket="roaming")
    with open_tab(browser, one) as tab:
        tab.goto(f"{two}/buckets/roaming/objects")
        _upload(tab)
        tab.goto(f"{three}/buckets/roaming/objects")
        expect(tab.locator("td.name")).to_have_text(["a.txt"])
        cookies = tab.context.cookies()

        with tab.expect_navigation():
            _click(tab, "Sign out")

        for url in (one, two, three):
            tab.context.add_cookies(cookies)
            tab.goto(f"{url}/buckets")
            expect(tab.locator("[name=secret_key]")).to_be_visible()


class _IssuerWithPage(Issuer):
    """Shows a consent page, so that the browser returns to the console from another site."""

    def do_GET(self):
        url = urlsplit(self.path)
        if url.path != "/authorization_endpoint":
            super().do_GET()
            return
        request = dict(parse_qsl(url.query))
        code = json.dumps(claims_for(self.headers["host"], request))
        target = f"{request['redirect_uri']}?{urlencode({'state': request['state'], 'code': code})}"
        page = f'<!doctype html><a href="{target}">Allow</a>'.encode()
        self.send_response(200)
        self.send_header("content-type", "text/html")
        self.send_header("content-length", str(len(page)))
        self.end_headers()
        self.wfile.write(page)


def test_single_sign_on_returns_to_the_requested_page(browser, tmp_path):
    with sign_on_server(tmp_path, _IssuerWithPage) as server:
        client_of(server, "s3").create_bucket(Bucket="reports")
        url = console_url(server).replace("127.0.0.1", "localhost")
        with open_tab(browser, url, is_signed_in=False) as tab:
            tab.goto("/buckets/reports/objects")
            tab.get_by_text("Continue with Okta").click()
            tab.get_by_role("link", name="Allow").click()

            expect(tab.get_by_text("This bucket is empty")).to_be_visible()
            expect(tab.locator(".account-name")).to_contain_text("Ada <Lovelace>")
            expect(tab.get_by_role("button", name="Upload")).to_have_count(0)


def test_the_console_works_over_tls_behind_nginx(browser, tmp_path):
    (port,) = free_ports(1)
    url = f"https://127.0.0.1:{port}/console"
    config = {"server": {"proxy_networks": [PROXY]}, "console": {"public_url": url}}
    write_certificate(tmp_path, "127.0.0.1")
    tls = f"ssl_certificate {tmp_path}/cert.pem; ssl_certificate_key {tmp_path}/key.pem;"
    with (
        running_server(tmp_path / "server", config) as server,
        running_nginx(tmp_path, port, tls + location_of_manual(console_url(server)), "ssl"),
        open_tab(browser, url, is_signed_in=False, ignore_https_errors=True) as tab,
    ):
        s3, plain = client_of(server, "s3"), {"Bool": {"aws:SecureTransport": "false"}}
        s3.create_bucket(Bucket="secure")
        denial = allow(
            "s3:*", "arn:aws:s3:::secure/*", Effect="Deny", Principal="*", Condition=plain
        )
        s3.put_bucket_policy(Bucket="secure", Policy=policy(denial))
        tab.goto(f"{url}/buckets/secure/objects")
        _sign_in(tab)

        _upload(tab)
        with tab.expect_download() as download:
            tab.get_by_label("Download a.txt").click()

        assert download.value.path().read_bytes() == b"data"
        cookies = {
            (each["secure"], each["httpOnly"], each["path"]) for each in tab.context.cookies()
        }
        assert cookies == {(True, True, "/console")}
