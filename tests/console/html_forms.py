"""Submits the console's forms and buttons with the values that a browser would send."""

import html
import re
from html.parser import HTMLParser

import httpx

from tests.console.client import ConsoleClient, text_of


class _Forms(HTMLParser):
    """Collects the address and the field values of each form that htmx posts."""

    def __init__(self) -> None:
        super().__init__()
        self.forms: list[tuple[str, dict[str, list[str]]]] = []
        self._fields: dict[str, list[str]] = {}
        self._select = self._textarea = ""
        self._is_in_template = False

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        given = {name: value or "" for name, value in attrs}
        name, value = given.get("name", ""), given.get("value", "")
        if tag == "template":
            self._is_in_template = True
        elif tag == "form":
            self._fields = {}
            self.forms.append((given.get("hx-post", ""), self._fields))
        elif tag == "input" and name and not self._is_in_template:
            if given.get("type") not in ("checkbox", "radio") or "checked" in given:
                self._fields.setdefault(name, []).append(re.sub("[\r\n]", "", value))
        elif tag == "select":
            self._select = name
        elif tag == "option" and self._select:
            if self._select not in self._fields or "selected" in given:
                self._fields[self._select] = [value]
        elif tag == "textarea":
            self._textarea = name

    def handle_data(self, data: str) -> None:
        if self._textarea:
            self._fields[self._textarea] = [data.removeprefix("\n").replace("\n", "\r\n")]

    def handle_endtag(self, tag: str) -> None:
        self._select = "" if tag == "select" else self._select
        self._textarea = ""
        self._is_in_template = self._is_in_template and tag != "template"


class Form:
    """The first form on a page whose address contains `action`."""

    def __init__(self, console: ConsoleClient, path: str, action: str = "/") -> None:
        page = console.get(path)
        assert page.status_code == 200, text_of(page)
        parser = _Forms()
        parser.feed(page.text)
        self._console = console
        self._action, self.fields = next(form for form in parser.forms if action in form[0])

    def submit(self, **changes: str | list[str]) -> httpx.Response:
        return self._console.post(self._action, data={**self.fields, **changes}, htmx=True)

    def save(self, **changes: str | list[str]) -> httpx.Response:
        response = confirmed(self._console, self.submit(**changes))
        assert response.status_code < 300, text_of(response)
        return response

    def error(self, **changes: str | list[str]) -> str:
        response = confirmed(self._console, self.submit(**changes))
        assert 400 <= response.status_code < 500, text_of(response)
        return text_of(response)


def confirmed(console: ConsoleClient, response: httpx.Response) -> httpx.Response:
    """Accepts the server's question, if the response has one."""
    if token := response.headers.get("x-rucket-confirmation"):
        response.request.headers["x-rucket-confirmed"] = token
        return console.http.send(response.request)
    return response


def address_of(page: httpx.Response, label: str) -> str:
    """Returns the address of the link or button that has this accessible name or text."""
    escaped = re.escape(html.escape(label))
    pattern = (
        rf'(?:href|hx-post)="([^"]*)"[^>]*(?:aria-label="{escaped}"|>(?:<svg.*?</svg>)?{escaped}<)'
    )
    found = re.search(pattern, page.text)
    assert found, text_of(page)
    return html.unescape(found[1])


def press(console: ConsoleClient, path: str, label: str) -> httpx.Response:
    """Presses a button that sends a request by itself."""
    return confirmed(console, console.post(address_of(console.get(path), label), htmx=True))
