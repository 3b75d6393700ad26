"""A client that uses the console as a browser does, but runs no scripts."""

import html
import re
from typing import Any, Self

import httpx

from tests.support.server import ROOT


class ConsoleClient:
    """Keeps cookies, follows redirects and sends the CSRF token."""

    def __init__(self, url: str, **options: Any) -> None:
        options.setdefault("verify", False)  # loading the system's CAs is slow
        self.http = httpx.Client(
            base_url=url, follow_redirects=True, timeout=60, trust_env=False, **options
        )
        self.csrf_token = ""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.http.close()

    def try_sign_in(self, access_key: str, secret_key: str, **fields: str) -> httpx.Response:
        """Submits the sign-in form, and does not follow the redirect."""
        token = re.search(r'name="csrf" value="([^"]+)"', self.get("/sign-in").text)[1]
        form = {"csrf": token, "access_key": access_key, "secret_key": secret_key, **fields}
        return self.http.post("/sign-in", data=form, follow_redirects=False)

    def sign_in(self, access_key: str = ROOT.access_key, secret_key: str = ROOT.secret_key) -> Self:
        response = self.try_sign_in(access_key, secret_key)
        assert response.status_code == 303, text_of(response)
        self.read_csrf_token()
        return self

    def read_csrf_token(self) -> None:
        page = self.get("/sign-in").text
        self.csrf_token = re.search(r'name="csrf-token" content="([^"]+)"', page)[1]

    def request(self, method: str, path: str, *, htmx: bool = False, **more: Any) -> httpx.Response:
        headers = {"hx-request": "true"} if htmx else {}
        if "json" in more or "content" in more:
            headers["x-requested-with"] = "fetch"
        if method != "GET":
            headers["x-csrf-token"] = self.csrf_token
        return self.http.request(method, path, headers=headers | more.pop("headers", {}), **more)

    def get(self, path: str, **more: Any) -> httpx.Response:
        return self.request("GET", path, **more)

    def post(self, path: str, **more: Any) -> httpx.Response:
        return self.request("POST", path, **more)

    def put(self, path: str, **more: Any) -> httpx.Response:
        return self.request("PUT", path, **more)

    def delete(self, path: str, **more: Any) -> httpx.Response:
        return self.request("DELETE", path, **more)


def text_of(response: httpx.Response) -> str:
    """Returns the text of a page, including its toast, with single spaces between elements."""
    markup = re.sub(r'<div id="toasts"[^>]* data-toast="([^"]*)">', r" \1 ", response.text)
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", markup)).split())
